"""Chooses the NUMA nodes of a request that has no aligned place.

A request is *aligned* if all its resources prefer the same NUMA nodes. Otherwise the Topology Manager
intersects unequal masks, and its result may have no room at all. For example, 48 CPUs need two NUMA nodes of
32, and 64 GiB need one. The CPUs' hint 0-2 and the memory's hint 0-1 then merge to 0-1, which may be full.

So the planner considers only the sets of NUMA nodes that hold all CPUs, devices, hugepages and bound memory
of the request. The leading devices come first, and get one of the ``planned_masks``. Around each of those,
all else comes from the nearest NUMA nodes that have room, and from as few of them as possible. A request
without devices takes the fewest NUMA nodes.

Each of these criteria then breaks the ties of those above it:

1. No far planned mask, and then the most CPUs on that mask and on its sockets.
2. The fewest NUMA nodes, and then the fewest sockets.
3. Unbound memory, which Linux takes from other NUMA nodes if necessary: the fewest NUMA nodes and sockets
   together with those others, and then the most local bytes.
4. The least distance, and then the fewest NUMA nodes whose CPUs later pods with devices will need.
5. The strategy's score, and then the lowest ids.

A machine has at most 1,023 sets (``allocator.MAX_PINNED_NUMA_NODES``), and 252 planned masks of one size.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cache, partial

from numaplace.core.model.mask import mask_of, narrowest, union_of, width
from numaplace.core.model.names import MEMORY, ResourceName
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.offers import Offer, Unbound, hold
from numaplace.core.pinning.planned_masks import cpus_nearby, near_masks, sets_around, with_cpus
from numaplace.core.placement.leading import LocalCpus
from numaplace.core.topology_manager.compare import Criteria, Rule, best_of, compare
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.numa import average_distance
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.score import aggregate
from numaplace.core.topology_manager.select import Selection


@dataclass(frozen=True, slots=True)
class Fewest(Selection):
    """The choice among the narrowest sets that hold a request.

    ``planned_masks`` are those that are not far; it is empty unless some are. ``lost_by`` has the rule by
    which each other candidate has lost, and ``offers`` the hints that were compared.
    """

    planned_masks: tuple[int, ...] = ()
    lost_by: Mapping[int, Rule] = frozendict()
    offers: Mapping[ResourceName, Offer] = frozendict()


def fewest(
    allocator: Allocator,
    offers: Mapping[ResourceName, Offer],
    *,
    leading: Collection[ResourceName],
    cpus: LocalCpus,
    unbound: Unbound | None,
    options: PolicyOptions,
    home: int = 0,
    contested: int = 0,
) -> Fewest | None:
    """Choose among the sets that include ``home``. Return ``None`` if no set holds the ``offers``.

    ``leading`` names the resources of the leading devices. ``contested`` is described at
    ``near.divide_cpus``.
    """
    leaders = [offers[name] for name in leading]
    narrowest_masks = narrowest(0, union_of(one.nodes for one in leaders), partial(hold, leaders))
    if narrowest_masks:
        planned_masks = with_cpus(allocator.topology, narrowest_masks, leaders=leaders, cpus=cpus)
        around = {
            planned: sets_around(allocator.topology, planned | home, offers, cpus)
            for planned in planned_masks
        }
    else:
        nodes = union_of(offer.nodes for offer in offers.values())
        around = {0: narrowest(home, nodes, partial(hold, offers.values()))}
    masks = sorted({*sets for sets in around.values()})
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
    near: list[int] = []
    if narrowest_masks:
        near = near_masks(allocator.topology, around, offers)
        nearby = cpus_nearby(allocator.topology, {planned: around[planned] for planned in near}, cpus)
        keep_least(lambda mask: (mask not in nearby, -nearby.get(mask, 0)), Rule.CLOSEST)
        keep_least(lambda mask: (width(mask),), Rule.NARROWEST)
    keep_least(extent, Rule.CLOSEST)
    if unbound is not None:

        def with_memory(mask: int) -> tuple[int, ...]:
            wider = narrowest(mask, unbound.offer.nodes, unbound.offer.hint)
            return *min(map(extent, wider), default=()), unbound.remote_bytes(mask)

        keep_least(with_memory, Rule.BEST_FIT)
    keep_least(lambda mask: (average_distance(allocator.topology, mask),), Rule.CLOSEST)
    left = [hints[mask] for mask in keep_least(lambda mask: (width(mask & contested),), Rule.BEST_FIT)]
    criteria = Criteria(width(left[0].mask or 0), options.strategy)
    chosen = best_of(left, criteria)
    others = [hint for hint in left if hint is not chosen]
    last_rule = next(reversed(lost_by.values()), Rule.ONLY_CANDIDATE)
    return Fewest(
        chosen=chosen,
        structural=best_of(left, criteria.structural()),
        rule=compare(best_of(others, criteria), chosen, criteria).rule if others else last_rule,
        candidates=tuple(hints.values()),
        planned_masks=tuple(near) if near != narrowest_masks else (),
        lost_by=lost_by | {hint.mask or 0: compare(chosen, hint, criteria).rule for hint in others},
        offers=scored,
    )


def widened(allocator: Allocator, mask: int, holds: Callable[[int], object], *, within: int = 0) -> int:
    """Add as few NUMA nodes to ``mask`` as its memory needs, and then as few sockets; 0 if none suffice.

    The NUMA nodes ``within`` are used first, because the container or its pod is on them anyway.
    """
    nodes = mask_of(allocator.memory.initial_state().machine.nodes)

    def best(first: int, pool: int) -> int:
        masks = narrowest(first, pool, holds)
        distance = partial(average_distance, allocator.topology)
        return min(masks, key=lambda one: (_extent(allocator, one), distance(one), one), default=0)

    whole = best(mask | within & nodes, nodes)
    return best(mask, whole) if whole and within else whole


def _extent(allocator: Allocator, mask: int) -> tuple[int, int]:
    return width(mask), allocator.topology.count_sockets(mask)


def _score(offers: Mapping[ResourceName, Offer], mask: int, options: PolicyOptions) -> int:
    hints = ((name, offer.hint(mask)) for name, offer in offers.items())
    return aggregate(((name, hint) for name, hint in hints if hint), options.weights)
