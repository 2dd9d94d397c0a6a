"""Estimates a range for the resources that init containers hold. PodResources never lists them.

Devices and CPUs that no later container reuses stay allocated until the pod terminates (``devicesToReuse``,
``updateCPUsToReuse``). Memory is released when the next container starts (``memorymanager.AddContainer``),
but a restarted kubelet allocates the memory of all init containers again.

A ``ManagersState`` is the optimistic end of that range: it counts only the amounts that are certainly
allocated. ``worst_end`` gives the other end, in which all possible amounts are allocated.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import zip_longest

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.managers.cpu.bits import bits_of, cpus_of
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.machine import MachineMemory
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.model.mask import nodes_of, union_of, width
from numaplace.core.model.names import CPU, ResourceName, is_memory
from numaplace.core.model.pod import ContainerKind, Pod, PodUid
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import ManagersState, Unseen

_HOLDER = PodUid("numaplace.init-containers")


def unseen_of(
    node: KubeletModel, pod: Pod, homes: Mapping[str, int], *, readmitted: bool = False
) -> Iterator[Unseen]:
    """Yield the amounts that the pod's init containers may hold.

    ``homes`` has, for each container, the mask of the NUMA nodes on which it may be. ``readmitted`` says that
    the pod may already have been running when the kubelet started.
    """
    requested = [
        (one.kind is ContainerKind.INIT, homes[one.name], amounts_of(pod, one)) for one in pod.in_order
    ]
    for resource in sorted({*amounts for is_init, _, amounts in requested if is_init}):
        uses = [
            (is_init, home, amounts[resource]) for is_init, home, amounts in requested if resource in amounts
        ]
        masks = {home for is_init, home, _ in uses if is_init}
        if not is_memory(resource):
            least = most = _not_reused((is_init, amount) for is_init, _, amount in uses)
            if resource == CPU:
                # The CPU manager does not prefer reusable CPUs. The next container is sure to get the same
                # CPUs only if it requests the same number.
                pairs = zip_longest(uses, (amount for _, _, amount in uses[1:]))
                most = sum(
                    amount for (is_init, _, amount), next_amount in pairs if is_init and amount != next_amount
                )
            if most and (resource != CPU or isinstance(node.cpu, StaticCpuPolicy)):
                yield Unseen(resource, union_of(masks), most, least)
        elif isinstance(node.memory, StaticMemoryPolicy):
            for mask in sorted(masks):
                reused = width(mask) == 1 and not readmitted
                same = ((init, size) for init, home, size in uses if home == mask and (init or reused))
                if most := _not_reused(same):
                    yield Unseen(resource, mask, most)


def _not_reused(uses: Iterable[tuple[bool, int]]) -> int:
    """Return the amount that only init containers hold, if each container reuses all that it can.

    ``uses`` has a pair for each container, in order: whether it is an init container, and its amount.
    """
    left = 0
    for is_init, amount in uses:
        left = max(left, amount) if is_init else max(left - amount, 0)
    return left


def with_unseen(node: KubeletModel, state: ManagersState, found: Iterable[Unseen]) -> ManagersState:
    """Add the amounts in ``found`` to the state.

    An amount that is certainly held on one NUMA node becomes allocated. An amount that is only possibly held,
    or whose NUMA node is not known, is added to ``state.unseen``.
    """
    for one in found:
        certain = one.least if width(one.mask) == 1 else 0
        if certain:
            state = _with_allocated(node, state, one.resource, nodes_of(one.mask)[0], certain)
        if one.most > certain:
            state = replace(state, unseen=(*state.unseen, Unseen(one.resource, one.mask, one.most - certain)))
    return state


def worst_end(node: KubeletModel, state: ManagersState) -> ManagersState:
    """Return the worst case: each ``unseen`` amount is allocated in full on all its possible NUMA nodes."""
    for one in state.unseen:
        for numa in nodes_of(one.mask):
            state = _with_allocated(node, state, one.resource, numa, one.most)
    return replace(state, unseen=())


def _with_allocated(
    node: KubeletModel, state: ManagersState, resource: ResourceName, numa: int, amount: int
) -> ManagersState:
    """Allocate the amount on the NUMA node. If less is free there, allocate all that is free."""
    if resource == CPU and isinstance(node.cpu, StaticCpuPolicy):
        free = cpus_of(node.cpu.available_bits(state.cpu) & node.cpu.topology.bits_in_numa((numa,)))
        key = (_HOLDER, str(len(state.cpu.assigned_bits)))
        return replace(state, cpu=state.cpu.with_assigned(key, bits_of(frozenset(sorted(free)[-amount:]))))
    if is_memory(resource):
        nodes = state.memory.machine.nodes
        table = nodes[numa].table(resource)
        changed = nodes[numa].with_table(resource, table.taking(min(amount, table.free)))
        changed = replace(changed, assignments=changed.assignments + 1)
        return replace(state, memory=replace(state.memory, machine=MachineMemory({**nodes, numa: changed})))
    groups = tuple(
        group._replace(allocated=min(group.healthy, group.allocated + amount))
        if group.mask >> numa & 1
        else group
        for group in state.devices.get(resource, ())
    )
    return replace(state, devices={**state.devices, resource: groups}) if groups else state
