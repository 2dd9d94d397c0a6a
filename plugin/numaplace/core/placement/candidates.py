"""Which NUMA masks can hold a request, narrow ones first, without walking the subsets of a large machine.

Only nodes with devices matter, and only the first width that fits: a wider mask never wins against a
narrower one (KEP-6007, "Allocation-Aware Policy Options", step 2). Where even that width has too many
combinations, a bounded number of masks is grown greedily instead (k/k #135541: 2^34 masks on a real machine).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import combinations
from math import comb

from numaplace.core.model.mask import mask_of, nodes_of, union_of, width
from numaplace.core.model.names import DeviceId
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.index import DeviceIndex

MAX_COMBINATIONS = 256

MaskCounts = Mapping[int, int]
"""How many devices have exactly this NUMA mask; masks are not 0."""


@dataclass(frozen=True, slots=True)
class Fitting:
    """The ``masks`` that can hold a request, and the ``counts`` of the offered devices."""

    masks: tuple[int, ...]
    counts: MaskCounts

    @property
    def available_mask(self) -> int:
        """The mask of all NUMA nodes with offered devices."""
        return union_of(self.counts)


def fitting_masks(
    available: Collection[DeviceId],
    must_include: Collection[DeviceId],
    size: int,
    *,
    index: DeviceIndex,
    topology: NumaTopology,
) -> Fitting:
    """Return the candidates of a request as the kubelet sent it: they do not depend on the node's state."""
    included = list(dict.fromkeys(must_include))[: max(size, 0)]
    pool = frozenset(available)
    if must_include:
        pool = pool.difference(must_include).union(included)
    counts = {mask: count for mask, count in Counter(map(index.mask.get, pool)).items() if mask}
    required = [index.mask.get(device_id, 0) for device_id in included]
    return Fitting(candidate_masks(counts, size, required=required, topology=topology), counts)


def count_in(counts: MaskCounts, mask: int) -> int:
    """Return how many devices have any of their nodes in the mask (the kubelet's rule for a device)."""
    return sum([count for device_mask, count in counts.items() if device_mask & mask])


def candidate_masks(
    counts: MaskCounts, size: int, *, required: Iterable[int] = (), topology: NumaTopology
) -> tuple[int, ...]:
    """Return the masks of the narrowest width that hold ``size`` of the counted devices.

    ``required`` are the masks of devices that must be included: each must meet the candidate. Empty if the
    devices with topology are too few. At most a few hundred masks, ascending.
    """
    nodes = nodes_of(union_of(counts))
    if size <= 0 or sum(counts.values()) < size:
        return ()
    required_masks = tuple(mask for mask in required if mask)
    required_nodes = union_of(mask for mask in required_masks if width(mask) == 1)
    other_nodes = [node for node in nodes if not required_nodes & (1 << node)]
    orders: list[list[int]] = []
    for node_count in range(max(1, width(required_nodes)), len(nodes) + 1):
        extra = node_count - width(required_nodes)
        if extra > len(other_nodes) or (
            extra > 1 and not _may_fit(counts, other_nodes, required_nodes, extra=extra, size=size)
        ):
            continue
        if comb(len(other_nodes), extra) <= MAX_COMBINATIONS:
            grown = [required_nodes | mask_of(chosen) for chosen in combinations(other_nodes, extra)]
        else:
            orders = orders or _growth_orders(counts, other_nodes, required_nodes, topology=topology)
            grown = [required_nodes | mask_of(order[:extra]) for order in orders]
        fitting = sorted(
            {
                m
                for m in grown
                if count_in(counts, m) >= size and all(m & required_mask for required_mask in required_masks)
            }
        )
        if fitting:
            return tuple(fitting)
    return (union_of(counts) | required_nodes,)


def _may_fit(
    counts: MaskCounts, other_nodes: list[int], required_nodes: int, *, extra: int, size: int
) -> bool:
    """Return false if ``extra`` more nodes cannot be enough: skips widths without walking them."""
    most = sorted((count_in(counts, 1 << node) for node in other_nodes), reverse=True)[:extra]
    return count_in(counts, required_nodes) + sum(most) >= size


def _growth_orders(
    counts: MaskCounts, other_nodes: list[int], required_nodes: int, *, topology: NumaTopology
) -> list[list[int]]:
    """Return two orders from each node, in which to add the others to ``required_nodes`` one by one.

    By device count alone, and by distance to what is in the mask already. Masks of all widths are their
    beginnings, so a machine of n nodes costs n times n squared steps in all.
    """
    device_counts = {node: count_in(counts, 1 << node) for node in other_nodes}
    by_count = sorted(other_nodes, key=lambda node: (-device_counts[node], node))
    orders = []
    for start in other_nodes:
        orders.append([start, *(node for node in by_count if node != start)])
        order = [start]
        start_nodes = (*nodes_of(required_nodes), start)
        remoteness = {
            node: sum(topology.distance(other, node) for other in start_nodes)
            for node in other_nodes
            if node != start
        }
        while remoteness:
            nearest = min(remoteness, key=lambda node: (remoteness[node], -device_counts[node], node))
            del remoteness[nearest]
            order.append(nearest)
            for node in remoteness:
                remoteness[node] += topology.distance(nearest, node)
        orders.append(order)
    return orders
