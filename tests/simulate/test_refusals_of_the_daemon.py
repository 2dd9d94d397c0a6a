"""``simulate`` does not steer on a kubelet on which the daemon does not."""

from dataclasses import replace

import pytest
from numaplace.core.model.names import CPU, Strategy
from numaplace.core.state.view import AlignmentPolicy
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.assessment import NodeKind, ObservedNode, replay
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.comparison import Setting
from numaplace.simulate.simulator.run import Simulator
from scenario_cases import parse
from telco_scenarios import ALIGNING, STATIC_MEMORY, container, homes, printed, result, scenario

GATED = {"goal": "spread"}
BY_DEVICES = {"strategy": "least-allocated"}
ELEVEN = {"topologyManagerPolicyOptions": {"max-allowable-numa-nodes": "11"}}
RESIZING = {"featureGates": {"InPlacePodVerticalScalingExclusiveCPUs": True}}


def outcome(directory, placement, *, kubelet=None, **more):
    """Return the NUMA node of the second of two pods, and the reasons for not steering it."""
    pod = [container("upf", 2, 1, marked="goal" in placement)]
    found = result(
        directory, scenario([pod] * 2, placement=placement, kubelet=ALIGNING | (kubelet or {}), **more)
    )
    return homes(found)[1][0], [one["reason"] for one in found["steps"][1]["steering"]["reasons"]]


@pytest.mark.parametrize("placement", [GATED, BY_DEVICES], ids=["marker", "devices"])
@pytest.mark.parametrize(
    ("node", "expected"),
    [
        ({}, (1, [])),
        ({"kubeletVersion": "1.31"}, (1, [])),
        ({"kubeletVersion": "1.30"}, (0, ["kubelet-not-tested"])),
        ({"kubeletVersion": "v1.45.1"}, (0, ["kubelet-not-tested"])),
        ({"kubelet": RESIZING}, (0, ["policy-unknown"])),
        ({"kubelet": {"featureGates": {"AllAlpha": True}}}, (0, ["policy-unknown"])),
        ({"kubelet": {"featureGates": {"PodLevelResourceManagers": False}}}, (1, [])),
        ({"kubelet": ELEVEN, "pages": (8,) * 11}, (0, ["policy-unknown"])),
    ],
    ids=str,
)
def test_the_kubelet_decides_whether_pods_are_steered(tmp_path, placement, node, expected):
    assert outcome(tmp_path, placement, **node) == expected


def test_an_untested_kubelet_can_be_allowed(tmp_path):
    allowed = GATED | {"steering": {"kubeletVersions": ["1.45"]}}
    assert outcome(tmp_path, allowed, kubeletVersion="1.45") == (1, [])


def test_such_a_gate_is_not_said_to_have_no_effect(tmp_path):
    [note] = result(tmp_path, scenario([], placement=GATED, kubelet=ALIGNING | RESIZING))["notes"]
    assert "does not steer with InPlacePodVerticalScalingExclusiveCPUs" in note


@pytest.mark.parametrize(("version", "second"), [("1.35", 0), ("1.36", 1)])
def test_the_marker_of_an_old_kubelet_has_too_many_hints(tmp_path, version, second):
    kubelet = ALIGNING | STATIC_MEMORY | {"topologyManagerPolicy": "best-effort"}
    pods = [[container("db", 4)]] * 2
    played = scenario(pods, placement=GATED, kubelet=kubelet, pages=(8,) * 5, kubeletVersion=version)
    assert homes(result(tmp_path, played)) == [[0], [second]]
    assert ("would slow the admission" in printed(tmp_path, played)[0]) == (second == 0)


@pytest.mark.parametrize(("minor", "imbalance"), [(35, 53), (36, 27)])
def test_assess_promises_no_steering_on_such_a_kubelet(minor, imbalance):
    kubelet = ALIGNING | STATIC_MEMORY | {"topologyManagerPolicy": "best-effort"}
    played = parse(
        scenario([[container("db", 4, marked=False)]] * 2, placement={}, kubelet=kubelet, pages=(8,) * 5)
    )
    simulator = Simulator(played)
    for number, step in enumerate(played.steps):
        simulator.play(step, number=number)
    view = replace(simulator.node.view(), policy=AlignmentPolicy(PolicyName.BEST_EFFORT), kubelet_minor=minor)
    view = replace(view, machine_memory={node.id: node.sizes for node in played.machine.numa_nodes})
    kind = NodeKind(
        "best-effort",
        static_cpus=True,
        resources=(),
        has_gpus=False,
        unlocated_gpus=False,
        unattachable=(),
        one_numa_node=False,
        claimed_gpus=False,
        cpu_driver=False,
    )
    found = replay(ObservedNode(view, {}, {}, {}), kind, name="n", progress=lambda _: None)
    assert round(found[Setting(Enforcement.GATE, Strategy.LEAST_ALLOCATED)].mean.imbalance[CPU]) == imbalance


def test_a_nodes_scenario_loads_with_such_a_gate_and_a_running_pod_with_pod_level_resources(tmp_path):
    running = [{"name": "old", "resources": {"limits": {"cpu": 1}}, "containers": [{"name": "c"}]}]
    kubelet = {"featureGates": {"PodLevelResourceManagers": True}}
    assert outcome(tmp_path, GATED, kubelet=kubelet, running=running) == (0, ["policy-unknown"])
