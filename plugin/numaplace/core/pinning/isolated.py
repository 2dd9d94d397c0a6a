"""Keeps a container off the CPUs of ``isolcpus``, unless it is likely to pin its threads.

The kernel balances no load among those CPUs. So four busy threads in a cpuset of four isolated CPUs all run
on one of them, unless the program pins each thread, as DPDK does.

Other containers get isolated CPUs only if the others are too few: on the whole node, or on each aligned place
if a strict ``placement.policy`` would otherwise reject the pod.
"""

from dataclasses import replace

from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import HUGEPAGES_PREFIX, MARKER, is_extended_resource
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.pinning.allocator import Allocator


def needs_balancing(pod: Pod, container: Container | None = None, *, has_device: bool = False) -> bool:
    """Return false for a container with one CPU, or with hugepages and a device.

    The pod's largest container stands for the whole pod, and for the init containers, whose CPUs it reuses.
    An app container beats an equal sidecar. ``has_device`` covers devices that are not in the container's
    limits, such as claimed ones.
    """
    if container is None or container.kind is ContainerKind.INIT:
        lasting = [one for one in pod.in_order if one.kind is not ContainerKind.INIT and one.whole_cpus]
        container = max(lasting or pod.in_order, key=lambda one: (one.whole_cpus, one in pod.containers))
    names = [name for name, amount in container.limits.items() if amount and name != MARKER]
    has_pages = any(name.startswith(HUGEPAGES_PREFIX) for name in names)
    polls = has_pages and (has_device or any(map(is_extended_resource, names)))
    return container.whole_cpus > 1 and not polls


def fewest_isolated(allocator: Allocator, free_bits: int, wanted: int, *, mask: int = 0) -> int:
    """Return the free CPUs without the isolated ones, except for as many as ``wanted`` CPUs need.

    Those come from the NUMA nodes of ``mask``, or else from beside the others.
    """
    others = allocator.usable_of(free_bits & ~allocator.isolated_bits)
    missing, rest = wanted - others.bit_count(), allocator.usable_of(free_bits) & ~others
    if not (free_bits & allocator.isolated_bits and others) or missing > rest.bit_count():
        return free_bits
    if missing <= 0:
        return others
    near = mask or allocator.mask_of_cpus(others)
    return others | allocator.cpu.choose(CpuState(rest), missing, near, reusable=0)


def offered_state(
    allocator: Allocator, state: CpuState, pod: Pod, *, wanted: int, mask: int = 0, within: int = 0
) -> CpuState:
    """Return the state with only the CPUs of ``fewest_isolated``.

    If the NUMA nodes ``within`` have enough CPUs, no others are offered.
    """
    free = allocator.cpu.available_bits(state) | state.reusable(pod.uid)
    local = free & allocator.cpu.topology.bits_in_numa(nodes_of(within))
    pool = local if within and allocator.usable_of(local).bit_count() >= wanted else free
    withheld = free & ~fewest_isolated(allocator, pool, wanted, mask=mask)
    return replace(
        state, default_bits=state.default_bits & ~withheld, reuse_bits=state.reuse_bits & ~withheld
    )
