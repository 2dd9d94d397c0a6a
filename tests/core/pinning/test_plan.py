"""Plans of pods: all that a container requests is decided at once, and nothing is refused by default."""

import random
from collections import Counter
from unittest.mock import Mock

import pytest
from allocation_node import GI, GPU, allocator, container, gpus, pod
from numaplace.core.managers.cpu.bits import cpu_list, cpus_of
from numaplace.core.model.mask import mask_of
from numaplace.core.model.names import Strategy
from numaplace.core.pinning.allocator import assignable_memory
from numaplace.core.pinning.ledger import EMPTY, shared_bits
from numaplace.core.pinning.pinning import Pinning, pinning_of
from numaplace.core.pinning.plan import plan
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.topology_manager.options import PLACEMENT_POLICIES, PolicyName


def test_cpus_memory_and_devices_are_on_one_node():
    node = allocator()
    planned = plan(node, EMPTY, pod("a", cpu=4, gpu=3), devices=gpus("gpu-0-0", "gpu-0-1"))
    one = planned.containers["main"]
    assert one.affinity == 0b10
    assert one.devices == {GPU: {"gpu-1-0", "gpu-1-1", "gpu-1-2"}}
    assert len(one.holding.cpus) == 4
    assert all(cpu >= 8 for cpu in one.holding.cpus)
    assert pinning_of(node, planned.ledger.of("a", "main"), pool="0") == Pinning("10-13", "1")


def test_a_container_without_whole_cpus_runs_in_the_shared_pool():
    node = allocator()
    planned = plan(node, EMPTY, pod("a", container(cpu=0.5), container("big", cpu=4)))
    assert planned.containers["main"].holding.cpus == frozenset()
    ledger = planned.ledger.created("a", "main")
    pinned = pinning_of(node, ledger.of("a", "main"), pool=cpu_list(shared_bits(node, ledger)))
    assert pinned == Pinning("0-1,6-15", "0")


def test_devices_that_a_container_has_already_are_followed():
    held = {"main": {GPU: frozenset({"gpu-1-3"})}}
    planned = plan(allocator(), EMPTY, pod("a", cpu=2, gpu=1), devices=gpus("gpu-1-3"), held=held)
    assert planned.containers["main"].affinity == 0b10
    assert all(cpu >= 8 for cpu in planned.containers["main"].holding.cpus)


def test_best_effort_refuses_nothing_and_says_what_is_lacking():
    node, ledger = allocator(), EMPTY
    for name in "abcd":
        planned = plan(node, ledger, pod(name, cpu=6, memory=20))
        assert planned.refusal == ""
        ledger = planned.ledger.created(name, "main")
        assert cpus_of(shared_bits(node, ledger)) >= {0, 8}
    last = planned.containers["main"]
    assert last.holding.cpus == frozenset()
    assert len(last.lacking) == 2


def test_a_strict_policy_refuses_and_still_has_a_plan():
    node = allocator(policy=PolicyName.SINGLE_NUMA_NODE)
    planned = plan(node, EMPTY, pod("a", cpu=9))
    assert planned.refusal
    assert len(planned.containers["main"].holding.cpus) == 9


def test_a_numa_node_that_is_full_of_hugepages_has_no_ordinary_memory_to_bind():
    sizes = {0: {"memory": 64 * GI, "hugepages-1Gi": 62 * GI}}
    [node] = assignable_memory(sizes, PlacementSettings(pin_memory=True)).nodes.values()
    assert {type_: table.free for type_, table in node.tables.items()} == {
        "memory": 0,
        "hugepages-1Gi": 62 * GI,
    }


def test_the_strategy_counts():
    node = allocator(strategy=Strategy.LEAST_ALLOCATED)
    ledger = plan(node, EMPTY, pod("a", cpu=2)).ledger
    assert plan(node, ledger, pod("b", cpu=2)).containers["main"].affinity == 0b10


@pytest.mark.parametrize("policy", PLACEMENT_POLICIES)
@pytest.mark.parametrize("strategy", Strategy)
def test_a_plan_without_explanation_is_the_same(policy, strategy):
    rng, ledger, used = random.Random(1), EMPTY, set()
    node = allocator(4, policy=policy, strategy=strategy)
    for number in range(25):
        shapes = [
            container(
                name, cpu=rng.choice((0.5, 1, 3, 9)), memory=rng.choice((1, 40)), gpu=rng.choice((0, 1, 5))
            )
            for name in "ab"[: rng.randint(1, 2)]
        ]
        full, quick = (
            plan(node, ledger, pod(f"p{number}", *shapes), devices=gpus(*used, nodes=4), explain=explain)
            for explain in (True, False)
        )
        assert (quick.ledger, bool(quick.refusal)) == (full.ledger, bool(full.refusal))
        assert [one.affinity for one in quick.containers.values()] == [
            one.affinity for one in full.containers.values()
        ]
        ledger = full.ledger if number % 6 else EMPTY
        used = (
            used.union(*(one.devices.get(GPU, ()) for one in full.containers.values()))
            if number % 6
            else set()
        )


