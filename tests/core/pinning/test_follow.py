"""Which CPUs a container with devices gets, and when it gets none."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from numaplace.core.model.mask import nodes_of
from numaplace.core.pinning.follow import Host, LeftAlone, Need, Pinned, follow, follow_cpus, nodes_beside

GI = 1 << 30
NODES = range(4)
HOST = Host({node: frozenset(range(node * 4, node * 4 + 4)) for node in NODES}, dict.fromkeys(NODES, 8 * GI))


@pytest.mark.parametrize(
    ("masks", "expected"),
    [
        ([], 0),
        ([0], 0),
        ([0b1, 0b1], 0b1),
        ([0b1, 0], 0b1),
        ([0b11, 0b1], 0b1),
        ([0b1, 0b10], 0b11),
        ([0b11, 0b110, 0b100], 0b111),
    ],
)
def test_the_numa_nodes_of_several_devices(masks: list[int], expected: int) -> None:
    assert nodes_beside(masks) == expected


def test_why_a_container_is_left_alone() -> None:
    assert follow(HOST, [0], Need(), ()) is LeftAlone.NO_TOPOLOGY
    assert follow(HOST, [1 << 9], Need(), ()) is LeftAlone.NO_TOPOLOGY
    assert follow(HOST, [0b1111], Need(), ()) is LeftAlone.ALL_NODES
    assert follow(HOST, [0b1], Need(4001), ()) is LeftAlone.NO_ROOM


def test_memory_is_pinned_only_with_a_limit_that_fits() -> None:
    def in_memory(host: Host, size: int, *others: Pinned) -> bool:
        found = follow(host, [0b1], Need(0, size), others)
        assert isinstance(found, Pinned)
        return found.in_memory

    taken = Pinned(0b1, frozenset(range(4)), Need(0, 5 * GI), in_memory=True)
    assert in_memory(HOST, 8 * GI)
    assert not in_memory(HOST, 0)
    assert not in_memory(HOST, 9 * GI)
    assert not in_memory(HOST, 4 * GI, taken)
    assert not in_memory(Host(HOST.cpus), GI)


def test_memory_follows_cpus_that_a_container_has_alone() -> None:
    def nodes(cpus: set[int], milli_cpus: int, memory: int = GI, host: Host = HOST) -> str:
        found = follow_cpus(host, frozenset(cpus), Need(milli_cpus, memory), ())
        if found is LeftAlone.OTHERS:
            return ""
        assert isinstance(found, Pinned)
        assert found.pinning.cpus == ""
        return found.pinning.mems

    assert nodes({5, 6}, 2000) == "1"
    assert nodes({5, 8}, 2000) == "1-2"
    assert nodes({5, 6}, 1000) == ""
    assert nodes(set(range(0, 16, 4)), 4000) == ""
    assert nodes({5, 6}, 2000, memory=9 * GI) == ""
    assert nodes({5, 6}, 2000, host=Host(HOST.cpus)) == ""


masks = st.integers(1, 0b1111)
needs = st.builds(Need, st.integers(0, 6000))


@given(st.lists(st.tuples(masks, needs), max_size=30))
def test_what_pinned_containers_request_is_there(asked: list[tuple[int, Need]]) -> None:
    """For every set of NUMA nodes: the containers that can run nowhere else fit its CPUs."""
    pinned: list[Pinned] = []
    for mask, need in asked:
        found = follow(HOST, [mask], need, pinned)
        if isinstance(found, Pinned):
            pinned.append(found)
    for mask in range(1, 0b1111):
        inside = sum(one.need.milli_cpus for one in pinned if one.mask & ~mask == 0)
        assert inside <= 1000 * len(HOST.cpus_of(mask))


@given(st.lists(st.tuples(st.integers(1, 0b111), st.integers(1, 12), st.booleans()), max_size=30))
def test_bound_containers_get_their_hugepages_in_any_history(history: list[tuple[int, int, bool]]) -> None:
    """The kernel gives out pages of a container's own NUMA nodes first, and others only if it is unbound."""
    host = replace(HOST, hugepages={node: {"hugepages-1Gi": 8 * GI} for node in NODES})
    free = [node for node in NODES for _ in range(8)]
    living: list[tuple[Pinned, list[int]]] = []
    for mask, pages, oldest_exits in history:
        if oldest_exits and living:
            free += living.pop(0)[1]
        found = follow(host, [mask], Need(0, GI, {"hugepages-1Gi": pages * GI}), [one for one, _ in living])
        assert isinstance(found, Pinned)
        local = [node for node in free if node in nodes_of(mask)]
        if found.in_memory:
            assert pages <= len(local)
        else:
            assert living or pages > len(local)
        ordered = local + [node for node in free if node not in local]
        living.append((found, ordered[:pages]))
        free = ordered[pages:]
