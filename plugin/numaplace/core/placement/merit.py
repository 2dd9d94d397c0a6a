"""Measures how well a container is placed with some devices, apart from the strategy.

Other devices may replace doubtful ones (``core.state.doubts``) only if they are as good in every measure.
To replace shunned ones, they need only be as good in the essentials.
"""

from collections.abc import Sequence
from operator import ge

from numaplace.core.model.links import linked_pairs
from numaplace.core.model.located import Located
from numaplace.core.model.mask import is_subset, width
from numaplace.core.model.names import DeviceId
from numaplace.core.placement.call import DeviceRequest, PlacementContext
from numaplace.core.placement.index import DeviceIndex
from numaplace.core.placement.leading import leader_search, local_cpus
from numaplace.core.placement.matching import Matcher, Network
from numaplace.core.placement.numa_nodes import is_bond, needs_met
from numaplace.core.placement.partners import Follows, Leads, port_uses_of
from numaplace.core.topology_manager.numa import average_distance

Merit = Sequence[float | tuple[float, ...]]
"""Several measures; more is better in each."""


def is_as_good(merit: Merit, other: Merit) -> bool:
    return all(map(ge, merit, other, strict=True))


def merit_of_set(ids: Sequence[DeviceId], index: DeviceIndex, located: Located) -> Merit:
    """Measure what the devices are to each other: few NUMA nodes, direct links, and distinct cards."""
    return -width(index.mask_of(ids)), linked_pairs(ids, located.direct_links), _count_cards(ids, located)


def essentials_of(ids: Sequence[DeviceId], request: DeviceRequest, context: PlacementContext) -> Merit:
    """Measure what is more than speed: the alignment of a strict policy, distinct cards, and a bond."""
    return (
        is_subset(context.index.mask_of(ids), request.strict_mask),
        _count_cards(ids, context.located),
        _count_bonded_ports(ids, request, context),
    )


def _count_cards(ids: Sequence[DeviceId], located: Located) -> int:
    return len({located.sharing.card.get(one, one) for one in ids})


def _count_bonded_ports(ids: Sequence[DeviceId], request: DeviceRequest, context: PlacementContext) -> int:
    return len({context.index.group.get(one) for one in ids}) if is_bond(request, context) else 0


def merit_of(ids: Sequence[DeviceId], request: DeviceRequest, context: PlacementContext) -> Merit:
    """Also measure what the devices are to the container. ``ids`` include the must-include devices."""
    index, topology, role = context.index, context.topology, context.role
    mask, must_include = index.mask_of(ids), frozenset(request.must_include)
    pools = context.located.by_port(frozenset(ids) - must_include)
    is_aligned = is_subset(mask, request.strict_mask)
    if isinstance(role, Follows):
        port_uses = port_uses_of(context.located, role.allocated | must_include, pools)
        network = Network(port_uses, len(ids) - len(must_include))
        matcher = Matcher(topology, [network], size=sum(one.allocated for one in role.leaders))
        return is_aligned, matcher.best(role.leaders).worth, -width(mask)
    leads = isinstance(role, Leads) or local_cpus(request)
    search = leader_search(request, context, pools, sets={}) if leads else None
    return (
        is_aligned,
        *merit_of_set(ids, index, context.located),
        -average_distance(topology.by_gaps, mask) if mask and context.options.prefer_closest else 0,
        _count_bonded_ports(ids, request, context),
        *needs_met(request, context, search, mask),
    )
