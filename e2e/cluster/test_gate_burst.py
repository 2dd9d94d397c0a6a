"""Times bursts for one node, with the gate and without a webhook. ``python -m bench`` applies the limits.

``-k few_shapes``, ``-k different_shapes`` and ``-k large_node`` select one kind of burst.
"""

import time
from collections.abc import Callable, Mapping
from statistics import median

import pytest
from cluster.gated import MARKER, GatedCluster, Worker, setting
from cluster.kep_history import History
from harness.hardware import VF
from harness.pods import unique
from harness.waiters import until

Limits = Mapping[str, str | int]


def _shape(mib: int, device: str) -> Limits:
    return {"cpu": 1, "memory": f"{mib}Mi", device: 1}


FEW = (_shape(128, MARKER), _shape(128, VF), _shape(256, VF))
KINDS: Mapping[str, tuple[int, int, Callable[[int], Limits]]] = {
    "few_shapes": (40, 4, lambda number: FEW[number % 3]),
    "different_shapes": (40, 4, lambda number: _shape(128 + 4 * number, VF if number % 3 else MARKER)),
    "large_node": (110, 8, lambda number: (*FEW, _shape(256, MARKER))[number % 4]),
}
"""Pods, NUMA nodes, and the limits of each pod."""


def _calls(worker: Worker) -> int:
    calls = worker.metric("podresources_calls_total")
    return sum(count for labels, count in calls.items() if "ListPods" not in labels)


def _admit(cluster: GatedCluster, worker: Worker, shapes: list[Limits]) -> tuple[float, int, int]:
    """Return the time until the last admission, the PodResources calls, and the pods placed as by the KEP."""
    pods = {unique("burst"): limits for limits in shapes}
    with cluster.plane.scheduler_paused():
        cluster.burst(pods, node=worker.name)
        calls, began = _calls(worker), time.monotonic()
    # The log costs the kubelet nothing; each List would compete with the admissions.
    until(lambda: worker.arrivals(pods.keys())[len(pods) - 1 :], "the last pod", every_seconds=0.05)
    until(
        lambda: sum(bool(one.cpus) for one in worker.held().values()) == len(pods),
        "the last admission",
        every_seconds=0.02,
        detail=cluster.phases,
    )
    seconds, calls = time.monotonic() - began, _calls(worker) - calls
    cluster.wait_running(len(pods))
    landed, expected = History(cluster, worker=worker).compare(pods)
    cluster.clear()
    return seconds, calls, sum(landed[name] == expected[name] for name in pods)


def _admit_alone(cluster: GatedCluster, worker: Worker, shapes: list[Limits]) -> tuple[float, int, int]:
    bindings = cluster.metric("bindings_total")
    with cluster.without_webhook():
        result = _admit(cluster, worker, shapes)
    assert cluster.metric("bindings_total") == bindings
    return result


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("kind", KINDS)
def test_timing(gated: GatedCluster, kind: str) -> None:
    count, numa_nodes, shape = KINDS[kind]
    worker = gated.workers[0] if numa_nodes == gated.workers[0].numa_count else gated.add_worker(numa_nodes)
    shapes, rows, denials = [shape(number) for number in range(count)], [], 0
    # Single bursts vary by a quarter, so the kinds with a limit need many.
    for number in range(int(setting("BURSTS", "3" if kind == "large_node" else "11"))):
        bindings, requests = gated.metric("bindings_total"), worker.metric("turn_requests_total")
        # The kubelet slows down with each burst, so the order alternates.
        alone = None if number % 2 else _admit_alone(gated, worker, shapes)
        seconds, calls, by_strategy = _admit(gated, worker, shapes)
        alone = alone or _admit_alone(gated, worker, shapes)
        outcomes = gated.metric("bindings_total") - bindings
        print(f"\n{seconds:.2f} s, alone {alone[0]:.2f} s; {by_strategy} by the strategy; {dict(outcomes)}")
        print(dict(worker.metric("turn_requests_total") - requests))
        assert outcomes, "the API server did not call the gate"
        rows.append((seconds, calls, by_strategy, *alone))
        denials += outcomes["denied"]
    seconds, calls, _, seconds_alone, calls_alone, by_chance = map(median, zip(*rows, strict=True))
    print(
        f"burst {kind}: ratio {seconds / seconds_alone:.2f}, {seconds:.2f} s (alone {seconds_alone:.2f}), "
        f"{calls:g} calls (alone {calls_alone:g}), {denials} denials, "
        f"at least {min(row[2] for row in rows)} of {count} pods by the strategy (alone {by_chance:g})"
    )
