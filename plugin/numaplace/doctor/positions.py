"""Locates the kubelet's devices on the PCI bus, as the commands ``assess`` and ``report`` do."""

from collections import defaultdict
from collections.abc import Collection
from pathlib import Path

from numaplace.adapters.host.classify import classify
from numaplace.adapters.host.flat_bus import is_flat
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.vendor_numa import rule_for
from numaplace.adapters.kubelet.plugin_sockets import socket_names
from numaplace.core.model.device import Device
from numaplace.core.model.names import ResourceName
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.unlocated import without_numa_node
from numaplace.doctor.facts import PositionsFact


def read_positions(
    roots: HostRoots,
    capacity: Allocatable | None,
    plugin_directories: Collection[Path],
    *,
    topology: NumaTopology,
) -> PositionsFact:
    devices: dict[ResourceName, list[Device]] = defaultdict(list)
    for block in capacity.devices if capacity else ():
        nodes = tuple(node for node in topology.nodes if node in block.nodes)
        devices[block.resource] += [Device(id_, nodes) for id_ in block.ids]
    located = classify(roots, devices, sockets=socket_names(plugin_directories))
    rules = {
        name: rule_for(roots, [device.id for device in devices[name] if not device.nodes])
        for name in without_numa_node(located, topology)
    }
    return PositionsFact(is_flat(roots, located), rules, located)
