"""The time until a kubelet before 1.37 allocates devices again, after a kill of the attached daemon."""

import os
import sys
from collections.abc import Iterator

from bench.parts import ROOT, printed_figures
from bench.stats import Row

KILLS = 9
MAX_ADDED_MS = 1000


def measure_hand_back() -> Iterator[Row]:
    if os.geteuid():
        print("bench: skipped handing back on a real kubelet, which needs root", file=sys.stderr)
        return
    command = [str(ROOT / "e2e/run.sh"), "--capture=no", "test_hand_back.py::test_figures"]
    env = os.environ | {"NUMAPLACE_E2E_HAND_BACK_KILLS": str(KILLS), "NUMAPLACE_KUBELET": ""}
    outage, version = printed_figures(command, env)["outage"]
    name = "a kill until a new pod has a device, beside `numaplace version`: p50"
    yield Row(name, "ms", outage, version, max_value=version + MAX_ADDED_MS)
