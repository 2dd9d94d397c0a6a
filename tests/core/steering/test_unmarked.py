"""A pod needs the marker if the kubelet places enough of it, and if the marker could steer it."""

from dataclasses import replace
from itertools import product

import pytest
from numaplace.core.managers.admission import Scope
from numaplace.core.model.marker import needs_marker
from numaplace.core.model.names import CPU, MARKER, MEMORY, Strategy
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodOverride, PodUid
from numaplace.core.steering.turn import MAX_CONTAINERS, plan_turn
from numaplace.core.steering.unmarked import MarkerNeeds, is_injected
from numaplace.core.topology_manager.options import PolicyName
from numaplace.core.topology_manager.weights import parse_weights
from specified_node import SPREAD, Node
from steering_machine import GPU, NIC, VF, Hardware, per_node

WITHOUT_NUMA = "example.com/fuse"
HARDWARE = Hardware(
    2,
    (8, 8),
    (16, 16),
    {GPU: per_node(4, 4), VF: per_node(4, 4), NIC: per_node(4, 0), WITHOUT_NUMA: ((),) * 4},
    scope=Scope.POD,
    steerable=frozenset({GPU, MARKER}),
)
"""numaplace publishes the topology of the GPUs only."""


def box(cpus, mib=128, devices=None, *, kind=ContainerKind.APP, guaranteed=True):
    requests = {CPU: int(1000 * cpus), MEMORY: mib << 20, **(devices or {})}
    return Container("", requests, requests if guaranteed else devices or {}, kind)


def pod(*containers, **fields):
    named = [replace(one, name=f"c{number}") for number, one in enumerate(containers)]
    apps = tuple(one for one in named if one.kind is ContainerKind.APP)
    return Pod(PodUid("p"), "default", "p", apps, tuple(one for one in named if one not in apps), **fields)


def needs(of, *, settings=SPREAD, model=None, **hardware):
    node = Node(replace(HARDWARE, **hardware))
    return MarkerNeeds(replace(node.model, **model or {}), node.snapshot(), settings).of(of)


@pytest.mark.parametrize(
    ("of", "expected"),
    [
        pytest.param(pod(box(1)), {CPU, MEMORY}, id="an exclusive CPU"),
        pytest.param(pod(box(3.5, 1024)), {MEMORY}, id="1 GiB of pinned memory"),
        pytest.param(pod(box(3.5, 1023)), set(), id="less memory"),
        pytest.param(pod(box(0.5, 512), box(0.5, 512, kind=ContainerKind.SIDECAR)), {MEMORY}, id="in sum"),
        pytest.param(
            pod(box(0.5), box(2, 4096, kind=ContainerKind.INIT)), set(), id="only while initializing"
        ),
        pytest.param(pod(box(4, 8192, guaranteed=False)), set(), id="Burstable"),
        pytest.param(pod(box(4, 8192), pod_level=True), set(), id="pod-level resources"),
        pytest.param(pod(box(1, devices={VF: 1}, guaranteed=False)), {VF}, id="an attached device"),
        pytest.param(pod(box(0.5, devices={WITHOUT_NUMA: 1})), set(), id="a device without a NUMA node"),
        pytest.param(pod(box(1, devices={GPU: 1})), set(), id="a device that steers"),
        pytest.param(pod(box(1, devices={MARKER: 1}), box(1)), set(), id="marked"),
        pytest.param(pod(box(1, devices={MARKER: 0})), set(), id="opted out"),
        pytest.param(pod(box(1, devices={MARKER: 0}), box(1)), set(), id="opted out in one container"),
        pytest.param(replace(pod(box(1)), namespace="kube-system"), set(), id="in kube-system"),
        pytest.param(pod(box(1), belongs_to_node=True), set(), id="a DaemonSet's"),
        pytest.param(pod(box(5), box(5)), set(), id="larger than a NUMA node"),
        pytest.param(pod(box(1, devices={NIC: 1})), set(), id="only one NUMA node has its device"),
        pytest.param(pod(*[box(0.1)] * MAX_CONTAINERS), {MEMORY}, id="as many containers as a turn allows"),
        pytest.param(pod(*[box(0.1)] * (MAX_CONTAINERS + 1)), set(), id="too many containers"),
    ],
)
def test_a_pod_under_the_scope_pod(of, expected):
    assert needs(of) == expected


