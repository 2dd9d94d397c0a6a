from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from numaplace.core.model.pci import Level, level_between, site_of
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.pairs import pair_up
from pci_trees import pci_devices, sites

WORTH = (1, 1, 1000, 1, 1)


def cost(level):
    """GPUDirect's reach counts first, then each level."""
    return sum(WORTH[:level])


def cheapest(some, others):
    """The smallest cost of pairing two lists of sites off, by trying all ways."""
    few, many = sorted((some, others), key=len)
    return min(
        sum(cost(level_between(one, other)) for one, other in zip(few, chosen, strict=True))
        for chosen in permutations(many, len(few))
    )


def named(places, prefix):
    return [(f"{prefix}{number}", site) for number, site in enumerate(places)]


@pytest.mark.parametrize(
    ("one", "other", "level"),
    [
        ("pci0000:15 15:01.0 16:00.0 17:00.0 18:00.0", "pci0000:15 15:01.0 16:00.0 17:00.0 18:00.1", "CARD"),
        ("pci0000:15 15:01.0 16:00.0 17:00.0 18:00.0", "pci0000:15 15:01.0 16:00.0 17:01.0 19:00.0", "PIX"),
        ("pci0000:15 15:01.0 16:00.0 17:00.0", "pci0000:15 15:01.0 16:00.0 18:00.0", "PIX"),
        ("pci0000:15 15:01.0 17:00.0", "pci0000:15 15:01.0 17:01.0", "PIX"),
        (
            "pci0000:15 15:01.0 16:00.0 17:00.0 18:00.0",
            "pci0000:15 15:01.0 16:00.0 17:01.0 19:00.0 1a:00.0 1b:00.0",
            "PXB",
        ),
        ("pci0000:15 15:01.0 16:00.0", "pci0000:15 15:02.0 17:00.0", "PHB"),
        ("pci0000:00 00:03.0", "pci0000:00 00:04.0", "PHB"),
        ("pci0000:00 00:03.0", "pci0000:00 00:03.1", "CARD"),
        ("pci0000:15 15:01.0 16:00.0", "pci0000:26 26:01.0 27:00.0", "NODE"),
        ("", "pci0000:26 26:01.0 27:00.0", "NODE"),
    ],
)
def test_levels(one, other, level):
    some, others = site_of(tuple(one.split()), 1), site_of(tuple(other.split()), 1)
    assert level_between(some, others) is level_between(others, some) is Level[level]


def test_other_numa_nodes_and_unknown_ones_are_far():
    path = ("pci0000:15", "15:01.0", "16:00.0")
    assert level_between(site_of((), 1), site_of((), 2)) is Level.SYS
    assert level_between(site_of((), 0), site_of((), 0)) is Level.SYS
    assert level_between(site_of(path, 0), site_of(path, 0)) is Level.CARD


@given(pci_devices(), pci_devices(), pci_devices())
def test_the_way_over_a_third_device_is_never_nearer(one, other, third):
    one, other, third = (site_of(*device) for device in (one, other, third))
    assert level_between(one, other) <= max(level_between(one, third), level_between(third, other))


@given(st.lists(sites(), min_size=1, max_size=5), st.lists(sites(), min_size=1, max_size=5))
def test_pairs_are_the_best_pairing(some, others):
    pairs = pair_up(named(some, "gpu"), named(others, "nic"))
    assert sum(cost(pair.level) for pair in pairs) == cheapest(some, others)
    assert len(pairs) == min(len(some), len(others))
    for end in (0, 1):
        assert len({pair.ids[end] for pair in pairs}) == len(pairs), "each device has one partner"


@pytest.mark.parametrize(
    ("distances", "groups"),
    [
        pytest.param(["10 21", "21 10"], [], id="two sockets"),
        pytest.param(
            ["10 12 32 32", "12 10 32 32", "32 32 10 12", "32 32 12 10"], [[{0, 1}, {2, 3}]], id="two each"
        ),
        pytest.param(
            ["10 11 12 32", "11 10 12 32", "12 12 10 32", "32 32 32 10"],
            [[{0, 1, 2}, {3}], [{0, 1}, {2}, {3}]],
            id="two levels",
        ),
        pytest.param(["10 16 22", "16 10 16", "22 16 10"], [], id="a chain has no groups"),
    ],
)
def test_numa_nodes_are_grouped_by_distance(distances, groups):
    table = {node: dict(enumerate(map(int, row.split()))) for node, row in enumerate(distances)}
    around = NumaTopology(tuple(table), distances=table).neighborhoods
    assert [
        [{node for node in table if level[node] == name} for name in dict.fromkeys(level)]
        for level in zip(*around.values(), strict=True)
    ] == groups
