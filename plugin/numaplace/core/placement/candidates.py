"""Finds the candidates of a request: the smallest sets of NUMA nodes that have enough available devices.

A set is a bit mask, and its width is its number of NUMA nodes. A large machine has too many sets to try
them all (2^34 in kubernetes/kubernetes#135541). But the search needs only the NUMA nodes that have devices.
It can also stop at the first width that fits, because a wider mask never wins against a narrower mask
(KEP-6007, "Allocation-Aware Policy Options", step 2). If a width has too many combinations of NUMA nodes, a
bounded number of masks is built greedily instead.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import combinations, groupby
from math import comb

from numaplace.core.model.mask import mask_of, nodes_of, union_of, width
from numaplace.core.model.names import DeviceId
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.index import DeviceIndex

MAX_COMBINATIONS = 256

MaskCounts = Mapping[int, int]
"""The number of devices by their NUMA mask. Devices without a NUMA node are left out."""


@dataclass(frozen=True, slots=True)
class Fitting:
    """The candidate ``masks`` of a request, and the ``counts`` of its available and must-include devices."""

    masks: tuple[int, ...]
    counts: MaskCounts

    @property
    def available_mask(self) -> int:
        """The NUMA nodes of all these devices."""
        return union_of(self.counts)


def fitting_masks(
    available: Collection[DeviceId],
    must_include: Collection[DeviceId],
    size: int,
    *,
    index: DeviceIndex,
    topology: NumaTopology,
) -> Fitting:
    """Return the candidates of a request. They do not depend on the node's allocation state."""
    included = list(dict.fromkeys(must_include))[: max(size, 0)]
    devices = frozenset(available)
    if must_include:
        devices = devices.difference(must_include).union(included)
    counts = {mask: count for mask, count in Counter(map(index.mask.get, devices)).items() if mask}
    required = [index.mask.get(device_id, 0) for device_id in included]
    return Fitting(candidate_masks(counts, size, required=required, topology=topology), counts)


def fitting_within(
    fitting: Fitting, sets: Iterable[int], size: int, *, required: Collection[int]
) -> list[int]:
    """Return the narrowest masks that hold the request, and lie within one of the ``sets``.

    They may be wider than the masks of ``fitting``. ``required`` is as in ``candidate_masks``. The sets come
    from ``core.pinning.fewest``, so they have at most 1,023 subsets together.
    """
    subsets = set()
    for whole in {one & fitting.available_mask for one in sets}:
        part = whole
        while part:
            subsets.add(part)
            part = (part - 1) & whole
    for _, masks in groupby(sorted(subsets, key=width), key=width):
        with_required = (mask for mask in masks if all(mask & one for one in required if one))
        if found := sorted(mask for mask in with_required if count_in(fitting.counts, mask) >= size):
            return found
    return []


def count_in(counts: MaskCounts, mask: int) -> int:
    """Return how many devices have any of their NUMA nodes in the mask, as the kubelet counts them."""
    return sum([count for device_mask, count in counts.items() if device_mask & mask])


def candidate_masks(
    counts: MaskCounts, size: int, *, required: Iterable[int] = (), topology: NumaTopology
) -> tuple[int, ...]:
    """Return the narrowest masks that hold ``size`` of the counted devices, in ascending order.

    ``required`` are the masks of the must-include devices. A candidate shares a NUMA node with each of them.
    The result has at most a few hundred masks. It is empty if too few devices have a NUMA node.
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
    """Return false if even the ``extra`` NUMA nodes with the most devices cannot hold the request.

    The caller can then skip that width.
    """
    most = sorted((count_in(counts, 1 << node) for node in other_nodes), reverse=True)[:extra]
    return count_in(counts, required_nodes) + sum(most) >= size


def _growth_orders(
    counts: MaskCounts, other_nodes: list[int], required_nodes: int, *, topology: NumaTopology
) -> list[list[int]]:
    """Return orders in which to add ``other_nodes`` to ``required_nodes``. Each node starts two orders.

    One order continues with the NUMA nodes that have the most devices. The other continues with the NUMA node
    that is nearest to those already taken. A mask of any width is built from the first nodes of an order. So
    the orders are computed only once, which takes n^3 steps for n NUMA nodes.
    """
    device_counts = {node: count_in(counts, 1 << node) for node in other_nodes}
    by_count = sorted(other_nodes, key=lambda node: (-device_counts[node], node))
    orders = []
    for start in other_nodes:
        orders.append([start, *(node for node in by_count if node != start)])
        order = [start]
        start_nodes = (*nodes_of(required_nodes), start)
        remoteness = {
            node: sum(topology.gap(other, node) for other in start_nodes)
            for node in other_nodes
            if node != start
        }
        while remoteness:
            nearest = min(remoteness, key=lambda node: (remoteness[node], -device_counts[node], node))
            del remoteness[nearest]
            order.append(nearest)
            for node in remoteness:
                remoteness[node] += topology.gap(nearest, node)
        orders.append(order)
    return orders
