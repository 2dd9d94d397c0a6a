"""Counts allocatable and allocated amounts by set of NUMA nodes, each given as a bit mask.

The units of a resource, such as devices or CPUs, are grouped by their masks. A unit counts once for a mask
if any of its NUMA nodes is in the mask, as in the kubelet's device manager (``generateDeviceTopologyHints``).
So the cost of a query depends on the number of groups, not on the number of units.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from numaplace.core.model.mask import nodes_of, union_of, width
from numaplace.core.topology_manager.score import utilization_score

Group = tuple[int, int, int]
"""(mask of NUMA nodes, allocatable, allocated)."""


@dataclass(frozen=True, slots=True)
class Usage:
    """CPUs, bytes or devices of one resource in one set of NUMA nodes.

    ``allocated`` may exceed ``allocatable`` when devices turned unhealthy or reservations grew.
    """

    allocatable: int
    allocated: int

    @property
    def free(self) -> int:
        return max(0, self.allocatable - self.allocated)

    @property
    def score(self) -> int:
        """The utilization score of KEP-6007 (Topology Hint Score Plumbing); 0 without capacity."""
        return utilization_score(self.allocatable, self.allocated)


NO_USAGE = Usage(0, 0)


@dataclass(frozen=True, slots=True)
class DeviceState:
    """One device: the mask of its NUMA nodes (0 without topology), its health, and whether it is in use."""

    mask: int
    healthy: bool
    allocated: bool


@dataclass(frozen=True, slots=True)
class Tally:
    """The allocatable and allocated amounts of one resource, grouped by NUMA mask.

    The sum for a mask is cached, because a placement decision reads the same masks many times.
    """

    groups: tuple[Group, ...] = ()
    _amounts: dict[int, tuple[int, int]] = field(default_factory=dict, compare=False, repr=False)

    def usage(self, mask: int) -> Usage:
        return Usage(*(self._amounts.get(mask) or self._add_up(mask)))

    def score(self, mask: int) -> int:
        allocatable, allocated = self._amounts.get(mask) or self._add_up(mask)
        return utilization_score(allocatable, allocated)

    def _add_up(self, mask: int) -> tuple[int, int]:
        allocatable = allocated = 0
        for group, capacity, used in self.groups:
            if group & mask:
                allocatable += capacity
                allocated += used
        self._amounts[mask] = (allocatable, allocated)
        return allocatable, allocated


def tally_of(capacity: Mapping[int, int], used: Mapping[int, int]) -> Tally:
    """Return the tally of ``capacity`` and ``used``, which both map a NUMA mask to an amount.

    Units without a NUMA node have the mask 0, and are left out.
    """
    masks = sorted({*capacity, *used})
    amounts = {mask: (capacity.get(mask, 0), used.get(mask, 0)) for mask in masks if mask}
    groups = tuple([(mask, has, in_use) for mask, (has, in_use) in amounts.items()])
    # Groups rarely share a NUMA node. If no two groups do, the sum for a group's mask is just that group's
    # amounts, so the cache can be filled now.
    return Tally(groups, amounts if sum(masks) == union_of(masks) else {})


def node_memory(blocks: Iterable[tuple[int, int]], capacity: Mapping[int, int]) -> dict[int, int]:
    """Return the allocated bytes of each NUMA node, keyed by the mask of that NUMA node.

    Each of the ``blocks`` is a pair of a NUMA mask and a size in bytes. PodResources does not say how a block
    that spans several NUMA nodes is divided among them. So the blocks on a single NUMA node are counted
    first. Each other block then fills its NUMA nodes in ascending order, as the static memory manager does
    (``updateMachineState``). Bytes that exceed the capacity count on the block's last NUMA node, so that none
    are lost. PodResources reports the blocks in no particular order, so they are sorted by number of NUMA
    nodes, mask and size.
    """
    used: dict[int, int] = {}
    spread = []
    for mask, size_bytes in blocks:
        if mask & (mask - 1) == 0:
            used[mask] = used.get(mask, 0) + size_bytes
        else:
            spread.append((width(mask), mask, size_bytes))
    for _, mask, size_bytes in sorted(spread):
        left = size_bytes
        nodes = [1 << node for node in nodes_of(mask)]
        for node in nodes:
            part = min(left, max(0, capacity.get(node, 0) - used.get(node, 0)))
            used[node] = used.get(node, 0) + part
            left -= part
        used[nodes[-1]] += left
    return used
