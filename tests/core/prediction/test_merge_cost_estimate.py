"""The estimate counts the combinations that the ported managers' hints really have."""

from itertools import combinations

import pytest
from effort import examples
from hypothesis import given, settings
from hypothesis import strategies as st
from numaplace.core.managers.device_hints import HintRequest, device_hints
from numaplace.core.model.device import Device
from numaplace.core.prediction.merge_cost import (
    COMBINATIONS_PER_SECOND,
    HintSources,
    hint_count,
    merge_seconds,
    merges_quickly,
)

GPU, NIC, PAGES, GIB = "nvidia.com/gpu", "example.com/nic", "hugepages-1Gi", 1 << 30
JOB = {"cpu": 4, "memory": 8 * GIB, GPU: 1, NIC: 1}


def server(numa_nodes, *names, minor=34, running=()):
    """Every second NUMA node of 8 has two devices of each resource, as in a DGX A100."""
    each = {"cpu": 16, "memory": 128 * GIB, PAGES: 8 * GIB}
    devices = [2 * (numa_nodes != 8 or node % 2) for node in range(numa_nodes)]
    sizes = {name: [each[name]] * numa_nodes if name in each else devices for name in names}
    return HintSources(numa_nodes, sizes, minor, frozenset(map(frozenset, running)))


@settings(max_examples=examples(100))
@given(
    st.lists(st.integers(0, 3), min_size=1, max_size=6).filter(any),
    st.integers(1, 9),
    st.sampled_from((35, 36)),
)
def test_a_device_resource_has_as_many_hints_as_the_device_manager_gives(sizes, amount, minor):
    devices = {f"{n}.{k}": Device(f"{n}.{k}", (n,)) for n, size in enumerate(sizes) for k in range(size)}
    hints = device_hints(
        HintRequest(amount, devices.keys()),
        devices,
        numa_nodes=tuple(range(len(sizes))),
        over_all_nodes=minor < 36,
    )
    assert hint_count(GPU, sizes, amount=amount, minor=minor) == max(len(list(hints)), 1)


@settings(max_examples=examples(100))
@given(st.lists(st.integers(0, 99 * GIB), min_size=1, max_size=6), st.integers(1, 300 * GIB))
def test_rounded_bytes_never_count_too_few_sets_and_are_off_by_a_few_percent(sizes, amount):
    def holding(wanted):
        return sum(sum(some) >= wanted for n in range(len(sizes)) for some in combinations(sizes, n + 1))

    assert (
        holding(amount)
        <= hint_count("memory", sizes, amount=amount, minor=37)
        <= max(holding(amount * 0.95), 1)
    )


@pytest.mark.parametrize(
    ("minor", "amounts", "aligned", "expected"),
    [
        (0, JOB, True, 255 * 255 * 240 * 240),
        (35, JOB, True, 255 * 255 * 240 * 240),
        (36, JOB, True, 255 * 255 * 15 * 15),
        (37, JOB | {PAGES: GIB}, True, 255**3 * 15 * 15),
        (37, JOB | {PAGES: 64 * GIB}, True, 255 * 15 * 15),
        (37, JOB | {GPU: 8, NIC: 0, "example.com/no-topology": 1}, False, 255 * 255),
        (38, JOB, True, 0),
        (38, JOB, False, 255 * 255 * 15 * 15),
    ],
)
def test_the_hints_multiply(minor, amounts, aligned, expected):
    node = server(8, *JOB, PAGES, minor=minor)
    assert merge_seconds(node, amounts, aligned=aligned) == expected / COMBINATIONS_PER_SECOND


def test_the_largest_machine_has_an_estimate():
    sizes = {
        "memory": [100 * GIB + 4096 * n * n for n in range(64)],
        **{f"a.b/{n}": [1] * 64 for n in range(30)},
    }
    assert merge_seconds(HintSources(64, sizes), dict.fromkeys(sizes, 1) | {"memory": 999 * GIB}) > 3600


POOLS = [f"example.com/pool{number}" for number in range(6)]


@pytest.mark.parametrize(
    ("node", "wanted", "quick"),
    [
        (server(2, *JOB, PAGES, *POOLS), POOLS, True),
        (server(4, *JOB, PAGES, *POOLS), (), True),
        (server(4, *JOB, PAGES, *POOLS), POOLS, False),
        (server(4, *JOB, PAGES, *POOLS, running=[POOLS]), (), False),
        (server(6, *JOB), (), False),
        (server(8, "cpu", "memory"), (), True),
        (server(8, GPU, NIC), (), True),
        (server(8, "cpu", "memory", PAGES), (), False),
        (server(8, "cpu", GPU, NIC), (), False),
        (server(8, "cpu", GPU, NIC, minor=36), (), True),
        (server(8, *JOB, minor=38), (), False),
    ],
)
def test_a_policy_is_advisable_only_if_likely_pods_merge_quickly(node, wanted, quick):
    assert merges_quickly(node, wanted) == quick
