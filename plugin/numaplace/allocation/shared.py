"""Mode ``exclusive``: containers in the shared pool follow their devices within that pool."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from numaplace.allocation.allocator import Allocator
from numaplace.allocation.follow import Host, Need, Pinned, follow
from numaplace.allocation.ledger import Ledger, shared_bits
from numaplace.managers.cpu.bits import bits_of, cpus_of
from numaplace.managers.cpu.state import ContainerKey

Follower = tuple[Sequence[int], int]
"""The masks of a container's devices, and its CPU request in thousandths."""


def shared_beside(
    allocator: Allocator, ledger: Ledger, followers: Mapping[ContainerKey, Follower]
) -> dict[ContainerKey, int]:
    """Return the shared CPUs of each container's NUMA nodes, by the rule of mode ``follow``.

    Containers are served in order. Those whose requests do not fit are omitted: they run on the whole pool.
    """
    found: dict[ContainerKey, int] = {}
    if not followers:
        return found
    pool = shared_bits(allocator, ledger)
    host = Host({node: cpus_of(bits & pool) for node, bits in allocator.cpu.topology.numa.items()})
    by_mask: dict[int, Pinned] = {}
    for key, (masks, milli_cpus) in followers.items():
        holding = ledger.holdings.get(key)
        if holding is not None and (holding.cpu_bits or holding.foreign):
            continue
        pinned = follow(host, masks, Need(milli_cpus), by_mask.values())
        if isinstance(pinned, Pinned):
            found[key] = bits_of(pinned.cpus)
            before = by_mask[pinned.mask].need.milli_cpus if pinned.mask in by_mask else 0
            by_mask[pinned.mask] = replace(pinned, need=Need(before + milli_cpus))
    return found
