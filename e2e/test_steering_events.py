"""Turns while things happen: CPU-only pods compete, devices turn unhealthy, the daemon dies.

A kubelet with ``single-numa-node`` on four NUMA nodes of 16 CPUs; all weight on the VFs. So the wanted node
is the one with the most free VFs, whatever its CPUs.
"""

import signal
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from harness.backend import Tools
from harness.daemon import Daemon
from harness.equipped import EquippedNode, equipped_node
from harness.hardware import declare, set_unhealthy
from harness.kubelet import KubeletOptions
from harness.landing import Landing, land, landings, refused_only, settle
from harness.logs import LogKeeper
from harness.pods import Container, Pod, unique
from harness.steering import count, samples
from harness.turns import Gate, gated, wait_steering
from harness.waiters import until
from numaplace.core.model.names import MARKER
from numaplace.core.steering.decision import Reason

VF = "example.com/vf"
VFS_EACH = 16
WEIGHTS = "cpu=0,memory=0"
DEVICES = {f"vf-{node}-{number}": node for node in range(4) for number in range(VFS_EACH)}
# NUMA node 0 has 15 CPUs for pods: one is reserved.
SMALL: dict[str, Any] = {VF: 1, "cpu": 1, "memory": "1Gi"}
FOUR: dict[str, Any] = {VF: 1, "cpu": 4, "memory": "1Gi"}


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    options = KubeletOptions(
        topology_manager_policy="single-numa-node", static_cpu_manager=True, static_memory_manager=True
    )
    with equipped_node(
        tools,
        scratch,
        numa_nodes=4,
        options=options,
        logs=logs,
        cpus_each=16,
        equip=partial(declare, devices={VF: DEVICES}),
    ) as site:
        yield site


def steered(site: EquippedNode, **steering: Any) -> AbstractContextManager[Gate]:
    """Run a daemon that takes turns, least VFs first."""
    return gated(site, "least-allocated", weights=WEIGHTS, **steering)


def pods_of(prefix: str, *all_limits: dict[str, Any]) -> list[Pod]:
    return [Pod.of(unique(prefix), limits) for limits in all_limits]


def nodes_of(found: Sequence[Landing]) -> list[tuple[int, ...]]:
    assert [one.refusal for one in found if not one.admitted] == []
    return [one.nodes for one in found]


def cpu_only(cpus: int) -> dict[str, Any]:
    return {"cpu": cpus, "memory": "1Gi"}


def fill(gate: Gate) -> None:
    """Put a VF on each NUMA node but the last, and leave four or five CPUs free there."""
    found = gate.land(pods_of("fill", FOUR, FOUR, FOUR, cpu_only(7), cpu_only(7), cpu_only(7)))
    assert nodes_of(found) == [(0,), (1,), (2,)] * 2


def with_init_container(cpus: int, limits: dict[str, Any]) -> Pod:
    init = Container("init", cpu_only(cpus), ends=True)
    return Pod(unique("init"), (Container(limits=limits),), init_containers=(init,))


def test_cpu_only_pods_are_seen(site: EquippedNode) -> None:
    """The wanted NUMA node is taken by a pod that no plugin knows, just before the next pod."""
    with steered(site) as gate:
        fill(gate)
        assert nodes_of(gate.land(pods_of("burst", cpu_only(13), FOUR))) == [(3,), (0,)]


def test_headroom_keeps_room_for_cpu_only_pods(site: EquippedNode) -> None:
    """A CPU-only pod that has not passed the gate overtakes a pod in its turn."""
    compute, pod = pods_of("burst", cpu_only(13), FOUR)
    with steered(site) as gate:
        fill(gate)
        gate.reload("least-allocated", weights=WEIGHTS, headroom={"cpu": 13})
        response = gate.begin_turn(pod)
        assert (response["reason"], gate.withheld()) == (Reason.HEADROOM, {})
        gate.deliver(compute)
        gate.deliver(pod)
        assert nodes_of(gate.settle([compute, pod])) == [(3,), (0,)]


