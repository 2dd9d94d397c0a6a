"""Finds the planned masks of a request that has no aligned place (``fewest``).

A *planned mask* is a set of NUMA nodes for the leading devices (``near``). It is as narrow as possible,
except for devices without any local CPU (``with_cpus``). It is *far* if it lacks the hugepages or bound
memory on its own sockets, and needs more sockets than another one. Among the others, ``core.placement``
chooses by the NICs and the free CPUs nearby (``leading``), and the plan then follows the chosen devices.
"""

from collections.abc import Mapping, Sequence
from itertools import accumulate, groupby
from operator import or_

from numaplace.core.model.mask import mask_of, narrowest, union_of
from numaplace.core.model.names import CPU, ResourceName, is_memory
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.offers import Offer, hold
from numaplace.core.placement.leading import LocalCpus


def with_cpus(
    topology: NumaTopology, planned_masks: list[int], *, leaders: list[Offer], cpus: LocalCpus
) -> list[int]:
    """Return the planned masks, or wider ones if these have no CPU, and too few on their sockets.

    For example, NUMA node 0 has both GPUs and no free CPU, and 16 of the 48 CPUs would be on the other
    socket. NUMA nodes 2 and 3 of that socket have a GPU each, and all 48 CPUs.
    """
    if any(
        cpus.within(one) or cpus.within(topology.on_sockets_of(one)) == cpus.requested
        for one in planned_masks
    ):
        return planned_masks
    sockets = min(topology.count_sockets(planned) for planned in planned_masks)

    def has_all(mask: int) -> bool:
        has_cpus = cpus.within(mask) == cpus.requested
        return has_cpus and hold(leaders, mask) and topology.count_sockets(mask) <= sockets

    return narrowest(0, cpus.mask & union_of(one.nodes for one in leaders), has_all) or planned_masks


def near_masks(
    topology: NumaTopology, around: Mapping[int, Sequence[int]], offers: Mapping[ResourceName, Offer]
) -> list[int]:
    """Return the planned masks that are not far. ``around`` has each one's result of ``sets_around``."""
    memory = [offer for name, offer in offers.items() if is_memory(name)]
    sockets = {planned: min(map(topology.count_sockets, sets)) for planned, sets in around.items() if sets}
    least = min(sockets.values())
    return [
        planned
        for planned in sockets
        if sockets[planned] == least or hold(memory, topology.on_sockets_of(planned))
    ]


def cpus_nearby(
    topology: NumaTopology, around: Mapping[int, Sequence[int]], cpus: LocalCpus
) -> dict[int, int]:
    """Count for each set the requested CPUs that its best planned mask has, plus those on its sockets.

    The choice of devices cannot replace this: it counts a sidecar's CPUs as free, and ``closeness: off``
    makes it ignore CPUs.
    """
    counts = {
        planned: cpus.within(planned) + cpus.within(topology.on_sockets_of(planned)) for planned in around
    }
    return {
        mask: counts[planned]
        for planned in sorted(counts, key=counts.__getitem__)
        for mask in around[planned]
    }


def sets_around(
    topology: NumaTopology, planned: int, offers: Mapping[ResourceName, Offer], cpus: LocalCpus
) -> list[int]:
    """Return the narrowest sets that include ``planned``, and have each resource as near to it as possible.

    For example, a VF on NUMA node 1 needs 8 CPUs. Its socket has 2 free CPUs on NUMA node 0, and 4 on NUMA
    node 3. The sets then have those three NUMA nodes, and one of the other socket for the remaining CPUs.
    """
    gaps = {node: topology.least_gap(planned, 1 << node) for node in topology.nodes}
    rings = groupby(sorted(gaps, key=gaps.__getitem__), key=gaps.__getitem__)
    areas = list(accumulate((mask_of(ring) for _, ring in rings), or_))
    reach = {name: next(filter(offer.hint, areas), 0) for name, offer in offers.items()}
    nearer = (area for area in areas if area < reach.get(CPU, 0))
    used_up = max(nearer, default=0) & cpus.mask
    return narrowest(
        planned | used_up,
        union_of(reach.values()),
        lambda mask: all(offer.hint(mask & reach[name]) for name, offer in offers.items()),
    )
