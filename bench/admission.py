"""The time from a pod's creation to its admission on a real kubelet, beside a node without numaplace."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator

from bench.parts import ROOT
from bench.stats import Row

MAX_RATIO = 1.2
NODES = {
    "relay": ("the relay", MAX_RATIO),
    "gate": ("the gate", MAX_RATIO),
    "webhook": ("a webhook that allows at once", None),
}


def measure_admission() -> Iterator[Row]:
    """Yield the medians that e2e/cluster/test_admission_time.py prints."""
    if os.geteuid():
        print("bench: skipped the admissions on a real kubelet, which need root", file=sys.stderr)
        return
    command = [str(ROOT / "e2e/cluster/run.sh"), "--admission_time"]
    env = os.environ | {"NUMAPLACE_E2E_GATE_NODES": "4"}
    done = subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=False)
    found = re.findall(r"^admission (\w+): ([\d.]+) ms \(alone ([\d.]+)\)", done.stdout, re.MULTILINE)
    if done.returncode or [one[0] for one in found] != list(NODES):
        raise RuntimeError(f"{command}: {done.stdout[-4000:]}")
    for node, ours, alone in found:
        feature, max_ratio = NODES[node]
        name = f"a pod's creation to its admission with {feature}, beside no numaplace: p50"
        yield Row(name, "ms", float(ours), float(alone), max_ratio=max_ratio)
