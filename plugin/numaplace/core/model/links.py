"""Groups of GPUs with fast links between them, beyond being on the same NUMA node.

A *group* is a set of GPUs that share an NVLink bridge, an XGMI hive, a PCIe switch, a root port or a host
bridge. Groups nest, so they form *tiers*, from the narrowest to the widest. Every GPU appears exactly once in
each tier; a GPU that shares no group there forms a group of its own. For example, these eight GPUs are
bridged in pairs, and four of them share a switch:

    tier 0    a b | c d | e f | g h
    tier 1    a b   c d | e f | g h
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from math import comb

from numaplace.core.model.names import NO_IDS, DeviceId, Ids

Tier = tuple[Ids, ...]


@dataclass(frozen=True, slots=True)
class Links:
    """The linked groups of one resource. If ``tiers`` is empty, only the GPUs' NUMA nodes are known.

    ``cross_numa_nodes`` says that one of the narrowest groups has GPUs of several NUMA nodes.
    """

    tiers: tuple[Tier, ...] = ()
    cross_numa_nodes: bool = False

    def limit(self, free: Ids) -> int:
        """Return the most GPUs that a pod can get from ``free`` with links as good as on an idle machine.

        Take tier 0 of the module's example. If ``a c e`` are free, the limit is 1, because no two of them are
        a pair. If ``a b c e`` are free, the limit is 3, because a request for four GPUs would not get two
        pairs.
        """
        return min((_limit(tier, free) for tier in self.tiers), default=len(free))

    def best_fit(self, pool: Ids, count: int, *, free: Ids) -> Ids:
        """Choose ``count`` GPUs of ``pool`` from few groups, and prefer groups with fewer ``free`` GPUs."""
        parts = [group for group in self.tiers[0] if group & pool]
        chosen = NO_IDS
        while parts and (need := count - len(chosen)):
            best = min(parts, key=lambda group: (-min(len(group & pool), need), len(group & free)))
            parts.remove(best)
            chosen = chosen.union(sorted(best & pool)[:need])
        return chosen

    def pairs(self, gpus: Ids) -> tuple[int, ...]:
        """Count, tier by tier, the links among these GPUs."""
        return tuple(linked_pairs(gpus, tier) for tier in self.tiers)


NO_LINKS = Links()


def linked_pairs(gpus: Collection[DeviceId], groups: Iterable[Ids]) -> int:
    """Count the pairs of these GPUs that share a group."""
    return sum(comb(len(group.intersection(gpus)), 2) for group in groups)


def links_of(groups: Iterable[Ids], *, numa_nodes: Collection[Ids]) -> Links:
    """Arrange the groups into tiers. ``numa_nodes`` has the GPUs of each NUMA node.

    A tier whose groups are just the NUMA nodes adds nothing, and is left out.
    """
    gpus = NO_IDS.union(*numa_nodes)
    present = {known for group in groups if len(known := group & gpus) > 1}
    tiers = [
        (*tier, *(frozenset({gpu}) for gpu in sorted(gpus.difference(*tier))))
        for tier in _tiers(sorted(present, key=lambda group: (len(group), sorted(group))))
        if not all(group in numa_nodes for group in tier)
    ]
    if not tiers:
        return NO_LINKS
    is_within = (any(group <= numa_gpus for numa_gpus in numa_nodes) for group in tiers[0])
    return Links(tuple(tiers), cross_numa_nodes=not all(is_within))


def _tiers(smallest_first: Sequence[Ids]) -> Iterator[list[Ids]]:
    """Yield the tiers, from the narrowest to the widest.

    A tier consists of the narrowest groups that do not overlap. The next tier is found in the same way, after
    dropping each group of this tier that lies within a wider group.
    """
    tier: list[Ids] = []
    for group in smallest_first:
        if all(map(group.isdisjoint, tier)):
            tier.append(group)
    yield tier
    if inner := {group for group in tier if any(group < wider for wider in smallest_first)}:
        yield from _tiers([group for group in smallest_first if group not in inner])


def _limit(tier: Tier, free: Ids) -> int:
    """Return ``Links.limit`` for one tier.

    The groups are sorted by their number of free GPUs, in descending order. They are compared one by one with
    the sorted groups of an idle machine. The result is the sum of the free GPUs, up to and including the
    first group that has fewer free GPUs than its idle counterpart. For example, the free counts 2, 1, 1 and
    the sizes 2, 2, 2 give 2 + 1 = 3.
    """
    now = sorted((len(group & free) for group in tier), reverse=True)
    idle = sorted(map(len, tier), reverse=True)
    found = 0
    for amount, size in zip(now, idle, strict=True):
        found += amount
        if amount < size:
            break
    return found
