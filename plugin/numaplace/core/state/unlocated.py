"""Finds the devices that the measures leave out, so that a count of 0 is not taken for a good placement."""

from __future__ import annotations

from collections.abc import Iterator

from numaplace.core.model.located import Located, LocatedResources
from numaplace.core.model.names import ResourceName, Unit
from numaplace.core.model.pci import DeviceKind, Level
from numaplace.core.model.topology import NumaTopology


def without_numa_node(located: LocatedResources, topology: NumaTopology) -> list[ResourceName]:
    """Return the resources with GPUs or NICs that lack a NUMA node, and so never count as split."""
    if len(topology.nodes) < 2:
        return []
    return [name for name, there in _cards(located) if not all(port.mask for port in there.ports)]


def without_pci_path(located: LocatedResources) -> list[ResourceName]:
    """Return the resources with devices that lack a PCI path, if the node has both GPUs and NICs."""
    cards = dict(_cards(located))
    if len({there.kind for there in cards.values()}) < 2:
        return []
    return [name for name, there in cards.items() if not all(port.site[Level.CARD] for port in there.ports)]


def _cards(located: LocatedResources) -> Iterator[tuple[ResourceName, Located]]:
    """Yield the resources whose devices are particular GPUs or NICs."""
    for name, there in sorted(located.items()):
        if there.ports and there.kind is not DeviceKind.OTHER and there.sharing.unit is not Unit.TICKET:
            yield name, there