def test_what_init_containers_keep(site: EquippedNode) -> None:
    """PodResources hides CPUs that stay with an init container that has ended; the pod's spec tells."""
    with steered(site) as gate:
        fill(gate)
        assert nodes_of(gate.land([with_init_container(13, cpu_only(1))])) == [(3,)]
        # Three CPUs are left on NUMA node 3, not 15.
        assert nodes_of(gate.land(pods_of("next", FOUR))) == [(0,)]


def test_a_first_init_container_with_whole_cpus_starts(site: EquippedNode) -> None:
    """The kubelet puts it on NUMA node 0, and the next container must reuse its CPU.

    So the pod would be rejected if NUMA node 0 were withheld, as it is for the same pod without an init
    container.
    """
    with steered(site) as gate:
        assert nodes_of(gate.land(pods_of("first", FOUR))) == [(0,)]
        for limits in (FOUR, FOUR | {MARKER: 1}):
            assert nodes_of(gate.land([with_init_container(1, limits)])) == [(0,)]
        assert nodes_of(gate.land(pods_of("plain", SMALL))) == [(1,)]


def test_without_the_gate_nothing_is_withheld(site: EquippedNode) -> None:
    with site.daemon("least-allocated", steering={}, pods_api=True) as daemon:
        until(
            lambda: count(daemon, "steering_inactive", reason=Reason.NO_GATE) == 1,
            "the daemon to say why it does not steer",
            detail=daemon.tail,
        )
        for pod in (*pods_of("plain", FOUR, FOUR), with_init_container(1, FOUR)):
            assert nodes_of(land(site, [pod])) == [(0,)]
            assert not site.hidden()


def test_many_cpu_only_pods_compete(site: EquippedNode) -> None:
    mixed = [limits for _ in range(10) for limits in (SMALL, cpu_only(1), SMALL, cpu_only(2))]
    with site.alone():
        stock = land(site, pods_of("stock", *mixed))
    with steered(site) as gate:
        found = gate.land(pods_of("both", *mixed))
        assert count(gate.daemon, "steering_breaker_trips_total") == 0
    assert refused_only(found, stock) == []
    # CPU-only pods fill the lowest NUMA nodes, which therefore get fewer of the VFs' pods.
    vfs = [one.devices for one in found if one.devices]
    counts = [len([one for one in vfs if node in one]) for node in range(4)]
    assert max(counts) <= 7, counts
    assert counts[3] >= 5, counts


def test_a_device_turns_unhealthy(site: EquippedNode) -> None:
    """The devices fail in the turn of a pod that is steered to them."""
    sick = frozenset(id_ for id_, node in DEVICES.items() if node == 3)
    (pod,) = pods_of("sick", SMALL)
    try:
        with steered(site) as gate:
            assert nodes_of(gate.land(pods_of("before", SMALL, SMALL, SMALL))) == [(0,), (1,), (2,)]
            gate.begin_turn(pod)
            assert gate.withheld() == {VF: {0, 1, 2}}
            set_unhealthy(site.hardware, VF, sick)
            site.node.wait_for_devices(VF, len(DEVICES) - len(sick))
            gate.wait_true_topology()
            gate.deliver(pod)
            # Of the others, which are equally full, the kubelet takes the lowest.
            assert nodes_of(gate.settle([pod])) == [(0,)]
            wait_steering(gate.daemon)
            assert nodes_of(gate.land(pods_of("sick", SMALL))) == [(1,)]
            set_unhealthy(site.hardware, VF, frozenset())
            site.node.wait_for_devices(VF, len(DEVICES))
            wait_steering(gate.daemon)
            assert nodes_of(gate.land(pods_of("well", SMALL))) == [(3,)]
    finally:
        set_unhealthy(site.hardware, VF, frozenset())


