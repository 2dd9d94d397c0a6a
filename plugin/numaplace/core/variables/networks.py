"""Groups a container's NICs into networks. Within a network, any NIC can be used instead of another.

The cabling is unknown, so each resource counts as a network of its own. *Rails* are the exception, and
together form one network. Resources count as rails if each has a single card, and if their names differ only
in numbers or in a final letter. Examples are ``rail0`` and ``rail1``, or ``ib_a`` and ``ib_b``. The names are
needed because the PCI tree does not show whether two cards are on the same network, or whether one is for
compute traffic and the other for storage. If rails are not recognised, the only effect is that the
``NUMAPLACE_GPU_NIC_*`` variables list more NICs for each GPU (docs/variables.md).
"""

import re
from collections.abc import Collection, Mapping

from numaplace.core.model.located import NOT_LOCATED, LocatedResources
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pci import Level
from numaplace.core.variables.function import Function

Network = Collection[Function]

_RAIL_NUMBER = re.compile(r"\d[\da-f]*|(?<=[-_.])[a-zA-Z]$")


def networks_of(
    nics: Mapping[ResourceName, Collection[Function]], located: LocatedResources
) -> list[Network]:
    """Return the networks, sorted by resource name. A NIC of several resources counts only in the first.

    ``located`` has the PCI positions of each resource's devices, which show whether the resource is one card.
    For a resource without known positions, the cards of the container's own NICs are counted instead. That
    count is exact for the RDMA shared device plugin, which gives each container all NICs of the resource.
    """
    networks: dict[str, list[Function]] = {}
    seen: set[str] = set()
    for resource, own in sorted(nics.items()):
        cards = {port.site[Level.CARD] for port in located.get(resource, NOT_LOCATED).ports} - {""}
        is_one_card = len(cards or {nic.site[Level.CARD] for nic in own}) == 1
        name = _RAIL_NUMBER.sub("#", resource) if is_one_card else resource
        networks.setdefault(name, []).extend(nic for nic in own if nic.address not in seen)
        seen.update(nic.address for nic in own if nic.address)
    return [network for network in networks.values() if network]
