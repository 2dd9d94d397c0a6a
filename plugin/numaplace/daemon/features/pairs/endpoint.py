"""Builds the ``/topology`` response, and counts the pairs of GPU and NIC for ``/metrics``.

A *pair* is a GPU and a NIC of one container that should be close on the PCI bus (``core.model.pairs``).
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from numaplace.api.topology import DevicePair, PairedContainer, PciDevices, PciTopology
from numaplace.core.model.device import natural_key
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pairs import Closeness
from numaplace.core.model.pci import Level
from numaplace.core.model.podresources import ContainerUse, PodUse
from numaplace.core.placement.pairs import Pair, container_pairs, worst_level
from numaplace.core.state.node_state import NodeState

Paired = tuple[PodUse, ContainerUse, Sequence[Pair]]


def paired_containers(state: NodeState, closeness: Closeness) -> Iterator[Paired]:
    """Yield the containers that hold pairs of GPU and NIC."""
    for pod in state.claims.joined(state.observation.pods if state.observation is not None else ()):
        for container in pod.containers:
            if pairs := container_pairs(container, located=state.located, closeness=closeness):
                yield pod, container, pairs


def containers_by_level(state: NodeState, closeness: Closeness) -> Mapping[Level, int]:
    """Count the containers by the PCI distance (``Level``) of their most distant pair."""
    return Counter(worst_level(pairs) for _, _, pairs in paired_containers(state, closeness))


def devices_without_path(state: NodeState) -> Mapping[ResourceName, int]:
    """Return how many devices of each served resource have no PCI path, and so form no pairs."""
    return {
        name: len(devices.keys() - (state.located[name].sites.keys() if name in state.located else ()))
        for name, devices in state.devices.items()
    }


def pci_topology(state: NodeState, closeness: Closeness) -> PciTopology:
    return PciTopology(
        tuple(
            PciDevices(name, located.kind, tuple(sorted(ids, key=natural_key)), site)
            for name, located in sorted(state.located.items())
            for site, ids in located.at.items()
        ),
        tuple(
            PairedContainer(*pod.key, container.name, tuple(DevicePair(p.ids, p.level.label) for p in pairs))
            for pod, container, pairs in paired_containers(state, closeness)
        ),
    )
