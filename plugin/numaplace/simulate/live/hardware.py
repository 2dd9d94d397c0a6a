"""Writes the ``node`` section of a live node's scenario: its NUMA nodes, CPUs and devices."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from numaplace.core.managers.cpu.topology import CpuTopology
from numaplace.core.model.device import natural_key
from numaplace.core.model.kinds import usual_kind
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import DeviceId
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.printable import printable_id
from numaplace.core.model.quantity import binary_text
from numaplace.core.model.ranges import ranges
from numaplace.simulate.live.facts import LiveNode, Section
from numaplace.simulate.scenario.node import MAX_LINKED_GPUS

UNLISTED = "Unhealthy devices that no container holds are omitted: the kubelet does not list them."


def node_section(node: LiveNode) -> Section:
    topology = node.view.topology
    document: dict[str, Any] = {"numaNodes": list(_numa_nodes(node))}
    if any(topology.distances.get(one) for one in topology.nodes):
        document["distances"] = [
            [topology.distance(one, other) for other in topology.nodes] for one in topology.nodes
        ]
    notes = []
    if node.cpu_topology is None:
        notes.append("Sockets and cores could not be read: each CPU counts as a core.")
    elif groups := _cpu_groups(node.cpu_topology):
        document["cpuTopology"] = groups
    devices = list(_devices(node))
    if devices:
        document["devices"] = devices
        notes.append(UNLISTED)
    if links := list(_hives(node)):
        document["links"] = links
    return document, tuple(notes)


def _numa_nodes(node: LiveNode) -> Iterator[dict[str, Any]]:
    # Omit the hugepage sizes of which no NUMA node has any pages.
    present = {name for sizes in node.view.machine_memory.values() for name, size in sizes.items() if size}
    for id_ in node.view.topology.nodes:
        amounts = {
            name: size for name, size in node.view.machine_memory.get(id_, {}).items() if name in present
        }
        sizes = {str(name): binary_text(size) if size else 0 for name, size in amounts.items()}
        yield {"id": id_, "cpus": ranges(node.view.topology.cpus.get(id_, ())), **sizes}


def _cpu_groups(topology: CpuTopology) -> dict[str, Any]:
    """Return the sockets, caches and cores that differ from a scenario's defaults."""
    sockets, caches, cores = (
        defaultdict[int, set[int]](set),
        defaultdict[int, set[int]](set),
        defaultdict[int, set[int]](set),
    )
    for cpu, detail in topology.details.items():
        sockets[detail.socket].add(cpu)
        caches[detail.uncore_cache].add(cpu)
        cores[detail.core].add(cpu)
    groups: dict[str, Any] = {}
    if any(one.socket != one.numa for one in topology.details.values()):
        groups["sockets"] = {id_: ranges(cpus) for id_, cpus in sorted(sockets.items())}
    if any(len(cpus) > 1 for cpus in cores.values()):
        groups["cores"] = [ranges(cpus) for _, cpus in sorted(cores.items()) if len(cpus) > 1]
    if any(one.socket != one.uncore_cache for one in topology.details.values()):
        groups["uncoreCaches"] = {id_: ranges(cpus) for id_, cpus in sorted(caches.items())}
    return groups


def _hives(node: LiveNode) -> Iterator[dict[str, Any]]:
    """Yield an entry of ``links`` for each XGMI hive, a group of directly linked AMD GPUs."""
    snapshot = node.view.snapshot
    for resource in sorted(snapshot.device_states):
        places, hives = node.places.get(resource, {}), defaultdict[str, list[str]](list)
        for id_ in sorted(snapshot.devices(resource).keys() & places.keys(), key=natural_key):
            hives[places[id_].hive].append(printable_id(id_))
        for hive, ids in hives.items():
            if hive and 1 < len(ids) <= MAX_LINKED_GPUS:
                yield {"resource": str(resource), "ids": ids}


def _devices(node: LiveNode) -> Iterator[dict[str, Any]]:
    """Yield an entry for each group of devices with equal resource, NUMA nodes, health and PCI path."""
    snapshot = node.view.snapshot
    for resource in sorted(snapshot.device_states):
        devices, places = snapshot.devices(resource), node.places.get(resource, {})
        entries: dict[tuple[Any, ...], list[DeviceId]] = {}
        for id_ in sorted(devices, key=natural_key):
            path = places[id_].path if id_ in places and not places[id_].manages_switches else ()
            entries.setdefault((nodes_of(devices[id_].mask), devices[id_].healthy, path), []).append(id_)
        # List healthy devices before unhealthy devices, and sort each of the two groups by NUMA node.
        for (nodes, is_healthy, path), ids in sorted(
            entries.items(), key=lambda item: (not item[0][1], item[0][0])
        ):
            numa = None if not nodes else nodes[0] if len(nodes) == 1 else list(nodes)
            entry: dict[str, Any] = {
                "resource": str(resource),
                "numa": numa,
                "ids": list(map(printable_id, ids)),
            }
            if path:
                kind = places[ids[0]].kind
                if path[-1] not in ids:
                    entry["group"] = path[-1]
                entry["pciPath"] = list(path)
                if kind is DeviceKind.OTHER or kind is not usual_kind(resource):
                    entry["kind"] = str(kind)
            if not is_healthy:
                entry["healthy"] = False
            yield entry
