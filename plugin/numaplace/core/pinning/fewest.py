"""Chooses the NUMA nodes of a request that has no aligned place.

A request is *aligned* if all its resources prefer the same NUMA nodes. Otherwise the Topology Manager
intersects unequal masks, and its result may have no room at all. For example, 48 CPUs need two NUMA nodes of
32, and 64 GiB need one. The CPUs' hint 0-2 and the memory's hint 0-1 then merge to 0-1, which may be full.

So the planner considers only the sets of NUMA nodes that hold all CPUs, devices, hugepages and bound memory
of the request. Each of these criteria breaks the ties of those above it:

1. The fewest NUMA nodes, and then the fewest sockets.
2. Unbound memory, which Linux takes from other NUMA nodes if necessary: the fewest NUMA nodes and sockets
   together with those others, and then the most local bytes.
3. The least distance, and then the fewest NUMA nodes whose CPUs later pods with devices will need.
4. The strategy's score, and then the lowest ids.

A machine has at most 1,023 sets (``allocator.MAX_PINNED_NUMA_NODES``). Each resource is checked once for each
set.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import combinations

from numaplace.core.model.mask import mask_of, nodes_of, union_of, width
from numaplace.core.model.names import MEMORY, ResourceName
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.topology_manager.compare import Criteria, Rule, best_of, compare
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.numa import average_distance
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.score import aggregate
from numaplace.core.topology_manager.select import Selection


class Offer:
    """One resource's hints, for any set of NUMA nodes.

    The hints of a resource name only NUMA nodes that have it. With GPUs on NUMA node 1 alone, the hint for
    NUMA node 1 also stands for the set 0-1.
    """

    def __init__(self, hints: Sequence[Hint]) -> None:
        self._by_mask = {hint.mask: hint for hint in hints if hint.mask}
        self.nodes = union_of(self._by_mask)

    def hint(self, mask: int) -> Hint | None:
        """Return ``None`` if these NUMA nodes cannot hold the request."""
        return self._by_mask.get(mask & self.nodes)


@dataclass(frozen=True, slots=True)
class Unbound:
    """A request for ordinary memory that may come from any NUMA node, and the free bytes of each."""

    offer: Offer
    size_bytes: int
    free_bytes: Mapping[int, int]

    def remote_bytes(self, mask: int) -> int:
        local = sum(self.free_bytes.get(node, 0) for node in nodes_of(mask))
        return 0 if self.offer.hint(mask) else max(self.size_bytes - local, 0)


@dataclass(frozen=True, slots=True)
class Fewest(Selection):
    """The choice among the narrowest sets that hold a request.

    ``equals`` are the sets that are best by the criteria 1 and 2. ``lost_by`` has the rule by which each
    other candidate has lost, and ``offers`` the hints that were compared.
    """

    equals: tuple[int, ...] = ()
    lost_by: Mapping[int, Rule] = field(default_factory=dict)
    offers: Mapping[ResourceName, Offer] = field(default_factory=dict)


def fewest(
    allocator: Allocator,
    offers: Mapping[ResourceName, Offer],
    *,
    unbound: Unbound | None,
    options: PolicyOptions,
    home: int = 0,
    contested: int = 0,
) -> Fewest | None:
    """Choose among the sets that include ``home``. Return ``None`` if no set holds the ``offers``.

    ``contested`` is described at ``near.divide_cpus``.
    """
    nodes = union_of(offer.nodes for offer in offers.values())
    masks = _narrowest(home, nodes, lambda mask: all(offer.hint(mask) for offer in offers.values()))
    if not masks:
        return None
    scored = {**offers, MEMORY: unbound.offer} if unbound else offers
    hints = {mask: Hint(mask, preferred=False, score=_score(scored, mask, options)) for mask in masks}
    lost_by: dict[int, Rule] = {}

    def keep_least(measure: Callable[[int], tuple[float, ...]], rule: Rule) -> list[int]:
        values = {mask: measure(mask) for mask in hints if mask not in lost_by}
        least = min(values.values())
        lost_by.update({mask: rule for mask, value in values.items() if value != least})
        return [mask for mask in values if mask not in lost_by]

    extent = cache(partial(_extent, allocator))
    equals = keep_least(extent, Rule.CLOSEST)
    if unbound is not None:

        def with_memory(mask: int) -> tuple[int, ...]:
            wider = _narrowest(mask, unbound.offer.nodes, unbound.offer.hint)
            return *min(map(extent, wider), default=()), unbound.remote_bytes(mask)

        equals = keep_least(with_memory, Rule.BEST_FIT)
    keep_least(lambda mask: (average_distance(allocator.topology, mask),), Rule.CLOSEST)
    left = [hints[mask] for mask in keep_least(lambda mask: (width(mask & contested),), Rule.BEST_FIT)]
    criteria = Criteria(width(masks[0]), options.strategy)
    chosen = best_of(left, criteria)
    others = [hint for hint in left if hint is not chosen]
    last_rule = next(reversed(lost_by.values()), Rule.ONLY_CANDIDATE)
    return Fewest(
        chosen=chosen,
        structural=best_of(left, criteria.structural()),
        rule=compare(best_of(others, criteria), chosen, criteria).rule if others else last_rule,
        candidates=tuple(hints.values()),
        equals=tuple(equals),
        lost_by=lost_by | {hint.mask or 0: compare(chosen, hint, criteria).rule for hint in others},
        offers=scored,
    )


def widened(allocator: Allocator, mask: int, holds: Callable[[int], object], *, within: int = 0) -> int:
    """Add as few NUMA nodes to ``mask`` as its memory needs, and then as few sockets; 0 if none suffice.

    The NUMA nodes ``within`` are used first, because the container or its pod is on them anyway.
    """
    nodes = mask_of(allocator.memory.initial_state().machine.nodes)

    def best(first: int, pool: int) -> int:
        masks = _narrowest(first, pool, holds)
        distance = partial(average_distance, allocator.topology)
        return min(masks, key=lambda one: (_extent(allocator, one), distance(one), one), default=0)

    whole = best(mask | within & nodes, nodes)
    return best(mask, whole) if whole and within else whole


def _narrowest(mask: int, nodes: int, holds: Callable[[int], object]) -> list[int]:
    """Return the narrowest sets of ``mask`` and some of ``nodes`` that hold a request, in ascending order."""
    for sets in _by_width(mask, nodes):
        if found := sorted(one for one in sets if one and holds(one)):
            return found
    return []


def _by_width(mask: int, nodes: int) -> Iterator[Iterator[int]]:
    bits = [1 << node for node in nodes_of(nodes & ~mask)]
    for count in range(len(bits) + 1):
        yield (mask | sum(added) for added in combinations(bits, count))


def _extent(allocator: Allocator, mask: int) -> tuple[int, int]:
    """Count the NUMA nodes and their sockets. A NUMA node without CPUs is on no socket."""
    sockets_in = allocator.cpu.topology.sockets_in_numa
    return width(mask), len({socket for node in nodes_of(mask) for socket, _ in sockets_in.get(node, ())})


def _score(offers: Mapping[ResourceName, Offer], mask: int, options: PolicyOptions) -> int:
    hints = ((name, offer.hint(mask)) for name, offer in offers.items())
    return aggregate(((name, hint) for name, hint in hints if hint), options.weights)
