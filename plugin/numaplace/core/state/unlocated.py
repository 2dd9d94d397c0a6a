"""Finds the GPUs and NICs whose position is unknown, so that their placement cannot be judged.

Reports name these resources. Otherwise a report would count 0 containers that are split across NUMA nodes, or
0 NICs that are far from their GPU, and that would look like a good result.
"""

from collections.abc import Iterator

from numaplace.core.model.located import Located, LocatedResources
from numaplace.core.model.names import ResourceName, Unit
from numaplace.core.model.pci import DeviceKind, Level
from numaplace.core.model.topology import NumaTopology


def without_numa_node(located: LocatedResources, topology: NumaTopology) -> list[ResourceName]:
    """Return the resources that have a GPU or NIC without a NUMA node.

    Such a device never makes a container count as split across NUMA nodes.
    """
    if len(topology.nodes) < 2:
        return []
    return [
        name for name, resource in _gpus_and_nics(located) if not all(port.mask for port in resource.ports)
    ]


def without_pci_path(located: LocatedResources) -> list[ResourceName]:
    """Return the resources with devices that lack a PCI path, if the node has both GPUs and NICs."""
    cards = dict(_gpus_and_nics(located))
    if len({resource.kind for resource in cards.values()}) < 2:
        return []
    return [
        name for name, resource in cards.items() if not all(port.site[Level.CARD] for port in resource.ports)
    ]


def _gpus_and_nics(located: LocatedResources) -> Iterator[tuple[ResourceName, Located]]:
    """Yield the resources of GPUs and NICs, except those whose ids stand for no particular device.

    For example, each id of the RDMA shared device plugin gives access to all NICs of its resource.
    """
    for name, resource in sorted(located.items()):
        if (
            resource.ports
            and resource.kind is not DeviceKind.OTHER
            and resource.sharing.unit is not Unit.TICKET
        ):
            yield name, resource
