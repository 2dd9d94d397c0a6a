"""The devices that a vendor's plugin is offered, their order, and the use of its response."""

import pytest
from deciding_node import GPU, VF, DecidingNode
from numaplace.core.model.pod import Container, Pod
from numaplace.core.placement.reasons import VendorChoice
from numaplace.core.placement.text import why


def last_ones(call):
    free = [one for one in call.available if one not in call.must_include]
    return [*call.must_include, *free[::-1]][: call.size]


@pytest.mark.parametrize(
    ("strategy", "expected"),
    [("most-allocated", "G8 G4 G5 G0 G1 G2"), ("least-allocated", "G0 G1 G2 G4 G5 G8")],
)
def test_the_other_numa_nodes_are_offered_in_the_order_of_the_strategy(strategy, expected):
    node = DecidingNode(["G G G"] * 3, used="G3 G6 G7", plugins={GPU: "vendor"}, strategy=strategy)
    node.decide(GPU, 1)
    assert list(node.calls[0].available) == expected.split()


def test_a_numa_node_without_a_nic_is_offered_last():
    node = DecidingNode(["(GN)", "G", "(GN)"], plugins={GPU: "vendor"})
    node.decide(GPU, 1, pending={VF: 1})
    assert node.calls[0].available == ("G0", "G2", "G1")


@pytest.mark.parametrize(
    ("layout", "resource", "size", "pending", "expected"),
    [
        pytest.param("G G (GN)", GPU, 1, {}, "G1", id="GPUs that cost no pair"),
        pytest.param("G G N", GPU, 1, {VF: 1}, "G1", id="GPUs that are equally far from the NIC"),
        pytest.param("N N", VF, 2, {}, "N0.0 N1.1", id="the VFs of a bond's last port"),
    ],
)
def test_the_plugin_breaks_a_tie(layout, resource, size, pending, expected):
    node = DecidingNode([layout], plugins={resource: "numaplace"}, strategy="least-allocated")
    assert node.ids(resource, size, pending=pending, respond=last_ones) == expected


def test_the_plugins_links_stand_if_there_are_too_many_sets_to_compare():
    hives = ("G0 G2 G4 G6", "G1 G3 G5 G7", "G8 G9 G10 G11")
    node = DecidingNode(["G " * 12], hives=hives, plugins={GPU: "vendor"}, strategy="least-allocated")
    assert node.ids(GPU, 4, respond=last_ones) == "G10 G11 G8 G9"


def test_gpus_that_were_chosen_in_advance_are_not_used_for_another_offer():
    limits = {GPU: 1, VF: 1}
    container = {"pod": Pod("uid", "default", "p", (Container("main", limits, limits),)), "container": "main"}
    node = DecidingNode(["(GN) (GN) (GN)"], plugins={GPU: "vendor"})
    assert node.ids(VF, 1, pending={GPU: 1}, **container) == "N0.0"
    assert node.ids(GPU, 1, offered="G1 G2", **container) == "G1"


def test_the_reason_says_whether_the_plugin_or_the_score_decided():
    node = DecidingNode(["G G G"] * 2, used="G3", plugins={GPU: "vendor"})
    moved = node.decide(GPU, 2, respond=last_ones)
    assert (moved.mask, moved.score_decided) == (0b01, False)
    assert why(moved).startswith("the vendor plugin chose NUMA 0")
    late = node.decide(GPU, 2, respond=lambda _: VendorChoice.LATE)
    assert (late.mask, late.score_decided) == (0b10, True)
    assert "did not respond in time" in why(late)
