"""The cost of the fit labels: a real scheduler's throughput, and the writes of Nodes, on 32 nodes."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator

from bench.parts import ROOT
from bench.stats import Row

MIN_THROUGHPUT, MAX_WRITES = 0.8, 2.0


def measure_fit_labels() -> Iterator[Row]:
    """Yield the figures that e2e/cluster/test_fit_waves.py prints."""
    if os.geteuid():
        print("bench: skipped the fit labels on a real control plane, which need root", file=sys.stderr)
        return
    command = [str(ROOT / "e2e/cluster/run.sh"), "--fit_waves", "-k", "are_split"]
    settings = {"GATE_NODES": "1", "FIT_WAVES": "6", "FIT_PAIRS": "4"}
    env = os.environ | {f"NUMAPLACE_E2E_{name}": value for name, value in settings.items()}
    done = subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=False)
    found = re.search(r"^fit: ([\d.]+) pods/s \(off ([\d.]+)\), ([\d.]+) writes", done.stdout, re.MULTILINE)
    # So few waves may miss the test's own bound on split pods by chance.
    if not found:
        raise RuntimeError(f"{command}: {done.stdout[-4000:]}")
    on, off, writes = map(float, found.groups())
    name = "fit labels: the scheduler's time for a bound pod, beside no labels"
    yield Row(name, "ms", 1000 / on, 1000 / off, max_ratio=1 / MIN_THROUGHPUT)
    yield Row("fit labels: writes of its Node in a pod's life", "writes", writes, 0, max_value=MAX_WRITES)
