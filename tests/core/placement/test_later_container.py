"""A container leaves its pod's later container room on one NUMA node."""

import json

import pytest
from deciding_node import GPU, VF, DecidingNode
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.placement.text import why
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.run import Simulator
from servers import node_section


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


def first_ids(layout, used, first, later, *, kubelet=None):
    """Return the devices that ``simulate`` gives the first of two containers under ``spread``."""
    names = {"G": GPU, "N": VF}
    held = {names[letter]: ids for letter in names if (ids := [one for one in used.split() if letter in one])}
    old = {"name": "main", **{name: len(ids) for name, ids in held.items()}}
    containers = [
        {"name": "first", "cpu": "500m", "memory": "1Gi", **first},
        {"name": "later", "cpu": 2, "memory": "1Gi", **later},
    ]
    scenario = {
        "node": node_section(layout, names, vfs=4),
        "kubelet": {"reservedSystemCPUs": "0", **(kubelet or {})},
        "placement": {"goal": "spread"},
        "running": [{"name": "old", "containers": [old], "holds": [{"container": "main", "devices": held}]}],
        "steps": [{"create": {"name": "new", "containers": containers}}],
    }
    parsed = parse_scenario(json.dumps(scenario), source="scenario")
    result = Simulator(parsed, seed=0).play(parsed.steps[0], number=0)
    return " ".join(sorted(id_ for held in result.containers[0].devices.values() for id_ in held.ids))


@pytest.mark.parametrize(("policy", "expected"), [("none", "G1"), ("static", "G4")])
def test_no_room_is_left_far_from_the_later_container_s_cpus(policy, expected):
    kubelet = {"cpuManagerPolicy": policy}
    assert first_ids(["G G G G"] * 2, "G0 G3 G6", {GPU: 1}, {GPU: 3}, kubelet=kubelet) == expected


def test_a_bond_keeps_its_ports():
    used = "N0.0 N0.1 N1.0 N1.1 N1.2 N1.3 N2.0 N2.1 N3.0 N3.1"
    assert first_ids(["N N"] * 2, used, {VF: 2}, {VF: 4}) == "N2.2 N3.2"


def test_the_later_container_s_gpus_are_not_split_to_bring_one_beside_a_nic():
    assert first_ids(["G G G G N N", "G G G G"], "G0 G1 G2 G4 G5", {GPU: 1}, {GPU: 2, VF: 2}) == "G3"


def test_the_nics_are_not_left_to_a_later_container_whose_gpus_stay_together_anyway():
    layout = ["G G G G N N", "G G G G"]
    assert first_ids(layout, "G0 G1 G6 G7", {GPU: 1, VF: 1}, {GPU: 2, VF: 1}) == "G2 N0.0"
