"""Finds the sets of GPUs that have the most direct links, such as NVLink bridges or AMD's XGMI.

Some vendor plugins choose GPUs by their links. Such a plugin overrules numaplace's placement if another set
of GPUs has more links. The plugin then takes any of the best-linked sets, without regard to NICs, CPUs or
sockets. numaplace therefore chooses again, among the best-linked sets only, so that the plugin accepts its
choice.

For example, the GPU pairs ``a b``, ``c d`` and ``e f`` are linked. A pod requests two GPUs, and gets the NICs
beside ``d`` and ``e``. There is no link between ``d`` and ``e``, so AMD's plugin would take ``a b`` instead,
far from both NICs. numaplace therefore proposes ``c d``, so that at least ``d`` is beside a NIC.
"""

from collections.abc import Collection, Sequence
from itertools import combinations
from math import comb

from numaplace.core.model.links import linked_pairs
from numaplace.core.model.mask import width
from numaplace.core.model.names import DeviceId, Ids
from numaplace.core.placement.candidates import MAX_COMBINATIONS
from numaplace.core.placement.index import DeviceIndex

SetsByMask = dict[int, list[Ids]]
"""Sets of GPUs, by the bit mask of their NUMA nodes."""


def better_linked_sets(
    chosen: Collection[DeviceId],
    groups: Sequence[Ids],
    *,
    available: Ids,
    must_include: Collection[DeviceId],
    index: DeviceIndex,
) -> SetsByMask:
    """Return the sets of GPUs with the most links. Among those, keep the sets on the fewest NUMA nodes.

    ``groups`` are the groups of linked GPUs. Each set is as large as ``chosen``, and contains
    ``must_include``. The result is empty if ``chosen`` already has the most links. It is also empty if there
    are too many sets to compare, which happens only with more than ten available GPUs.
    """
    count = len(chosen) - len(must_include)
    if len(chosen) < 2 or comb(len(available), count) > MAX_COMBINATIONS:
        return {}
    sets = (frozenset((*must_include, *others)) for others in combinations(index.ordered(available), count))
    links = {gpus: linked_pairs(gpus, groups) for gpus in sets}
    most = max(links.values())
    if most == linked_pairs(chosen, groups):
        return {}
    by_mask: SetsByMask = {}
    for gpus, pairs in links.items():
        if pairs == most:
            by_mask.setdefault(index.mask_of(gpus), []).append(gpus)
    narrowest = min(map(width, by_mask))
    return {mask: by_mask[mask] for mask in sorted(by_mask) if width(mask) == narrowest}
