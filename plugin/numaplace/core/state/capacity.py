"""Computes each NUMA node's capacity apart from its allocations, because it rarely changes.

Foreign devices are those of other device plugins.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from numaplace.core.model.device import Device
from numaplace.core.model.mask import MAX_NODE, nodes_of
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable, MemoryBlock
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.usage import DeviceState

ALL_NODES = (1 << MAX_NODE + 1) - 1
"""The mask with all possible NUMA node ids."""


def known_mask(nodes: Iterable[int], known: int) -> int:
    """Return the mask of those nodes that are in the mask ``known``. Negative and unknown ids are ignored."""
    mask = 0
    for node in nodes:
        if 0 <= node <= MAX_NODE:
            mask |= 1 << node
    return mask & known


@dataclass(frozen=True, slots=True)
class DeviceTable:
    """Lookup tables of one resource's devices."""

    healthy: Mapping[DeviceId, int]
    """The mask of each healthy device."""
    capacity: Mapping[int, int]
    """The number of healthy devices with each mask."""
    free: Mapping[DeviceId, DeviceState]
    """For every device, the state that it has while it is free."""
    used: Mapping[DeviceId, DeviceState]
    """For every device, the state that it has while it is allocated."""


EMPTY_TABLE = DeviceTable({}, {}, {}, {})


def _table(devices: Iterable[tuple[DeviceId, int, bool]]) -> DeviceTable:
    healthy: dict[DeviceId, int] = {}
    free: dict[DeviceId, DeviceState] = {}
    used: dict[DeviceId, DeviceState] = {}
    states: dict[tuple[int, bool], tuple[DeviceState, DeviceState]] = {}
    for device, mask, is_healthy in devices:
        if (mask, is_healthy) not in states:
            states[mask, is_healthy] = (
                DeviceState(mask=mask, healthy=is_healthy, allocated=False),
                DeviceState(mask=mask, healthy=is_healthy, allocated=True),
            )
        free[device], used[device] = states[mask, is_healthy]
        if is_healthy:
            healthy[device] = mask
    return DeviceTable(healthy, Counter(healthy.values()), free, used)


def own_table(devices: Mapping[DeviceId, Device], known: int) -> DeviceTable:
    """Return the table of a resource that numaplace serves. ``known`` is the mask of all NUMA nodes."""
    return _table((key, known_mask(device.nodes, known), device.healthy) for key, device in devices.items())


def foreign_tables(allocatable: Allocatable, known: int) -> dict[ResourceName, DeviceTable]:
    """Return the tables of the resources in ``allocatable``. The kubelet reports only healthy devices there.

    The kubelet reports a device once for each of the device's NUMA nodes, so these entries are merged.
    """
    masks: dict[ResourceName, dict[DeviceId, int]] = {}
    for block in allocatable.devices:
        mask = known_mask(block.nodes, known)
        of_resource = masks.setdefault(block.resource, {})
        for device in block.ids:
            of_resource[device] = of_resource.get(device, 0) | mask
    return {
        resource: _table((device, mask, True) for device, mask in of_resource.items())
        for resource, of_resource in masks.items()
    }


def _memory_per_node(blocks: Iterable[MemoryBlock], known: int) -> dict[ResourceName, dict[int, int]]:
    """Return the allocatable bytes of each memory type on each NUMA node. A NUMA node's key is its mask.

    The kubelet reports one block for each NUMA node. A block of several NUMA nodes would be divided evenly,
    and the NUMA nodes with the lowest ids would get the remainder.
    """
    found: dict[ResourceName, dict[int, int]] = {}
    for block in blocks:
        nodes = nodes_of(known_mask(block.nodes, known))
        if block.size_bytes <= 0 or not nodes:
            continue
        per_node = found.setdefault(block.type, {})
        share, remainder = divmod(block.size_bytes, len(nodes))
        for index, node in enumerate(nodes):
            per_node[1 << node] = per_node.get(1 << node, 0) + share + (index < remainder)
    return found


@dataclass(frozen=True, slots=True)
class NodeCapacity:
    """The node's CPUs, memory and foreign devices, from the topology and GetAllocatableResources.

    ``known`` is the mask of all NUMA nodes, and ``cpu_masks`` has each CPU's mask. ``cpus`` and ``memory``
    have the allocatable amounts of each NUMA node. Their keys are masks with a single NUMA node.
    """

    known: int
    cpu_masks: Mapping[int, int]
    cpus: Mapping[int, int]
    memory: Mapping[ResourceName, Mapping[int, int]]
    foreign: Mapping[ResourceName, DeviceTable]


def node_capacity_of(topology: NumaTopology, allocatable: Allocatable) -> NodeCapacity:
    """Index the result of GetAllocatableResources by NUMA node. That result omits reserved CPUs."""
    known = topology.mask
    cpu_masks = {cpu: 1 << node for cpu, node in topology.node_of_cpu().items() if node in topology.nodes}
    return NodeCapacity(
        known=known,
        cpu_masks=cpu_masks,
        cpus=Counter(cpu_masks[cpu] for cpu in allocatable.cpus if cpu in cpu_masks),
        memory=_memory_per_node(allocatable.memory, known),
        foreign=foreign_tables(allocatable, known),
    )
