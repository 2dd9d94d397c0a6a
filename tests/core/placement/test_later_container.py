"""A container leaves its pod's later container room on one NUMA node."""

import pytest
from deciding_node import GPU, VF, DecidingNode
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.placement.text import why


def first_of(size, later, kind, *, layout=("G G G G", "G G G G"), **more):
    """Return the placement of a pod's first container, where NUMA 0 has two free GPUs and NUMA 1 three."""
    first, main = Container("first", {}, {GPU: size}, kind), Container("main", {}, {GPU: later})
    containers = ((first, main), ()) if kind is ContainerKind.APP else ((main,), (first,))
    node = DecidingNode(layout, used="G0 G3 G6", strategy="least-allocated")
    return node.decide(GPU, size, pod=Pod("uid", "default", "pod", *containers), container="first", **more)


@pytest.mark.parametrize("kind", [ContainerKind.APP, ContainerKind.SIDECAR])
def test_spread_leaves_the_emptier_numa_node_to_the_larger_container(kind):
    placement = first_of(1, 3, kind)
    assert placement.ids == ("G1",)
    assert why(placement) == "NUMA 0 leaves room for a later container of the pod"


def test_a_container_stays_beside_its_exclusive_cpus():
    assert first_of(1, 3, ContainerKind.SIDECAR, cpu_mask=0b10).ids == ("G4",)


def test_the_room_counts_more_than_a_nearer_nic():
    placement = first_of(1, 3, ContainerKind.APP, layout=("G G G G N", "(GN) G G G"), pending={VF: 1})
    assert placement.ids == ("G1",)


@pytest.mark.parametrize(
    ("later", "kind"),
    [
        pytest.param(2, ContainerKind.APP, id="the later one fits either way"),
        pytest.param(4, ContainerKind.APP, id="it fits nowhere"),
        pytest.param(3, ContainerKind.INIT, id="it reuses the device"),
    ],
)
def test_otherwise_the_score_decides(later, kind):
    assert first_of(1, later, kind).ids == ("G4",)
