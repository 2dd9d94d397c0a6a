"""A node that would give a pod worse-linked GPUs never outranks an empty one."""

import random
from dataclasses import replace

import pytest
from effort import examples
from labelled_nodes import GPU, TOPOLOGY, pod
from layout_nodes import LetterNode
from numaplace.core.model.device import Device
from numaplace.core.model.located import locate
from numaplace.core.model.names import Strategy
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.podresources import Allocatable
from numaplace.core.scheduling.affinity import preferred_terms, score
from numaplace.core.scheduling.labels import fit_labels
from numaplace.core.scheduling.request import request_of
from numaplace.core.scheduling.room import Arrival
from numaplace.core.state.view import AlignmentPolicy, NodeView
from numaplace.core.topology_manager.options import PolicyName
from servers import functions

from study.layout_node import Layout

PAIRS = "ab cd ef gh"
BRIDGED = Layout("abcd efgh", PAIRS)
LAYOUTS = [
    BRIDGED,
    Layout("abcd efgh", "ae bf cg dh"),
    Layout("abcd efgh", "ab"),
    Layout("a b c d", "ac bd"),
    Layout("abcdefgh", PAIRS),
    Layout("abcdefgh", "abcd efgh"),
    Layout("ab cd ef gh", "abcd efgh"),
    Layout("abc d efg h", PAIRS),
    Layout("abcd ef", "ab cd ef"),
]


def points(view, size, *, cpus=0, arrivals=(), pack=True):
    terms = preferred_terms(request_of(pod(size, cpus)), pack=pack)
    return score(terms, fit_labels(view, arrivals, pack=pack))


@pytest.mark.parametrize("layout", LAYOUTS, ids=lambda one: f"{one.numa_nodes}: {one.bridges}")
def test_a_node_that_draws_a_pod_links_it_as_well_as_an_empty_one(layout):
    chance, empty, gpus = random.Random(0), LetterNode(layout), layout.numa_nodes.replace(" ", "")
    drawn = 0
    for _ in range(examples(30)):
        free = chance.sample(gpus, chance.randrange(2, len(gpus)))
        node = LetterNode(layout, free)
        for size in range(2, min(len(free), 4) + 1):
            if points(node.view(), size) > points(empty.view(), size):
                drawn += 1
                got, best = node.would_give(size), empty.would_give(size)
                assert layout.linked_pairs(got) >= layout.linked_pairs(best), (free, got)
    assert drawn


@pytest.mark.parametrize("cpus", [0, 2])
def test_unlinked_gpus_repel_a_pod_with_two_and_draw_a_pod_with_one(cpus):
    whole, empty, broken = (LetterNode(BRIDGED, free).view() for free in ("gh", None, "fh"))
    assert points(whole, 2, cpus=cpus) > points(empty, 2, cpus=cpus) > points(broken, 2, cpus=cpus)
    assert points(broken, 1, cpus=cpus) > points(empty, 1, cpus=cpus)


@pytest.mark.parametrize(("bridges", "free", "size"), [("ae bf cg dh", "abcde", 3), ("ab", "abcefgh", 4)])
def test_a_free_pair_does_not_count_if_the_plugin_passes_it_over(bridges, free, size):
    layout = Layout("abcd efgh", bridges)
    node = LetterNode(layout, free)
    assert layout.linked_pairs(node.would_give(size)) == points(node.view(), size) == 0


def test_a_node_that_spreads_draws_no_pod_to_unlinked_gpus():
    empty, broken = (LetterNode(BRIDGED, free, Strategy.LEAST_ALLOCATED).view() for free in (None, "fh"))
    assert points(broken, 2, pack=False) == points(empty, 2, pack=False)


@pytest.mark.parametrize("numa_nodes", ["ab cdef", "abcd ef gh", "abc d efg h", "ab cd", "abcd efgh"])
def test_a_numa_node_is_not_taken_for_a_bridge(numa_nodes):
    assert not LetterNode(Layout(numa_nodes)).view().located[GPU].links.tiers


@pytest.mark.parametrize(("size", "draws"), [(1, True), (2, False)])
def test_an_arriving_pod_may_take_the_last_pair(size, draws):
    view = LetterNode(Layout("abcdefgh", PAIRS), "abce").view()
    assert (points(view, 2, arrivals=[Arrival(pod(size))]) > 0) == draws


def test_an_arriving_pod_leaves_the_larger_numa_node():
    assert points(LetterNode(Layout("abcd ef")).view(), 4, arrivals=[Arrival(pod(1))]) > 0


@pytest.mark.parametrize("policy", sorted(set(PolicyName) - {PolicyName.NONE}))
def test_under_an_aligning_policy_the_node_only_stops_drawing_pods(policy):
    whole, empty, broken, split = (
        replace(LetterNode(BRIDGED, free).view(), policy=AlignmentPolicy(policy))
        for free in ("abefgh", None, "acefgh", "ae")
    )
    assert points(whole, 2) > points(empty, 2) == points(broken, 2) > points(split, 2)
    assert points(broken, 4) == points(empty, 4)


def test_pcie_switches_count_without_a_plugin():
    gpus = {
        gpu.name: Device(gpu.name, (number // 4,), pci_path=gpu.path, kind=DeviceKind.GPU)
        for number, gpu in enumerate(functions(["(GG) (GG)"] * 2))
    }
    whole, empty, broken = (
        NodeView.of(
            TOPOLOGY,
            Allocatable(),
            devices={GPU: gpus},
            granted={GPU: frozenset(used.split())},
            located={GPU: locate(GPU, gpus.values())},
        )
        for used in ("G0 G1", "", "G0 G2")
    )
    assert points(whole, 2) > points(empty, 2) == points(broken, 2)
