"""The allocator on machines with restrictions, and with NUMA nodes that lack CPUs or memory."""

import pytest
from allocation_node import GI, allocator, pod
from numaplace.core.managers.cpu.bits import cpu_list
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.model.names import MEMORY, Strategy
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.allocator import HostLimits, allocator_for
from numaplace.core.pinning.ledger import EMPTY
from numaplace.core.pinning.plan import plan
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import memory_policy_from
from numaplace.util.errors import InputError

BASE = allocator()


def limited(limits, **settings):
    return allocator_for(
        BASE.topology, BASE.cpu.topology, settings=PlacementSettings(**settings), limits=limits
    )


@pytest.mark.parametrize(
    ("settings", "always_shared"),
    [
        ({}, "0,8"),
        ({"shared_min": 0}, "0"),
        ({"reserved_cpus": frozenset({0, 1})}, "0-1"),
        ({"reserved_cpus": frozenset({0, 1}), "shared_min": 1}, "0-1,8"),
        ({"reserved_cpus": frozenset({0, 1}), "cpu_options": {"strict-cpu-reservation": "true"}}, "2,8"),
        ({"reserved_cpus": frozenset({0, 16})}, "0"),
    ],
)
def test_the_cpus_that_always_stay_shared(settings, always_shared):
    assert (
        cpu_list(limited(HostLimits(offline=frozenset({16})), **settings).always_shared_bits) == always_shared
    )


@pytest.mark.parametrize(("sizes", "nodes"), [({0: 8, 1: 8, 2: 99}, (0,)), ({1: 8, 2: 99}, (1,))])
def test_memory_comes_from_numa_nodes_with_cpus(sizes, nodes):
    node = allocator_for(
        NumaTopology((0, 1, 2), BASE.topology.cpus),
        BASE.cpu.topology,
        memory=machine_memory({id_: {MEMORY: size * GI} for id_, size in sizes.items()}, {}),
        settings=PlacementSettings(strategy=Strategy.LEAST_ALLOCATED),
    )
    assert plan(node, EMPTY, pod("a", cpu=1.5)).containers["main"].holding.memory_nodes == nodes
    assert plan(node, EMPTY, pod("a", cpu=1.5, memory=50)).containers["main"].holding.memory_nodes == ()


@pytest.mark.parametrize(
    ("nodes", "allowed", "words"),
    [(9, 8, "at most 8 .* has 9: raise max"), (11, 64, "at most 10 .* use follow")],
)
def test_too_many_numa_nodes_with_cpus(nodes, allowed, words):
    with pytest.raises(InputError, match=words):
        allocator(nodes, max_numa_nodes=allowed)


def test_predictions_skip_numa_nodes_without_memory_on_a_large_machine():
    allocatable = Allocatable(memory=BASE.memory.allocatable())
    policy = memory_policy_from(allocatable, NumaTopology(tuple(range(17))), static=True)
    assert policy.capacity.masks == (1, 2, 3)
