"""Finds the devices that a plugin has registered with the kubelet."""

from collections.abc import Collection

from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable


def healthy_devices(
    allocatable: Allocatable, *, known_nodes: Collection[int]
) -> dict[ResourceName, list[Device]]:
    """Return each resource's devices. The kubelet reports a device once for each of its NUMA nodes."""
    found: dict[ResourceName, dict[DeviceId, set[int]]] = {}
    for block in allocatable.devices:
        for id_ in block.ids:
            found.setdefault(block.resource, {}).setdefault(id_, set()).update(block.nodes)
    return {
        resource: [Device(id_, tuple(sorted(nodes.intersection(known_nodes)))) for id_, nodes in ids.items()]
        for resource, ids in found.items()
    }
