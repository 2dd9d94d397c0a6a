"""Finds the seats of a request that has no aligned place (``fewest``).

A *seat* is a set of NUMA nodes for the leading devices (``near``). It is as narrow as possible, except for
devices without any local CPU (``with_cpus``). A seat is *far* if it lacks the hugepages or bound memory on
its own sockets, and needs more sockets than another seat. Among the other seats, ``core.placement`` chooses
by the NICs and the free CPUs nearby (``leading``), and the plan then follows the chosen devices.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import accumulate, groupby
from operator import or_

from numaplace.core.model.mask import mask_of, narrowest, union_of
from numaplace.core.model.names import CPU, ResourceName, is_memory
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.offers import Offer, hold
from numaplace.core.placement.leading import LocalCpus


def with_cpus(
    topology: NumaTopology, seats: list[int], *, leaders: list[Offer], cpus: LocalCpus
) -> list[int]:
    """Return the seats, or wider ones if these have no CPU, and too few on their sockets.

    For example, NUMA node 0 has both GPUs and no free CPU, and 16 of the 48 CPUs would be on the other
    socket. NUMA nodes 2 and 3 of that socket have a GPU each, and all 48 CPUs.
    """
    if any(cpus.within(one) or cpus.within(topology.on_sockets_of(one)) == cpus.requested for one in seats):
        return seats
    sockets = min(topology.count_sockets(seat) for seat in seats)

    def has_all(mask: int) -> bool:
        has_cpus = cpus.within(mask) == cpus.requested
        return has_cpus and hold(leaders, mask) and topology.count_sockets(mask) <= sockets

    return narrowest(0, cpus.mask & union_of(one.nodes for one in leaders), has_all) or seats


def near_seats(
    topology: NumaTopology, around: Mapping[int, Sequence[int]], offers: Mapping[ResourceName, Offer]
) -> list[int]:
    """Return the seats that are not far. ``around`` has each seat's result of ``sets_around``."""
    memory = [offer for name, offer in offers.items() if is_memory(name)]
    sockets = {seat: min(map(topology.count_sockets, sets)) for seat, sets in around.items() if sets}
    least = min(sockets.values())
    return [seat for seat in sockets if sockets[seat] == least or hold(memory, topology.on_sockets_of(seat))]


def cpus_nearby(
    topology: NumaTopology, around: Mapping[int, Sequence[int]], cpus: LocalCpus
) -> dict[int, int]:
    """Count for each set the requested CPUs that its best seat has, plus those that the seat's sockets have.

    The choice of devices cannot replace this: it counts a sidecar's CPUs as free, and ``closeness: off``
    makes it ignore CPUs.
    """
    counts = {seat: cpus.within(seat) + cpus.within(topology.on_sockets_of(seat)) for seat in around}
    return {mask: counts[seat] for seat in sorted(counts, key=counts.__getitem__) for mask in around[seat]}


def sets_around(
    topology: NumaTopology, seat: int, offers: Mapping[ResourceName, Offer], cpus: LocalCpus
) -> list[int]:
    """Return the narrowest sets that include the seat, and have each resource as near to it as possible.

    For example, a VF on NUMA node 1 needs 8 CPUs. Its socket has 2 free CPUs on NUMA node 0, and 4 on NUMA
    node 3. The sets then have those three NUMA nodes, and one of the other socket for the remaining CPUs.
    """
    gaps = {node: topology.least_gap(seat, 1 << node) for node in topology.nodes}
    rings = groupby(sorted(gaps, key=gaps.__getitem__), key=gaps.__getitem__)
    areas = list(accumulate((mask_of(ring) for _, ring in rings), or_))
    reach = {name: next(filter(offer.hint, areas), 0) for name, offer in offers.items()}
    nearer = (area for area in areas if area < reach.get(CPU, 0))
    used_up = max(nearer, default=0) & cpus.mask
    return narrowest(
        seat | used_up,
        union_of(reach.values()),
        lambda mask: all(offer.hint(mask & reach[name]) for name, offer in offers.items()),
    )
