"""The labels that the node affinity of numaplace 0.4.0 reads.

Users have pasted that affinity into their manifests, so these labels are still published.
"""

from __future__ import annotations

from collections.abc import Iterable

from numaplace.core.model.names import CPU, ResourceName, is_extended_resource
from numaplace.core.scheduling.keys import LEFTOVER, MAX_DEVICES, key_of
from numaplace.core.scheduling.room import Room

FREE = "free"
"""The most devices, or exclusive CPUs, that are free on one NUMA node."""
CPUS_BESIDE = {1: "cpus-1", 2: "cpus-2", 4: "cpus-4"}
"""The labels for the CPUs that are free beside 1, 2 or 4 free devices.

For example, ``cpus-2`` considers the NUMA nodes that have at least 2 free devices. Its value is the largest
number of free exclusive CPUs on one of those NUMA nodes.
"""
FEWEST_CPUS = {1: "mincpu-1", 2: "mincpu-2", 4: "mincpu-4"}
"""Like ``CPUS_BESIDE``, but with the smallest number. NUMA nodes without free CPUs are ignored."""

MAX_CPUS = 999
"""The highest value of a CPU label.

A node without exclusive CPUs has this value in each CPU label, because any number of CPUs fits there.
"""
MAX_RESOURCES = 8
MAX_DOMAIN_LENGTH = 253 - len(f"{LEFTOVER}..numaplace.io")


def legacy_labels(room: Room) -> dict[str, int]:
    def cpus(nodes: Iterable[int]) -> int:
        if CPU not in room.compute:
            return MAX_CPUS
        return min(max(map(room.compute[CPU].on, nodes), default=0), MAX_CPUS)

    labels = {key_of(FREE, CPU): cpus(room.nodes)}
    for name in sorted(filter(_has_labels, room.devices))[:MAX_RESOURCES]:
        stock = room.devices[name]
        labels[key_of(FREE, name)] = min(max(map(stock.on, room.nodes)), MAX_DEVICES)
        labels[key_of(LEFTOVER, name)] = min(stock.leftover, MAX_DEVICES)
        for count, kind in CPUS_BESIDE.items():
            usable = [node for node in room.nodes if stock.on(node) >= count]
            labels[key_of(kind, name)] = most = cpus(usable)
            each = filter(None, (cpus([node]) for node in usable))
            labels[key_of(FEWEST_CPUS[count], name)] = min(each, default=most)
    return labels


def _has_labels(resource: ResourceName) -> bool:
    domain = resource.partition("/")[0]
    return is_extended_resource(resource) and domain != "numaplace.io" and len(domain) <= MAX_DOMAIN_LENGTH
