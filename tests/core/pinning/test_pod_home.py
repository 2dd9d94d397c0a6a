"""The NUMA nodes that a pod's containers and devices have to share."""

from dataclasses import replace

import pytest
from allocation_node import GI, GPU, allocator, container, gpus, pod
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import MEMORY, Strategy
from numaplace.core.model.pod import ContainerKind
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.pinning.degraded import needs_all_memory_nodes
from numaplace.core.pinning.ledger import EMPTY, Holding, Ledger
from numaplace.core.pinning.lifecycle import assign, mask_for_devices
from numaplace.core.pinning.plan import is_decided_by_scores, plan
from numaplace.core.placement.settings import CLOSENESS_OFF

CPUS_ON_1 = Holding(cpu_bits=0b11 << 10, created=True)
MEMORY_ON_1 = Holding(memory=(MemoryBlock(MEMORY, GI, (1,)),), created=True)


def numa_nodes_of_late_container(*, scope=Scope.POD, early=None, held=None, known=()):
    """Create the container ``late`` of a pod, whose spec has only the ``known`` other containers."""
    node, ledger = allocator(scope=scope), Ledger({("a", "early"): early} if early else {})
    spec = pod("a", *known, container("late"))
    ledger, _ = assign(node, ledger, spec, "late", devices=gpus("gpu-1-0"), held=held or {})
    return node.mask_of_cpus(ledger.of("a", "late").cpu_bits)


@pytest.mark.parametrize("early", [CPUS_ON_1, MEMORY_ON_1], ids=["CPUs", "memory"])
def test_a_container_joins_its_pod_only_under_the_scope_pod(early):
    assert numa_nodes_of_late_container(early=early) == 0b10
    assert numa_nodes_of_late_container(early=early, scope=Scope.CONTAINER) == 0b01


def test_cpus_that_another_component_has_set_draw_no_container():
    assert numa_nodes_of_late_container(early=replace(CPUS_ON_1, foreign=True)) == 0b01


@pytest.mark.parametrize(
    ("ids", "expected"),
    [({GPU: {"gpu-1-0"}}, 0b10), ({GPU: {"removed"}}, 0b01), ({"example.com/unknown": {"gpu-1-0"}}, 0b01)],
)
def test_a_container_joins_the_known_devices_of_a_container_without_a_spec(ids, expected):
    assert numa_nodes_of_late_container(held={"early": ids}) == expected


def test_only_the_init_containers_before_the_first_created_container_have_finished():
    kinds = {"done": ContainerKind.INIT, "sidecar": ContainerKind.SIDECAR, "now": ContainerKind.INIT}
    init = tuple(replace(container(name, cpu=1), kind=kind) for name, kind in kinds.items())
    spec = replace(pod("a", cpu=1), init_containers=init)
    _, plans = assign(allocator(), EMPTY, spec, "now", devices={}, held={})
    assert list(plans) == ["sidecar", "now", "main"]


@pytest.mark.parametrize(
    ("cpus", "settings", "expected"),
    [
        pytest.param((6, 6), {}, [0b01, 0b10], id="each container has a NUMA node"),
        pytest.param((5, 4, 4), {}, [0b01, 0b10, 0b11], id="one each would take a third NUMA node"),
        pytest.param((5, 4, 4, 0.5), {}, [0b01, 0b10, 0b11, 0b11], id="a container in the shared pool"),
        pytest.param((5, 4, 4), {"closeness": CLOSENESS_OFF}, [0b11] * 3, id="CPUs ignore devices"),
        pytest.param((2, 2), {}, [0b01, 0b01], id="a small pod"),
    ],
)
def test_the_devices_of_a_large_pod_are_beside_their_containers_cpus(cpus, settings, expected):
    node = allocator(4, scope=Scope.POD, **settings)
    spec = pod("a", *(container(f"c{number}", cpu=cpu, gpu=1) for number, cpu in enumerate(cpus)))
    planned = plan(node, EMPTY, spec, devices=gpus(nodes=4))
    assert [mask_for_devices(node, planned, one.name) for one in spec.containers] == expected


def test_a_containers_memory_is_beside_its_cpus_or_else_beside_its_gpu():
    node = allocator(scope=Scope.POD)
    spec = pod("a", container("first", cpu=6, gpu=1), container("second", cpu=6, gpu=1))
    spec = replace(spec, containers=(*spec.containers, container("shared", cpu=0.5, gpu=1)))
    ids = {"first": "gpu-0-0", "second": "gpu-1-0", "shared": "gpu-1-1"}
    held = {name: {GPU: frozenset({id_})} for name, id_ in ids.items()}
    ledger = plan(node, EMPTY, spec, devices=gpus(*ids.values()), held=held).ledger
    assert [ledger.of("a", one.name).memory_nodes for one in spec.containers] == [(0,), (1,), (1,)]


def test_memory_follows_cpus_that_are_away_from_their_gpu():
    node = allocator()
    ledger = plan(node, EMPTY, pod("filler", cpu=8), home=0b10).ledger
    held = {"main": {GPU: frozenset({"gpu-1-0"})}}
    holding = plan(node, ledger, pod("a", gpu=1), devices=gpus("gpu-1-0"), held=held).ledger.of("a", "main")
    assert (node.mask_of_cpus(holding.cpu_bits), holding.memory_nodes) == (0b01, (0,))


@pytest.mark.parametrize(("scope", "others"), [(Scope.POD, ()), (Scope.CONTAINER, (container("other"),))])
def test_a_container_with_an_affinity_of_its_own_takes_devices_from_all_of_it(scope, others):
    node = allocator(scope=scope)
    planned = plan(node, EMPTY, pod("a", container(cpu=1, gpu=6), *others), devices=gpus())
    assert mask_for_devices(node, planned, "main") == 0b11


@pytest.mark.parametrize(
    ("nodes", "gib", "expected"),
    [(1, 8, False), (2, 32, False), (2, 33, True), (3, 64, False), (3, 65, True)],
)
def test_a_pod_needs_all_memory_nodes_if_none_of_several_can_be_spared(nodes, gib, expected):
    assert needs_all_memory_nodes(allocator(nodes), pod("a", memory=gib)) == expected


def test_a_pod_that_fits_only_the_larger_numa_node_does_not_need_both():
    node = allocator(memory=(16, 32))
    assert not needs_all_memory_nodes(node, pod("a", memory=20))


@pytest.mark.parametrize(
    ("strategy", "cpus", "expected"),
    [
        (Strategy.LEAST_ALLOCATED, 2, True),
        (Strategy.MOST_ALLOCATED, 2, False),
        (Strategy.LEAST_ALLOCATED, 9, False),
    ],
)
def test_scores_decide_only_if_they_change_the_numa_nodes(strategy, cpus, expected):
    node = allocator(strategy=strategy)
    ledger = plan(node, EMPTY, pod("first", cpu=4), home=0b01).ledger
    planned = plan(node, ledger, pod("second", cpu=cpus), explain=False)
    assert is_decided_by_scores(node, planned.containers["main"]) == expected
