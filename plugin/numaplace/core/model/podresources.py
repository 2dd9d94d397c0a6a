"""PodResources responses as immutable values. They follow podresources/v1 ``api.proto``."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from numaplace.core.model.names import CPU, NO_IDS, DeviceId, PodKey, ResourceName


@dataclass(frozen=True, slots=True)
class DeviceBlock:
    """Devices of one resource, and their NUMA nodes. ``nodes`` is empty if the kubelet reports none or -1."""

    resource: ResourceName
    ids: tuple[DeviceId, ...]
    nodes: tuple[int, ...] = ()


def ids_by_resource(blocks: Iterable[DeviceBlock]) -> dict[ResourceName, set[DeviceId]]:
    """Return the device ids of each resource.

    The List response has one block for each set of NUMA nodes, and the same id may appear in several blocks.
    """
    ids: dict[ResourceName, set[DeviceId]] = {}
    for block in blocks:
        ids.setdefault(block.resource, set()).update(block.ids)
    return ids


@dataclass(frozen=True, slots=True)
class MemoryBlock:
    """Memory of one type, such as ``memory`` or ``hugepages-2Mi``.

    ``size_bytes`` is the total over all ``nodes``, and not an amount for each NUMA node.
    """

    type: ResourceName
    size_bytes: int
    nodes: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class ContainerUse:
    """The resources of one container. ``cpus`` are its exclusive CPUs.

    ``claims`` are its DRA claims. They do not count in the utilization scores of NUMA nodes (KEP-6007).
    """

    name: str
    devices: tuple[DeviceBlock, ...] = ()
    cpus: frozenset[int] = frozenset()
    memory: tuple[MemoryBlock, ...] = ()
    claims: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PodUse:
    """The resources of one pod.

    ``cpus`` and ``memory`` are pod-level resources (kubelet 1.37). They include the CPUs and memory of the
    pod's containers.

    ``markers`` are the pod's placeholder devices (``names.MARKER``). They are no resource of the node, so the
    containers' ``devices`` lack them, and they do not make two entries differ.
    """

    namespace: str
    name: str
    containers: tuple[ContainerUse, ...] = ()
    cpus: frozenset[int] = frozenset()
    memory: tuple[MemoryBlock, ...] = ()
    markers: frozenset[DeviceId] = field(default=NO_IDS, compare=False, repr=False)

    @property
    def key(self) -> PodKey:
        return (self.namespace, self.name)

    @property
    def holds_resources(self) -> bool:
        """Whether the pod has devices, exclusive CPUs or NUMA memory."""
        return bool(self.cpus or self.memory) or any(
            container.devices or container.cpus or container.memory for container in self.containers
        )


@dataclass(frozen=True, slots=True)
class Allocatable:
    """The response of GetAllocatableResources: all allocatable resources, whether they are free or in use.

    Reserved CPUs and unhealthy devices are not included. The blocks of numaplace's placeholder resource
    (``names.MARKER``) are not in ``devices``. All devices of that resource have the same NUMA nodes, so
    ``markers`` keeps the blocks of only one device. The NUMA nodes in these blocks show whether the kubelet
    has applied the resource's latest device list.
    """

    devices: tuple[DeviceBlock, ...] = ()
    cpus: frozenset[int] = frozenset()
    memory: tuple[MemoryBlock, ...] = ()
    markers: tuple[DeviceBlock, ...] = field(default=(), compare=False)


def amounts_in(holder: ContainerUse | Allocatable) -> Counter[ResourceName]:
    """Return the whole CPUs, bytes and devices by resource, without amounts of 0."""
    amounts = Counter({CPU: len(holder.cpus)})
    for block in holder.memory:
        amounts[block.type] += block.size_bytes
    amounts.update({resource: len(ids) for resource, ids in sorted(ids_by_resource(holder.devices).items())})
    return +amounts
