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


def measure_admission() -> Iterator[Row]:
    """Yield the medians that e2e/cluster/test_admission_time.py prints."""
    if os.geteuid():
        print("bench: skipped the admissions on a real kubelet, which need root", file=sys.stderr)
        return
    command = [str(ROOT / "e2e/cluster/run.sh"), "--admission_time"]
    env = os.environ | {"NUMAPLACE_E2E_GATE_NODES": "3"}
    done = subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=False)
    found = re.findall(r"^admission (\w+): ([\d.]+) ms \(alone ([\d.]+)\)", done.stdout, re.MULTILINE)
    webhook = re.search(r"^in the webhook: ([\d.]+) ms", done.stdout, re.MULTILINE)
    if done.returncode or not webhook or [one[0] for one in found] != ["relay", "gate"]:
        raise RuntimeError(f"{command}: {done.stdout[-4000:]}")
    for feature, ours, alone in found:
        name = f"a pod's creation to its admission with the {feature}, beside no numaplace: p50"
        yield Row(name, "ms", float(ours), float(alone), max_ratio=MAX_RATIO)
    yield Row("of that in the gate's webhook: mean", "ms", float(webhook[1]), 0)
