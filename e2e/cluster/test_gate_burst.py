"""Times bursts of 40 pods, with the gate and without a webhook. ``python -m bench`` reads them."""

from __future__ import annotations

import time

import pytest
from cluster.gated import MARKER, GatedCluster, Worker, setting
from harness.hardware import VF
from harness.pods import unique
from harness.waiters import until

COUNT = 40


def _calls(worker: Worker) -> int:
    calls = worker.metric("podresources_calls_total")
    return sum(count for labels, count in calls.items() if "ListPods" not in labels)


def _admit(cluster: GatedCluster) -> str:
    """Return the time from the scheduler's start to the last admission, and the PodResources calls."""
    worker, small = cluster.workers[0], {"cpu": 1, "memory": "128Mi"}
    pods = {unique("burst"): small | {VF if number % 3 else MARKER: 1} for number in range(COUNT)}
    with cluster.plane.scheduler_paused():
        cluster.burst(pods, node=worker.name)
        calls, began = _calls(worker), time.monotonic()
    until(
        lambda: sum(bool(one.cpus) for one in worker.held().values()) == COUNT, "admission", limit_seconds=300
    )
    seconds, calls = time.monotonic() - began, _calls(worker) - calls
    cluster.wait_running(COUNT)
    cluster.clear()
    return f"{seconds:.2f} s and {calls} calls"


@pytest.mark.timeout(1200)
def test_bursts(gated: GatedCluster) -> None:
    for _ in range(int(setting("BURSTS", "5"))):
        bindings = gated.metric("bindings_total")
        with gated.without_webhook():
            alone = _admit(gated)
        assert gated.metric("bindings_total") == bindings
        print(f"burst: {_admit(gated)} with the gate, {alone} without")
        print(outcomes := gated.metric("bindings_total") - bindings)
        assert outcomes["steered"]