def test_the_daemon_is_killed_in_the_middle(site: EquippedNode) -> None:
    pods = pods_of("mid", *[SMALL] * 14)
    with steered(site) as gate:
        gate.land(pods[:9])
        for pod in pods[9:]:
            gate.begin_turn(pod)
        assert gate.withheld() == {VF: {0}}
        gate.daemon.kill()
        for pod in pods[9:]:
            gate.deliver(pod)
        gate.daemon.start()
        site.wait_registered(gate.daemon)
        assert not site.hidden()
        found = gate.settle(pods)
        # The kubelet has no healthy device in the gap: it refuses pods then, whoever the plugin is.
        assert {one.refusal for one in found[9:]} <= {"", "TopologyAffinityError", "UnexpectedAdmissionError"}
        assert nodes_of(found[:9]) == [(number % 4,) for number in range(9)]
        wait_steering(gate.daemon)
        # These are enough to catch up, even if all five pods have gone to NUMA node 0 without a turn.
        again = gate.land(pods_of("again", *[SMALL] * 18))
        assert all(one.admitted and one.aligned for one in again)
        counts = site.placement().per_node(VF).values()
        assert max(counts) - min(counts) <= 1, counts


def test_the_kubelet_is_killed(site: EquippedNode) -> None:
    """It admits its pods anew: they stay, also on withheld NUMA nodes, and the strategy goes on."""
    pods = pods_of("before", *[SMALL] * 6)
    with steered(site) as gate:
        assert nodes_of(gate.land(pods)) == [(0,), (1,), (2,), (3,), (0,), (1,)]
        held = site.node.held()
        gate.begin_turn(*pods_of("lost", SMALL))
        assert gate.withheld() == {VF: {0, 1}}
        site.node.kubelet.kill()
        site.node.kubelet.start()
        site.wait_registered(gate.daemon)
        until(lambda: site.node.held() == held, "the pods to be there with what they held")
        assert site.node.all_rejected() == {}
        # This deletes the pod that the kubelet never got.
        gate.report()
        wait_steering(gate.daemon)
        assert nodes_of(gate.land(pods_of("after", SMALL, SMALL))) == [(2,), (3,)]
        assert {pod.name for pod in pods} <= site.node.all_running().keys()


def test_circuit_breaker(site: EquippedNode) -> None:
    """Without headroom, a pod that has not passed the gate may take the NUMA node of a steered pod.

    The first pod is gone before the daemon can see it. So the daemon must assume that steering is to blame.
    """
    compute, pod = pods_of("burst", cpu_only(13), FOUR)
    with steered(site, backoff="3s") as gate:
        daemon = gate.daemon
        fill(gate)
        # Neither pod needs a call to the daemon.
        daemon.kill_watchdog()
        gate.begin_turn(pod)
        daemon.process.signal(signal.SIGSTOP)
        try:
            assert gate.withheld() == {VF: {0, 1, 2}}
            gate.deliver(compute)
            gate.deliver(pod)
            settle(site, [compute, pod])
            first, second = landings(site, [compute, pod])
            gate.delete([compute])
        finally:
            daemon.process.signal(signal.SIGCONT)
        assert (first.nodes, second.refusal) == ((3,), "TopologyAffinityError")
        until(lambda: is_open(daemon), "the circuit breaker to open", detail=daemon.tail)
        gate.wait_true_topology()
        assert count(daemon, "steering_breaker_trips_total") == 1
        # Their owners make new ones: with everything exposed the kubelet admits both.
        assert nodes_of(gate.land(pods_of("again", cpu_only(13), FOUR))) == [(3,), (0,)]
        until(lambda: not is_open(daemon), "the circuit breaker to close", detail=daemon.tail)
        assert count(daemon, "steering_breaker_trips_total") == 1


def is_open(daemon: Daemon) -> bool:
    return [value for _, value in samples(daemon, "steering_breaker_open")] == [1.0]
