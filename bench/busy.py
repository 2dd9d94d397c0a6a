"""Pods on a real kubelet with saturated cores, for several CPU requests, beside the node without a daemon."""

import os
import sys
from collections.abc import Iterator

from bench.parts import ROOT, printed_figures
from bench.stats import Row

ROUNDS = 9
"""Of twelve pods for each request: a share of 1 % needs a hundred pods."""
MAX_MISPLACED_PERCENT = 1.0
MAX_CPU_RATIO = 4.5
"""Beside a relay that only forwards bytes. A starved daemon's delay is proportional to its CPU time."""
MAX_ADDED_MS = {"250m": 200.0}
"""For the request that ``doctor`` advises, beside plugins that never wait for a CPU."""
V1_ADDED_MS = 1000.0
"""For the daemon that raises its own weight. The other rows have the weights of cgroup v2."""


def measure_busy() -> Iterator[Row]:
    """Yield the figures that e2e/test_busy_node.py prints. A failed pod fails that suite."""
    if os.geteuid():
        print("bench: skipped the saturated node, which needs root", file=sys.stderr)
        return
    command = [str(ROOT / "e2e/run.sh"), "--capture=no", "test_busy_node.py", "-k", "test_figures"]
    figures = printed_figures(command, {"NUMAPLACE_E2E_BUSY_ROUNDS": str(ROUNDS), **os.environ})
    for key, values in figures.items():
        kind, request = key.split("_")
        name = f"saturated cores, CPU request {request}"
        if kind == "misplaced":
            yield Row(f"{name}: pods not placed as when idle", "%", *values, max_value=MAX_MISPLACED_PERCENT)
        elif kind == "cpu":
            yield Row(
                f"{name}: CPU time for a pod, beside a bare relay", "ms", *values, max_ratio=MAX_CPU_RATIO
            )
        elif kind == "weighted":
            yield Row(f"{name}: a pod's start, plugins with real weights", "ms", *values)
        elif kind == "v1":
            yield Row(
                f"{name}: a pod's start with cgroup v1", "ms", *values, max_value=values[1] + V1_ADDED_MS
            )
        else:
            ours, alone = values
            limit = alone + MAX_ADDED_MS[request] if request in MAX_ADDED_MS else None
            yield Row(f"{name}: a pod's start, beside no numaplace", "ms", ours, alone, max_value=limit)
