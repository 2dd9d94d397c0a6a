"""``nri.mode: exclusive``: limits a container in the shared pool to the pool's CPUs near its devices."""

from collections.abc import Mapping, Sequence
from functools import cache

from numaplace.core.managers.cpu.state import ContainerKey
from numaplace.core.model.mask import nodes_of
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.follow import largest_load, nodes_beside
from numaplace.core.pinning.ledger import Ledger, shared_bits

Follower = tuple[Sequence[int], int]
"""The NUMA masks of a container's devices, and its CPU request in millicores."""


def shared_beside(
    allocator: Allocator, ledger: Ledger, followers: Mapping[ContainerKey, Follower]
) -> dict[ContainerKey, int]:
    """Return, for each container, the CPUs of the shared pool that are on its devices' NUMA nodes.

    As in the module ``follow``, the CPU requests on a NUMA node may not exceed its shared CPUs. Containers
    are considered in the given order. A container whose request no longer fits is omitted from the result,
    and runs on the whole pool.
    """
    found: dict[ContainerKey, int] = {}
    if not followers:
        return found
    pool = shared_bits(allocator, ledger)
    cpus_in = cache(lambda mask: pool & allocator.cpu.topology.bits_in_numa(nodes_of(mask)))
    requested: dict[int, int] = {}
    for key, (masks, milli_cpus) in followers.items():
        holding, mask = ledger.holdings.get(key), nodes_beside(masks)
        if (holding is not None and (holding.cpu_bits or holding.foreign)) or cpus_in(mask) in (0, pool):
            continue
        loads = (
            (other_mask, milli, 1000 * cpus_in(other_mask).bit_count())
            for other_mask, milli in requested.items()
            if other_mask & mask
        )
        if largest_load(mask, loads) + milli_cpus / (1000 * cpus_in(mask).bit_count()) <= 1:
            found[key] = cpus_in(mask)
            requested[mask] = requested.get(mask, 0) + milli_cpus
    return found