def test_under_the_scope_container_each_container_must_fit_and_no_init_container_may_decide():
    assert needs(pod(box(5), box(5)), scope=Scope.CONTAINER) == {CPU, MEMORY}
    assert not needs(pod(box(9), box(0.1)), scope=Scope.CONTAINER, policy=PolicyName.RESTRICTED)
    tied = pod(box(1, kind=ContainerKind.INIT), box(2))
    assert needs(tied)
    assert not needs(tied, scope=Scope.CONTAINER)


def test_only_the_resources_that_the_kubelet_places_count():
    database = pod(box(4, 8192))
    assert needs(database, cpus=()) == {MEMORY}
    assert needs(database, memory_gib=()) == {CPU}
    assert not needs(database, cpus=(), memory_gib=())
    assert not needs(database, policy=PolicyName.NONE)


def test_a_pod_that_the_strategy_does_not_score_needs_no_marker():
    only_vfs = replace(SPREAD, weights=parse_weights("cpu=0,memory=0"))
    assert not needs(pod(box(4)), settings=only_vfs)
    assert needs(pod(box(4, devices={VF: 1})), settings=only_vfs)
    own = pod(box(4), annotations={PodOverride.STRATEGY.annotation: Strategy.NONE.value})
    assert needs(own)
    assert not needs(own, settings=replace(SPREAD, pod_overrides=(PodOverride.STRATEGY,)))


def test_the_marker_does_not_steer_shared_cards_or_stall_an_old_kubelet():
    assert not needs(pod(box(1, devices={VF: 1})), model={"shared": frozenset({VF})})
    large = {"nodes": 8, "cpus": (8,) * 8, "memory_gib": (16,) * 8, "policy": PolicyName.BEST_EFFORT}
    assert needs(pod(box(1)), **large)
    assert not needs(pod(box(1)), model={"minor": 35}, **large)


@pytest.mark.parametrize("scope", list(Scope))
def test_the_advice_works_for_each_named_pod(scope):
    """With the marker, the pod leaves the fuller NUMA node 0. The label is advised only if it adds one."""
    node, named = Node(replace(HARDWARE, scope=scope)), 0
    node.run(replace(pod(box(1, 2048, {VF: 1})), name="first", uid="first"))
    judge = MarkerNeeds(node.model, node.snapshot(), SPREAD)
    inits = ((), (box(0.1, kind=ContainerKind.INIT),), (box(1, kind=ContainerKind.INIT),))
    for cpus, mib, devices, guaranteed, init in product(
        (0.5, 2, 9), (128, 4096), ({}, {VF: 1}, {NIC: 1}), (True, False), inits
    ):
        unmarked = pod(*init, box(cpus, mib, devices, guaranteed=guaranteed))
        if found := judge.of(unmarked):
            named += 1
            marked = pod(*init, box(cpus, mib, devices | {MARKER: 1}, guaranteed=guaranteed))
            turn = plan_turn(node.model, node.known(), marked, settings=SPREAD)
            assert turn.steps[-1].decision.requests[0].steered.mask == 0b10, unmarked
            assert is_injected(found) == needs_marker(unmarked, unmarked.containers[0], ignored=())
    assert named > 30


@pytest.mark.parametrize(
    ("containers", "is_in_vain"),
    [
        pytest.param([box(4, devices={MARKER: 1}), box(0.1, guaranteed=False)], True, id="a mesh's sidecar"),
        pytest.param([box(4, devices={MARKER: 1}), box(0.1)], False, id="a Guaranteed sidecar"),
        pytest.param([box(0.5, devices={MARKER: 1})], False, id="pinned memory"),
        pytest.param([box(1, devices={MARKER: 1, VF: 1}, guaranteed=False)], False, id="a VF"),
        pytest.param(
            [box(1, devices={MARKER: 1, WITHOUT_NUMA: 1}, guaranteed=False)], True, id="no topology"
        ),
        pytest.param([box(1, devices={MARKER: 1, "a.io/b": 1}, guaranteed=False)], False, id="no plugin"),
        pytest.param([box(1, devices={MARKER: 0}, guaranteed=False)], False, id="no marker"),
    ],
)
def test_a_marker_that_has_nothing_to_steer(containers, is_in_vain):
    node = Node(HARDWARE)
    assert MarkerNeeds(node.model, node.snapshot(), SPREAD).is_in_vain(pod(*containers)) is is_in_vain
