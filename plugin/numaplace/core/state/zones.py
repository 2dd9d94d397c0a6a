"""Computes the NodeResourceTopology zones, from which a scheduler learns what fits on each NUMA node.

A scheduler requires one zone to satisfy a container's whole request. A device counts in the zone of its NUMA
node. So do CPUs and memory, if the CPU or memory manager has the static policy. Without that policy, a
container may use the CPUs or memory of any NUMA node, so each zone reports the whole machine's amount. A
smaller amount would keep pods off nodes that can run them.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.core.model.names import CPU, MEMORY, ResourceName
from numaplace.core.state.view import NodeView


@dataclass(frozen=True, slots=True)
class ZoneAmount:
    """The total, allocatable and free CPUs, bytes or devices of one zone."""

    capacity: int
    allocatable: int
    available: int


Zones = Mapping[int, Mapping[ResourceName, ZoneAmount]]
"""Amounts by NUMA node and resource."""


def zones_of(view: NodeView) -> Zones:
    """Return the zones of a node. The view must have ``machine_memory``."""
    snapshot, topology, memory = view.snapshot, view.topology, view.machine_memory
    machine = {
        node: {MEMORY: 0, **memory.get(node, {}), CPU: len(topology.cpus.get(node, ()))}
        for node in topology.nodes
    }
    total = Counter[ResourceName]()
    for amounts in machine.values():
        total.update(amounts)
    # Count by NUMA mask first, because there may be thousands of devices, but only a few masks.
    devices = {
        resource: Counter(device.mask for device in state.table.free.values())
        for resource, state in snapshot.device_states.items()
    }
    found: dict[int, dict[ResourceName, ZoneAmount]] = {}
    for node, physical in machine.items():
        zone = found[node] = {}
        for resource in +total:
            usage = snapshot.usage(resource, 1 << node)
            if resource in snapshot.tallies:
                capacity = max(physical.get(resource, 0), usage.allocatable)
                zone[resource] = ZoneAmount(capacity, usage.allocatable, usage.free)
            else:
                zone[resource] = ZoneAmount(total[resource], total[resource], total[resource])
        for resource, counts in devices.items():
            if capacity := sum(count for mask, count in counts.items() if mask >> node & 1):
                usage = snapshot.usage(resource, 1 << node)
                zone[resource] = ZoneAmount(capacity, usage.allocatable, usage.free)
    return found
