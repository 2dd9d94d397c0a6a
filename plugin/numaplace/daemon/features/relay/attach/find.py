"""Finds the socket that serves a resource of the kubelet, and the resource's devices."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.vendors import socket_patterns


def match_sockets(
    resources: Collection[ResourceName], sockets: Sequence[Path], *, named: Mapping[ResourceName, str]
) -> tuple[dict[ResourceName, list[Path]], set[Path]]:
    """Return the sockets whose names fit each resource, and those that fit several resources.

    A pattern in ``named`` replaces the names of the known plugins.
    """
    found = {}
    for resource in resources:
        patterns = [named[resource]] if resource in named else socket_patterns(resource)
        found[resource] = [path for path in sockets if any(fnmatchcase(path.name, one) for one in patterns)]
    uses = Counter(path for paths in found.values() for path in paths)
    return found, {path for path, count in uses.items() if count > 1}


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