def test_cpus_beyond_a_gpus_numa_node_leave_those_beside_other_gpus():
    node, held = allocator(3, strategy=Strategy.MOST_ALLOCATED), {"main": {GPU: frozenset({"gpu-0-0"})}}
    planned = plan(node, EMPTY, pod("a", cpu=10, gpu=1), devices=gpus("gpu-0-0"), held=held)
    assert node.mask_of_cpus(planned.containers["main"].holding.cpu_bits) == 0b101


def test_a_home_that_is_too_small_is_filled_first_and_gets_the_fewest_other_numa_nodes():
    node = allocator(3, strategy=Strategy.MOST_ALLOCATED)
    ledger = plan(node, EMPTY, pod("filler", cpu=5)).ledger
    cpus = plan(node, ledger, pod("a", cpu=12), home=0b100).containers["main"].holding.cpus
    assert [len(cpus & node.topology.cpus[numa]) for numa in range(3)] == [0, 5, 7]


@pytest.mark.parametrize("unbound", [False, True])
def test_a_pod_without_an_aligned_place_needs_no_merge_of_all_hints(monkeypatch, unbound):
    """That merge intersects a million pairs of masks on 10 NUMA nodes."""
    monkeypatch.setattr("numaplace.core.topology_manager.policy.fast_merge", Mock(side_effect=AssertionError))
    node = allocator(10, max_numa_nodes=10, unbound_memory=unbound, strategy=Strategy.MOST_ALLOCATED)
    planned = plan(node, EMPTY, pod("a", cpu=20, memory=150, gpu=2), devices=gpus(nodes=10), explain=False)
    main = planned.containers["main"]
    assert (main.affinity.bit_count(), len(main.holding.memory_nodes)) == (3 if unbound else 5, 5)


def filled(node, *sizes):
    """Return a ledger in which each NUMA node has a pod with these CPUs and GiB."""
    ledger = EMPTY
    for numa, (cpu, gib) in enumerate(sizes):
        ledger = plan(node, ledger, pod(f"on-{numa}", cpu=cpu, memory=gib), home=1 << numa).ledger
    return ledger


def cpus_by_node(holding):
    return Counter(cpu // 8 for cpu in holding.cpus)


@pytest.mark.parametrize("strategy", [Strategy.MOST_ALLOCATED, Strategy.LEAST_ALLOCATED])
def test_an_unaligned_container_starts_on_the_numa_node_with_the_most_free_cpus(strategy):
    node = allocator(strategy=strategy, unbound_memory=True)
    planned = plan(node, filled(node, (3, 30), (2, 2)), pod("large", cpu=7, memory=16))
    assert cpus_by_node(planned.containers["main"].holding) == {1: 5, 0: 2}


@pytest.mark.parametrize(
    ("unbound", "cpu", "expected"),
    [(True, 7, {0: 4, 1: 3}), (False, 7, {0: 4, 1: 3}), (False, 5, {0: 4, 1: 1})],
)
def test_free_cpus_beside_full_memory_do_not_attract_an_unaligned_container(unbound, cpu, expected):
    node = allocator(strategy=Strategy.MOST_ALLOCATED, unbound_memory=unbound)
    planned = plan(node, filled(node, (3, 2), (2, 28)), pod("large", cpu=cpu, memory=20))
    assert cpus_by_node(planned.containers["main"].holding) == expected


@pytest.mark.parametrize("policy", [PolicyName.RESTRICTED, PolicyName.SINGLE_NUMA_NODE])
def test_under_a_strict_policy_an_unaligned_container_leaves_cpus_beside_the_free_gpus(policy):
    node = allocator(policy=policy)
    ledger = plan(node, filled(node, (3, 2), (2, 2)), pod("large", cpu=6)).ledger
    planned = plan(node, ledger, pod("next", cpu=3, gpu=1), devices=gpus("gpu-0-0", count=1))
    assert (planned.refusal, cpus_by_node(planned.containers["main"].holding)) == ("", {1: 3})


@pytest.mark.parametrize(("gib", "expected"), [((2, 20), 0), ((20, 2), 1), ((2, 2), 1)])
def test_cpus_that_fit_either_numa_node_go_beside_the_most_of_their_memory(gib, expected):
    node = allocator()
    planned = plan(node, filled(node, (1, gib[0]), (4, gib[1])), pod("large", cpu=2, memory=40))
    assert cpus_by_node(planned.containers["main"].holding) == {expected: 2}


@pytest.mark.parametrize("seed", range(40))
def test_an_unaligned_container_s_cpus_stay_beside_its_bound_memory(seed):
    chance = random.Random(seed)
    node = allocator(4, strategy=chance.choice([Strategy.MOST_ALLOCATED, Strategy.LEAST_ALLOCATED]))
    ledger = filled(node, *((chance.randint(2, 5), chance.randint(1, 30)) for _ in range(4)))
    planned = plan(node, ledger, pod("large", cpu=7, memory=chance.randint(1, 30))).containers["main"]
    assert len(planned.holding.cpus) == 7
    assert mask_of(cpus_by_node(planned.holding)) & ~planned.affinity == 0
    assert cpus_by_node(planned.holding).keys() <= set(planned.holding.memory_nodes)
