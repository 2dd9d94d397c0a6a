"""Computes only the preferred hints of each resource, which is much faster than computing all hints.

A hint has a *mask*, which is a set of NUMA nodes with one bit for each. The Topology Manager merges one hint
of each resource (``merge.merge_permutation``). The result is preferred only if all those hints are preferred
and have the same mask. A preferred result beats all others. So if the resources have a preferred mask in
common, their other hints can be ignored. For a request that fits one NUMA node, at most one mask per NUMA
node has to be considered.

A resource's preferred masks for a request are called its *offer*. These are the preferred masks that
``device_hints``, ``cpu_hints`` and ``calculate_hints`` give for a pod that holds nothing yet. The tests
compare them with those managers.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cache
from itertools import accumulate, combinations, takewhile

from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.cpu.topology import MaskSize
from numaplace.core.managers.memory.hints import open_masks
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.model.mask import mask_of, nodes_of, width
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.request import AmountPairs
from numaplace.core.prediction.state import DeviceGroups, ManagersState
from numaplace.core.topology_manager.score import utilization_score

Offer = frozenset[int] | None
"""The preferred masks that can hold a request, or ``None`` if the resource has no preference."""

NO_MASK: frozenset[int] = frozenset()


class PreferredMasks:
    """The offers in one state of the node. They are cached, because many requests have the same amounts."""

    def __init__(self, node: KubeletModel, state: ManagersState) -> None:
        self._known = node.topology.mask
        self._state = state
        self._cpu = node.cpu if isinstance(node.cpu, StaticCpuPolicy) else None
        self._memory = node.memory if isinstance(node.memory, StaticMemoryPolicy) else None
        self._devices: dict[tuple[ResourceName, int, int], Offer] = {}
        self._cpus: dict[int, Offer] = {}
        self._bytes: dict[AmountPairs, Offer] = {}
        self._scores: dict[tuple[ResourceName, tuple[int, ...]], list[int]] = {}
        self._free_devices: dict[ResourceName, int] = {}
        self._free_cpus = 0 if self._cpu is None else self._cpu.available_bits(state.cpu)
        self._exclusive = state.cpu.exclusive_bits
        self._open: frozenset[int] = NO_MASK
        self._free_bytes: dict[ResourceName, dict[int, int]] = {}
        if self._memory is not None:
            capacity, machine = self._memory.capacity, state.memory.machine
            self._open = frozenset(open_masks(machine, capacity.masks))

    def free_devices(self, resource: ResourceName) -> int:
        if resource not in self._free_devices:
            self._free_devices[resource] = sum([group.free for group in self._state.devices[resource]])
        return self._free_devices[resource]

    def free_nodes(self, resource: ResourceName) -> int:
        mask = 0
        for group in self._state.devices.get(resource, ()):
            if group.free > 0:
                mask |= group.mask
        return mask

    def free_cpus(self, mask: int | None = None) -> int:
        if self._cpu is None:
            return 0
        local = -1 if mask is None else self._cpu.topology.bits_in_numa(nodes_of(mask))
        return (self._free_cpus & local).bit_count()

    def free_bytes(self, type_: ResourceName, mask: int) -> int:
        free = self._free_bytes.get(type_)
        if free is None:
            assert self._memory is not None  # noqa: S101 - only called with the Static policy
            nodes = sorted(self._state.memory.machine.nodes.items())
            free = self._memory.capacity.sums_of(node.table(type_).free for _, node in nodes)
            self._free_bytes[type_] = free
        return free[mask]

    def is_open(self, mask: int) -> bool:
        """Return whether the memory manager may serve a request from exactly these nodes."""
        return mask in self._open

    def devices(self, resource: ResourceName, size: int, *, withheld: int = 0) -> Offer:
        key = (resource, size, withheld)
        if key not in self._devices:
            self._devices[key] = device_offer(
                self._state.devices[resource], size, withheld=withheld, known=self._known
            )
        return self._devices[key]

    def cpus(self, count: int) -> Offer:
        """Return the CPU manager's offer (``cpu_hints`` without ``align-by-socket``)."""
        if self._cpu is None or count == 0:
            return None
        if count not in self._cpus:
            self._cpus[count] = _cpu_offer(self._cpu.topology.mask_sizes(), self._free_cpus, count)
        return self._cpus[count]

    def memory(self, requests: AmountPairs) -> Offer:
        """Return the memory manager's offer (``calculate_hints``)."""
        if self._memory is None or not requests:
            return None
        if requests not in self._bytes:
            self._bytes[requests] = self._memory_offer(requests)
        return self._bytes[requests]

    def holds_memory(self, requests: AmountPairs) -> bool:
        if self._memory is None or not requests or self.memory(requests):
            return True
        return any(self._fits(mask, requests) for mask in self._open)

    def scores(self, resource: ResourceName, masks: tuple[int, ...]) -> Sequence[int]:
        key = (resource, masks)
        if key not in self._scores:
            self._scores[key] = [utilization_score(*self.use(resource, mask)) for mask in masks]
        return self._scores[key]

    def use(self, resource: ResourceName, mask: int) -> tuple[int, int]:
        """Return the allocatable and the allocated amount of the resource on these NUMA nodes."""
        groups = self._state.devices.get(resource)
        if groups is not None:
            healthy = allocated = 0
            for group in groups:
                if group.mask & mask:
                    healthy += group.healthy
                    allocated += group.allocated
            return healthy, allocated
        if resource == CPU and self._cpu is not None:
            local = self._cpu.topology.bits_in_numa(nodes_of(mask))
            allocatable = self._cpu.allocatable_bits & local
            return allocatable.bit_count(), (self._exclusive & local).bit_count()
        nodes = self._state.memory.machine.nodes
        tables = [nodes[node].table(resource) for node in nodes_of(mask) if node in nodes]
        return sum(one.allocatable for one in tables), sum(one.reserved for one in tables)

    def _memory_offer(self, requests: AmountPairs) -> Offer:
        assert self._memory is not None  # noqa: S101 - checked by the caller
        holding = self._memory.capacity.holding(dict(requests))
        narrowest = takewhile(lambda mask: width(mask) == width(holding[0]), holding)
        fitting = [mask for mask in narrowest if mask in self._open]
        for type_, size in requests:
            fitting = [mask for mask in fitting if self.free_bytes(type_, mask) >= size]
        return frozenset(fitting)

    def _fits(self, mask: int, requests: AmountPairs) -> bool:
        return mask in self._open and all(self.free_bytes(type_, mask) >= size for type_, size in requests)


