"""A pod is planned again at each call, with the devices that it holds by then."""

from dataclasses import replace

import pytest
from allocation_node import GPU, allocator, container, gpus, pod
from numaplace.core.managers.admission import Scope
from numaplace.core.managers.memory.policies import NoneMemoryPolicy
from numaplace.core.model.pod import ContainerKind
from numaplace.core.pinning.allocator import NO_MEMORY
from numaplace.core.pinning.devices import UNATTRIBUTED
from numaplace.core.pinning.ledger import EMPTY
from numaplace.core.pinning.lifecycle import assign, fits_reservation, reserve
from numaplace.core.topology_manager.options import PolicyName

STRICT = PolicyName.SINGLE_NUMA_NODE


def reserved(node, spec, name, held, *others):
    ids = [id_ for of in held.values() for id_ in of]
    held = {owner: {GPU: frozenset(of)} for owner, of in held.items()}
    return reserve(node, EMPTY, spec, name, devices=gpus(*ids, *others), held=held, at_seconds=0)


def test_cpus_and_memory_follow_the_devices_that_the_container_got():
    node, spec = allocator(), pod("a", cpu=2, gpu=1)
    planned = reserved(node, spec, "main", {})
    assert planned.containers["main"].affinity == 0b01
    held = {"main": {GPU: frozenset({"gpu-1-0"})}}
    ledger, _ = assign(node, planned.ledger, spec, "main", devices=gpus("gpu-1-0"), held=held)
    holding = ledger.of("a", "main")
    assert (holding.cpus, holding.memory_nodes) == ({10, 11}, (1,))


def test_an_earlier_container_keeps_its_cpus_while_a_later_one_gets_devices():
    spec = pod("a", container("first", cpu=5, gpu=1), container("second", cpu=5, gpu=1))
    planned = reserved(allocator(policy=STRICT), spec, "second", {"first": ["gpu-0-0"]})
    assert planned.containers["second"].affinity == 0b10
    assert len(planned.ledger.of("a", "first").cpus) == 5


def test_with_scope_pod_a_later_container_joins_the_first():
    spec = pod("a", container("first", gpu=1), container("second", gpu=2))
    planned = reserved(allocator(policy=STRICT, scope=Scope.POD), spec, "second", {"first": ["gpu-1-0"]})
    assert (planned.refusal, planned.containers["second"].affinity) == ("", 0b10)


@pytest.mark.parametrize("scope", Scope)
@pytest.mark.parametrize("owner", ["load", UNATTRIBUTED])
def test_the_devices_of_an_init_container_are_reused(scope, owner):
    load = replace(container("load", gpu=3), kind=ContainerKind.INIT)
    spec = replace(pod("a", gpu=4), init_containers=(load,))
    held = {owner: ["gpu-1-0", "gpu-1-1", "gpu-1-2"]}
    planned = reserved(allocator(policy=STRICT, scope=scope), spec, "main", held, "gpu-0-0")
    assert (planned.refusal, planned.containers["main"].affinity) == ("", 0b10)


def test_nothing_is_reserved_for_a_pod_in_the_shared_pool():
    spec = pod("a", cpu=0, memory=0, gpu=1)
    assert reserved(allocator(policy=STRICT), spec, "main", {}).ledger == EMPTY


@pytest.mark.parametrize(
    ("reserved_cpus", "cpus", "mask", "fits"),
    [
        pytest.param(2, 2, 0b01, True, id="as planned"),
        pytest.param(2, 2, 0, True, id="devices without a NUMA node"),
        pytest.param(9, 9, 0b01, True, id="larger than a NUMA node"),
        pytest.param(2, 2, 0b10, False, id="other devices"),
        pytest.param(2, 4, 0b01, False, id="resized while it waited"),
    ],
)
def test_a_reservation_replaces_a_plan_only_if_it_fits(reserved_cpus, cpus, mask, fits):
    node = allocator()
    ledger = reserved(node, pod("a", cpu=reserved_cpus, gpu=1), "main", {}).ledger
    assert fits_reservation(node, ledger, pod("a", cpu=cpus, gpu=1), "main", masks={"main": mask}) == fits


def test_with_scope_pod_the_cpus_join_the_device_of_an_init_container_that_shares_cpus():
    node = replace(allocator(scope=Scope.POD), memory=NoneMemoryPolicy(NO_MEMORY))
    load = replace(container("load", cpu=0.5, gpu=1), kind=ContainerKind.INIT)
    spec, held = replace(pod("a"), init_containers=(load,)), {"load": {GPU: frozenset({"gpu-1-0"})}}
    ledger, _ = assign(node, EMPTY, spec, "main", devices=gpus("gpu-1-0"), held=held)
    assert ledger.of("a", "main").cpus == {10, 11}
