"""Picks a container's NICs near its GPUs, which matters more than the NUMA nodes that the scores prefer.

``closeness`` can pair any two resources. So the code calls the GPUs leaders, and the NICs followers.
"""

from collections.abc import Sequence
from dataclasses import replace

from numaplace.core.model.mask import nodes_of
from numaplace.core.model.pci import GPUDIRECT
from numaplace.core.placement.call import DeviceRequest, PlacementContext
from numaplace.core.placement.matching import Network, best_followers
from numaplace.core.placement.partners import Follows, port_uses_of
from numaplace.core.placement.pick import Picked, pick_at, ports_in_order
from numaplace.core.placement.reasons import Candidate, MaskChoice, MaskReasons, Reason
from numaplace.core.topology_manager.compare import Rule


def gpus_to_follow(request: DeviceRequest, context: PlacementContext) -> Follows | None:
    """Return the container's allocated or planned GPUs, if these devices are to be near them."""
    has_choice = request.size > len(request.must_include)
    return context.role if has_choice and isinstance(context.role, Follows) else None


def pick_near_gpus(
    role: Follows,
    choice: MaskChoice,
    nodes: Sequence[int],
    *,
    request: DeviceRequest,
    context: PlacementContext,
) -> tuple[Picked, MaskChoice]:
    """Take the devices that match the leaders best, even if they are not on the chosen NUMA nodes."""
    index, located, must_include = context.index, context.located, request.must_include
    # Distinct ports can lie beyond ``nodes``. Those beside the CPUs add no NUMA node to the container.
    nodes = (*nodes, *nodes_of(request.requester.cpu_mask))
    by_port = ports_in_order(located.by_port(request.available), nodes=nodes, freed_at=context.freed_at)
    aligned = {port: ids for port, ids in by_port.items() if port.mask & request.strict_mask}
    if sum(map(len, aligned.values())) + len(must_include) >= request.size:
        by_port = aligned
    port_uses = port_uses_of(located, role.allocated.union(must_include), by_port)
    port_uses.sort(key=lambda use: use.port.site[GPUDIRECT] in role.with_free_leaders)
    network = Network(port_uses, request.size - len(must_include))
    best = best_followers(context.topology, role.leaders, network, without_nic=role.without_nic)
    picked = pick_at(best, by_port, index=index, freed_at=context.freed_at)
    mask = index.mask_of((*must_include, *picked.ids))
    if choice.mask and not all(port.mask & choice.mask for port in best):
        # Some of the best followers are outside the chosen NUMA nodes. So report the nearness to the
        # leaders as the reason, instead of the comparison of the NUMA nodes.
        candidates = (Candidate(mask, preferred=True, score=0),)
        reasons = MaskReasons(choice.reasons.allocated_mask, near=Reason.PARTNERS)
        choice = MaskChoice(mask, mask, Rule.PREFERRED, candidates, choice.available_mask, reasons)
    elif len({port.site for port in by_port if port.mask & (choice.mask or 0)}) > 1:
        picked = replace(picked, near=Reason.PARTNERS)
    return picked, choice