def device_offer(groups: DeviceGroups, size: int, *, withheld: int, known: int) -> Offer:
    """Return the preferred masks that ``device_hints`` gives; ``None`` if no device shows topology.

    Free devices on a NUMA node of the mask ``withheld`` show no topology. ``known`` is the mask of the
    machine's NUMA nodes.
    """
    total: list[tuple[int, int]] = []
    free: list[tuple[int, int]] = []
    bearing, one_each = 0, size > 0
    for group in groups:
        mask, count = group.mask, group.free
        without = count if mask & withheld else 0
        published = group.total - without
        if not mask or published <= 0:
            continue
        if mask & (bearing | mask - 1):
            one_each = False
        bearing |= mask
        total.append((mask, published))
        if count > without:
            free.append((mask, count))
    if not bearing:
        return None
    if one_each and not bearing & ~known and max([count for _, count in total]) >= size:
        # The usual case: each group has one NUMA node of its own, and one node can hold the request.
        return frozenset([mask for mask, count in free if count >= size])
    nodes = nodes_of(bearing & known) or nodes_of(known)
    narrowest: tuple[int, ...] = ()
    for number in range(_least_width(total, nodes, size), len(nodes) + 1):
        narrowest = _masks_of_width(nodes, number)
        if any(_touching(total, mask) >= size for mask in narrowest):
            break
    return frozenset(mask for mask in narrowest if _touching(free, mask) >= size)


def _least_width(total: Iterable[tuple[int, int]], nodes: tuple[int, ...], size: int) -> int:
    """Return a lower bound for the number of NUMA nodes that together have ``size`` devices.

    A device that belongs to several NUMA nodes is counted once for each of them. That can only lower the
    result, so it is still a lower bound.
    """
    by_node = sorted((_touching(total, 1 << node) for node in nodes), reverse=True)
    return next((width for width, sum_ in enumerate(accumulate(by_node), 1) if sum_ >= size), len(nodes))


def _touching(counts: Iterable[tuple[int, int]], mask: int) -> int:
    return sum([count for of, count in counts if of & mask])


@cache
def _masks_of_width(nodes: tuple[int, ...], number: int) -> tuple[int, ...]:
    return tuple(mask_of(chosen) for chosen in combinations(nodes, number))


def _cpu_offer(sizes: Iterable[MaskSize], available: int, wanted: int) -> Offer:
    narrowest = 0
    fitting = []
    for size in sizes:
        if narrowest and size.nodes > narrowest:
            break
        if size.cpus >= wanted:
            narrowest = size.nodes
            if (available & size.bits).bit_count() >= wanted:
                fitting.append(size.mask)
    return frozenset(fitting)
