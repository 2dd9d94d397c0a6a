"""Pods on a real kubelet with saturated cores, for several CPU requests, beside the node without a daemon."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator

from bench.parts import ROOT, printed_figures
from bench.stats import Row

ROUNDS = 9
"""Of twelve pods for each request: a share of 1 % needs a hundred pods."""
MAX_MISPLACED_PERCENT, MAX_TIME_RATIO = 1.0, 1.5
ADVISED_REQUEST = "500m"
"""The time has a limit only with ``doctor``'s advice. The default request misses it by seconds."""


def measure_busy() -> Iterator[Row]:
    """Yield the figures that e2e/test_busy_node.py prints. A failed pod fails that suite."""
    if os.geteuid():
        print("bench: skipped the saturated node, which needs root", file=sys.stderr)
        return
    command = [str(ROOT / "e2e/run.sh"), "--capture=no", "test_busy_node.py::test_figures"]
    figures = printed_figures(command, {"NUMAPLACE_E2E_BUSY_ROUNDS": str(ROUNDS), **os.environ})
    for key, values in figures.items():
        kind, request = key.split("_")
        name = f"saturated cores, CPU request {request}"
        if kind == "misplaced":
            yield Row(f"{name}: pods not placed as when idle", "%", *values, max_value=MAX_MISPLACED_PERCENT)
        elif kind == "bare":
            yield Row(f"{name}: a pod's start with a bare relay, beside no numaplace", "ms", *values)
        else:
            limit = MAX_TIME_RATIO if request == ADVISED_REQUEST else None
            yield Row(f"{name}: a pod's start, beside no numaplace", "ms", *values, max_ratio=limit)
