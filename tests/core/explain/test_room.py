"""Who would have to leave before a request is aligned; the managers have the last word."""

from collections.abc import Mapping
from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from numaplace.core.explain.evictions import Holder, fewest
from numaplace.core.explain.room import find_room
from numaplace.core.managers.cpu.options import CpuPolicyOptions
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.model.device import Device
from numaplace.core.model.names import CPU, MEMORY, DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.prediction.model import cpu_policy_from
from numaplace.core.state.view import AlignmentPolicy, NodeView
from numaplace.core.topology_manager.options import PolicyName

GPU = ResourceName("nvidia.com/gpu")
HUGE = ResourceName("hugepages-2Mi")
GIB = 1 << 30
CPUS = {0: frozenset(range(8)), 1: frozenset(range(8, 16))}
TOPOLOGY = NumaTopology((0, 1), CPUS)


def node(
    *pods: PodUse, managers: bool = True, policy: PolicyName | None = None, unhealthy: str = ""
) -> NodeView:
    """Two NUMA nodes with 4 GPUs, 8 CPUs (one of node 0 reserved) and 32 GiB each."""
    allocatable = Allocatable(
        cpus=frozenset(range(1, 16)) if managers else frozenset(),
        memory=tuple(MemoryBlock(MEMORY, 32 * GIB, (one,)) for one in (0, 1)) if managers else (),
    )
    cpus = CpuTopology.of({cpu: CpuDetail(cpu // 8, cpu // 8, cpu, cpu // 8) for cpu in range(16)})
    gpus = {id_: Device(id_, (int(id_[0]),), healthy=id_ != unhealthy) for id_ in map(DeviceId, GPUS)}
    return replace(
        NodeView.of(TOPOLOGY, allocatable, pods, devices={GPU: gpus}),
        policy=policy and AlignmentPolicy(policy),
        cpu_policy=managers and cpu_policy_from(allocatable, cpus, options=CpuPolicyOptions()),
        machine_memory={numa: {MEMORY: 34 * GIB, HUGE: 2 * GIB} for numa in CPUS},
    )


GPUS = [f"{numa}{letter}" for numa in (0, 1) for letter in "abcd"]


def pod(name: str, *gpus: str, cpus: tuple[int, ...] = (), memory: tuple[MemoryBlock, ...] = ()) -> PodUse:
    blocks = tuple(DeviceBlock(GPU, (DeviceId(one),), (int(one[0]),)) for one in gpus)
    return PodUse("default", name, (ContainerUse("main", blocks, frozenset(cpus), memory),))


def leaving(found: tuple[tuple[str, str], ...]) -> set[str]:
    return {name for _, name in found}


def test_a_device_of_an_unlisted_pod_is_free_on_the_empty_node() -> None:
    admitting = replace(node(pod("a", "0a")), granted={GPU: frozenset({"1a"})})
    assert find_room(admitting, {GPU: 8}).problem == (
        "no eviction was found that would help, but some devices' pod is not known; "
        "if it has just started, try again in a few seconds"
    )


def test_a_request_that_fits_needs_nobody_to_leave() -> None:
    found = find_room(node(pod("a", "0a")), {GPU: 4, CPU: 8})
    assert (found.mask, found.leaving, found.problem) == (0b10, (), "")


@pytest.mark.parametrize(
    ("pods", "request_", "mask", "gone"),
    [
        ([pod("a", "0a", "0b"), pod("b", "1a")], {GPU: 4}, 0b10, {"b"}),
        ([pod("a", "0a"), pod("b", "0b"), pod("c", "1a", "1b")], {GPU: 4}, 0b10, {"c"}),
        ([pod("a", "0a"), pod("b", "1a", "1b")], {GPU: 4}, 0b01, {"a"}),
        # An ended pod and its successor are listed under one name.
        ([pod("a", "0a"), pod("a", "0b"), pod("b", "1a"), pod("c", "1b")], {GPU: 4}, 0b01, {"a"}),
        # The GPUs are free on node 1, the CPUs are not.
        ([pod("a", "0a"), pod("b", cpus=(8, 9))], {GPU: 4, CPU: 7}, 0b01, {"a"}),
        ([pod("a", "0a", "0b"), pod("b", cpus=(8, 9))], {GPU: 3, CPU: 7}, 0b10, {"b"}),
        # Eight GPUs are on two nodes whatever happens.
        ([pod("a", "0a"), pod("b", "1a")], {GPU: 8}, 0b11, {"a", "b"}),
        ([pod("a", "0a"), pod("b", "1a")], {GPU: 8, CPU: 4}, 0b11, {"a", "b"}),
    ],
)
def test_the_fewest_and_smallest_pods_are_named(
    pods: list[PodUse], request_: dict[ResourceName, int], mask: int, gone: set[str]
) -> None:
    found = find_room(node(*pods), request_)
    assert (found.mask, leaving(found.leaving)) == (mask, gone)
    after = node(*(one for one in pods if one.name not in gone))
    assert find_room(after, request_).leaving == ()


def test_memory_of_two_numa_nodes_ties_them() -> None:
    """The kubelet gives memory of such nodes only together, however much is free."""
    tied = pod("wide", memory=(MemoryBlock(MEMORY, 2 * GIB, (0, 1)),))
    found = find_room(node(tied), {GPU: 1, CPU: 1, MEMORY: GIB})
    assert leaving(found.leaving) == {"wide"}


@pytest.mark.parametrize(
    "request_", [{GPU: 6, CPU: 2}, {GPU: 6, MEMORY: GIB}, {CPU: 10}, {MEMORY: 40 * GIB}], ids=str
)
def test_memory_of_one_numa_node_blocks_a_wide_request(request_) -> None:
    narrow = pod("narrow", memory=(MemoryBlock(MEMORY, GIB, (1,)),))
    found = find_room(node(narrow, pod("other", "0a", cpus=(1,)), policy=PolicyName.BEST_EFFORT), request_)
    assert (found.mask, leaving(found.leaving)) == (0b11, {"narrow"})


FILLS_0 = pod("a", "0a", "0b", "0c", "0d", cpus=(1, 2))
NARROW = pod("narrow", memory=(MemoryBlock(MEMORY, GIB, (1,)),))


@pytest.mark.parametrize(
    ("pods", "request_", "mask", "gone", "names_remedy"),
    [
        pytest.param([pod("a", "0a", cpus=(1,))], {GPU: 1, CPU: 2}, 0b01, set(), False, id="beside"),
        pytest.param([FILLS_0], {GPU: 1, CPU: 2}, 0b01, {"a"}, True, id="cpus-apart"),
        pytest.param([FILLS_0], {GPU: 1, MEMORY: GIB}, 0b01, {"a"}, True, id="memory-apart"),
        pytest.param(
            [FILLS_0, pod("b", "1a")], {GPU: 4, CPU: 2}, 0b01, {"a"}, False, id="not-the-lighter-pod"
        ),
        pytest.param([], {CPU: 8}, 0, set(), True, id="memory-apart-from-cpus"),
        pytest.param([NARROW], {GPU: 6, CPU: 2}, 0b11, set(), False, id="memory-need-not-span"),
        pytest.param([NARROW], {MEMORY: 40 * GIB}, 0b11, {"narrow"}, False, id="memory-must-span"),
    ],
)
def test_under_the_policy_none_the_managers_choose_alone(pods, request_, mask, gone, names_remedy) -> None:
    found = find_room(node(*pods, policy=PolicyName.NONE), request_)
    assert (found.mask, leaving(found.leaving)) == (mask, gone)
    assert ("topologyManagerPolicy" in found.problem + found.alternative) == names_remedy


def test_under_the_policy_none_a_nic_follows_from_its_only_numa_node() -> None:
    nic = ResourceName("example.com/nic")
    devices = {**node().devices, nic: {DeviceId("n"): Device(DeviceId("n"), (0,))}}
    view = NodeView.of(TOPOLOGY, Allocatable(), [pod("a", *GPUS[:4])], devices=devices)
    found = find_room(replace(view, policy=AlignmentPolicy(PolicyName.NONE)), {GPU: 1, nic: 1})
    assert (found.mask, found.leaving) == (0b11, ())


def test_tied_memory_blocks_exclusive_cpus_although_the_request_names_no_memory() -> None:
    tied = pod("wide", memory=(MemoryBlock(MEMORY, 2 * GIB, (0, 1)),))
    assert leaving(find_room(node(tied), {GPU: 1, CPU: 1}).leaving) == {"wide"}


def test_what_no_manager_places_is_not_counted() -> None:
    found = find_room(node(pod("a", "0a"), managers=False), {GPU: 4, CPU: 16, MEMORY: 64 * GIB})
    assert (found.mask, found.uncounted) == (0b10, (CPU, MEMORY))


@pytest.mark.parametrize(
    ("request_", "problem"),
    [
        ({CPU: 17}, "it has too little cpu"),
        ({GPU: 1, MEMORY: 65 * GIB}, "it has too little memory"),
        ({HUGE: 5 * GIB}, "it has too little hugepages-2Mi"),
        ({ResourceName("hugepages-1Gi"): GIB}, "it has no hugepages-1Gi"),
    ],
)
def test_unpinned_resources_cannot_exceed_the_machine(request_, problem) -> None:
    found = find_room(node(managers=False), request_)
    assert (found.mask, found.known, found.problem) == (0, True, problem)


def test_evicting_the_holder_of_an_unhealthy_device_is_not_advised() -> None:
    pods = pod("broken", "0a"), pod("b", "0b", "0c"), pod("c", "1a", "1b", "1c", "1d")
    assert leaving(find_room(node(*pods, unhealthy="0a"), {GPU: 2}).leaving) == {"b"}


def test_what_the_policy_never_admits_is_said() -> None:
    policy = PolicyName.SINGLE_NUMA_NODE
    found = find_room(node(pod("a", "0a"), policy=policy), {GPU: 8})
    assert (found.mask, "single-numa-node" in found.problem) == (0, True)
    assert leaving(
        find_room(node(pod("a", "0a"), pod("b", "1a", "1b"), policy=policy), {GPU: 4}).leaving
    ) == {"a"}


@pytest.mark.parametrize(
    ("request_", "problem"),
    [({GPU: 9}, "too little nvidia.com/gpu"), ({ResourceName("amd.com/gpu"): 1}, "no amd.com/gpu")],
)
def test_what_the_hardware_lacks_is_said(request_: dict[ResourceName, int], problem: str) -> None:
    found = find_room(node(), request_)
    assert found.mask == 0
    assert problem in found.problem


AMOUNTS = st.dictionaries(st.sampled_from([GPU, CPU]), st.integers(1, 4), min_size=1)


@given(st.lists(AMOUNTS, max_size=6), AMOUNTS)
def test_fewest_is_as_small_as_trying_all(frees: list[Mapping[ResourceName, int]], lacking: dict) -> None:
    holders = [
        Holder(("ns", str(number)), held, sum(held.values()) / 10) for number, held in enumerate(frees)
    ]

    def enough(some: tuple[Holder, ...]) -> bool:
        return all(sum(one.frees.get(name, 0) for one in some) >= amount for name, amount in lacking.items())

    sizes = [n for n in range(1, len(holders) + 1) if any(map(enough, combinations(holders, n)))]
    found = fewest(holders, lacking)
    assert (len(found) if found else None) == (sizes[0] if sizes else None)
    if found:
        chosen = tuple(one for one in holders if one.key in found)
        assert enough(chosen)
        lightest = min(
            sum(h.weight for h in some) for some in combinations(holders, sizes[0]) if enough(some)
        )
        assert sum(one.weight for one in chosen) == pytest.approx(lightest)


def test_among_too_many_sets_to_compare_no_pod_is_evicted_needlessly():
    """The largest pod is taken first, and spared again: the next two are enough."""
    frees = {"largest": (60, 60), "gpus": (100, 0), "cpus": (0, 100)}
    frees |= {f"small-{gpus}-{cpus}": (gpus, cpus) for gpus in range(1, 9) for cpus in range(1, 9)}
    holders = [Holder(("n", name), {GPU: gpus, CPU: cpus}) for name, (gpus, cpus) in frees.items()]
    assert fewest(holders, {GPU: 100, CPU: 100}) == (("n", "cpus"), ("n", "gpus"))


SHARED = ResourceName("rdma/shared")


def sharing(name: str, token: str) -> PodUse:
    return PodUse("default", name, (ContainerUse("main", (DeviceBlock(SHARED, (DeviceId(token),), ()),)),))


@pytest.mark.parametrize("policy", [None, PolicyName.SINGLE_NUMA_NODE])
@pytest.mark.parametrize(
    ("pods", "request_", "expected"),
    [
        ([pod("a", "0a")], {GPU: 4, SHARED: 1}, (0b10, set(), "")),
        ([], {SHARED: 2}, (0b11, set(), "")),
        ([], {SHARED: 3}, (0, set(), "it has too little rdma/shared")),
        ([pod("a", "0a", "0b"), pod("b", "1a")], {GPU: 4, SHARED: 1}, (0b10, {"b"}, "")),
        ([pod("a", "0a"), sharing("b", "0")], {GPU: 4, SHARED: 2}, (0b10, {"b"}, "")),
        ([sharing("b", "0")], {SHARED: 2}, (0b11, {"b"}, "")),
    ],
)
def test_devices_without_a_numa_node_fit_anywhere(pods, request_, expected, policy) -> None:
    tokens = {id_: Device(id_, ()) for id_ in map(DeviceId, "01")}
    view = NodeView.of(TOPOLOGY, Allocatable(), pods, devices={**node().devices, SHARED: tokens})
    found = find_room(replace(view, policy=policy and AlignmentPolicy(policy)), request_)
    assert (found.mask, leaving(found.leaving), found.problem) == expected
