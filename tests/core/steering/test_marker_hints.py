"""A turn's marker never multiplies the kubelet's work: counted with the port of its device hints."""

from dataclasses import replace

import pytest
from numaplace.core.managers.device_hints import HintRequest, device_hints
from numaplace.core.model.device import Device
from numaplace.core.model.names import CPU, MARKER, MEMORY, Strategy
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.request import Request
from numaplace.core.steering.decision import Reason
from numaplace.core.steering.published_topology import marker_nodes
from numaplace.core.steering.turn import plan_turn
from numaplace.core.topology_manager.options import PolicyName
from steering_machine import GIB, NIC, Hardware, Machine, per_node, request

OWN = "vendor.com/gpu"
"""Sorts after the marker."""


def planned(nodes, policy, minor, devices):
    """Return the turn of a pod that the strategy wants on NUMA node 1, and the marker's hint count."""
    found = dict.fromkeys((OWN, NIC), per_node(*[2] * nodes))
    hardware = Hardware(nodes, (8,) * nodes, (16,) * nodes, found, policy=policy, steerable=frozenset({OWN}))
    machine = Machine(hardware)
    machine.create("first", request(cpu=4, memory=8))
    node = replace(hardware.steering_node(), steerable=frozenset({OWN, MARKER}), minor=minor)
    pod = Request.of({CPU: 1, MEMORY: GIB, MARKER: 1} | dict.fromkeys(devices, 1)).pod()
    turn = plan_turn(
        node, machine.state(), pod, settings=PlacementSettings(strategy=Strategy.LEAST_ALLOCATED)
    )
    shown = marker_nodes(turn.steps[0].decision.withheld.get(MARKER, 0), node.topology)
    wanted, markers = HintRequest(1, {"0"}), {"0": Device("0", shown)}
    hints = device_hints(wanted, markers, numa_nodes=node.topology.nodes, over_all_nodes=minor < 36)
    return turn, len(hints) if shown else None


@pytest.mark.parametrize("policy", [PolicyName.BEST_EFFORT, PolicyName.RESTRICTED])
@pytest.mark.parametrize(
    ("nodes", "minor", "devices", "hints"),
    [
        (8, 37, [], 1),
        (8, 36, [NIC], 1),
        (6, 37, [NIC], 1),
        (4, 37, [NIC], 7),
        (4, 34, [], 14),
        (4, 34, [NIC], 8),
        pytest.param(8, 34, [OWN], None, id="a real device steers"),
    ],
)
def test_the_marker_has_as_few_hints_as_the_machine_needs(policy, nodes, minor, devices, hints):
    turn, found = planned(nodes, policy, minor, devices)
    assert (turn.steers, turn.mask, found) == (True, 0b10, hints)


@pytest.mark.parametrize(("nodes", "minor"), [(8, 35), (6, 34), (8, 0)])
def test_an_older_kubelet_with_many_numa_nodes_is_steered_by_the_marker_only_if_it_filters_hints(
    nodes, minor
):
    turn, hints = planned(nodes, PolicyName.BEST_EFFORT, minor, [])
    assert (turn.steers, turn.refusal.reason, turn.mask, hints) == (False, Reason.TOO_MANY_HINTS, 0b01, None)
    assert planned(nodes, PolicyName.SINGLE_NUMA_NODE, minor, [])[0].mask == 0b10
