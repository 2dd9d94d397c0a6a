"""Writes a simulator scenario for a machine that was read from a topology file.

Facts that the file lacks are assumed, and the scenario has a note for each assumption.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import combinations, count, islice, product
from typing import Any

from numaplace.config.yamlfile.document import yaml_comment, yaml_text
from numaplace.core.model.kinds import usual_kind
from numaplace.core.model.names import MEMORY, ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.quantity import binary_text
from numaplace.core.model.ranges import ranges
from numaplace.core.model.text import counted, listed
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Scenario
from numaplace.simulate.topology.hardware import Hardware
from numaplace.simulate.topology.workload import TypicalWorkload, typical_workload

_ASSUMED_CPUS, _ASSUMED_MEMORY_BYTES = 32, 256 << 30
_KUBELET = "Assuming the kubelet's defaults: no Topology Manager policy, and no exclusive CPUs."


@dataclass(frozen=True, slots=True)
class TopologyScenario:
    """A scenario in two forms: ``document`` has its plain YAML values, and ``parsed`` is ready to simulate.

    ``parsed.notes`` state the assumptions. If pods request NICs as well as GPUs, ``without_nics`` is the same
    scenario without the requests for NICs. ``story`` describes the pods in a sentence. ``goal`` is the Helm
    chart's name for the placement strategy: ``pack`` or ``spread``.
    """

    title: str
    story: str
    goal: str
    document: dict[str, Any]
    parsed: Scenario
    without_nics: Scenario | None

    def text(self) -> str:
        """Return the file as YAML, with the title and the assumptions as comments."""
        return "".join(map(yaml_comment, (self.title, *self.parsed.notes))) + yaml_text(self.document)


def scenario_of(hardware: Hardware, *, source: str) -> TopologyScenario:
    """Return the machine's scenario.

    Raises ``ScenarioError`` if the topology file contradicts itself, for example by listing a CPU in two
    cores.
    """
    hardware = _with_memory(_with_cpus(hardware))
    workload = typical_workload(hardware)
    node = _node(hardware) | {"devices": list(_devices(workload)), "links": list(_links(hardware, workload))}
    document = {
        "node": {key: value for key, value in node.items() if value},
        "placement": {"goal": workload.goal},
        "steps": _steps(workload.pods),
    }
    devices = [*some for some in workload.resources.values()]
    notes = list(hardware.notes)
    if len(hardware.nodes) > 2 and not node["distances"]:
        notes.append("Assuming equal distances between the NUMA nodes.")
    if unlocated := [device.id for device in devices if device.numa is None]:
        notes.append(
            f"The NUMA node of {listed(unlocated)} is unknown: such devices never make a container count as "
            "split across NUMA nodes."
        )
    parsed = parse_scenario(yaml_text(document), source=f"the scenario of {source}")
    gpus = len(hardware.of_kind(DeviceKind.GPU))
    title = (
        f"A machine with {counted(len(hardware.nodes), 'NUMA node')}, {counted(gpus, 'GPU')} and "
        f"{counted(len(devices) - gpus, 'NIC')}. Pods and resource names are examples."
    )
    parsed = replace(parsed, notes=(*notes, *workload.notes, _KUBELET, *parsed.notes))
    without_nics = None
    if workload.pods_without_nics != workload.pods:
        text = yaml_text(document | {"steps": _steps(workload.pods_without_nics)})
        without_nics = parse_scenario(text, source=f"the scenario of {source}")
    return TopologyScenario(title, workload.story, workload.goal, document, parsed, without_nics)


def _steps(pods: Mapping[str, Mapping[str, Any]]) -> list[dict[str, Any]]:
    return [
        {"create": {"name": name, "containers": [{"name": "main", **amounts}]}}
        for name, amounts in pods.items()
    ]


def _with_cpus(hardware: Hardware) -> Hardware:
    """Give assumed CPUs to each NUMA node that has no CPUs of its own.

    That includes a NUMA node whose CPUs overlap those of an earlier NUMA node, because some cloud providers'
    files repeat the same CPU mask for all NUMA nodes.
    """
    unused = (cpu for cpu in count() if not any(cpu in node.cpus for node in hardware.nodes))
    size = max(len(node.cpus) for node in hardware.nodes) or _ASSUMED_CPUS
    taken: set[int] = set()
    nodes, assumed = [], []
    for node in hardware.nodes:
        if node.cpus and taken.isdisjoint(node.cpus):
            taken |= node.cpus
            nodes.append(node)
        else:
            assumed.append(node.id)
            nodes.append(replace(node, cpus=frozenset(islice(unused, size))))
    if not assumed:
        return hardware
    note = f"The file has no separate CPUs for NUMA {ranges(assumed)}: assuming {size} for each NUMA node."
    return replace(hardware, nodes=tuple(nodes), notes=(*hardware.notes, note))


def _with_memory(hardware: Hardware) -> Hardware:
    assumed = [node.id for node in hardware.nodes if not node.sizes]
    if not assumed:
        return hardware
    nodes = tuple(
        replace(node, sizes=node.sizes or {MEMORY: _ASSUMED_MEMORY_BYTES}) for node in hardware.nodes
    )
    size = binary_text(_ASSUMED_MEMORY_BYTES)
    note = f"The file has no memory for NUMA {ranges(assumed)}: assuming {size} for each NUMA node."
    return replace(hardware, nodes=nodes, notes=(*hardware.notes, note))


def _node(hardware: Hardware) -> dict[str, Any]:
    ids = [node.id for node in hardware.nodes]
    distances = []
    if all(pair in hardware.distances for pair in product(ids, ids)):
        distances = [[hardware.distances[node, other] for other in ids] for node in ids]
    groups = hardware.cpu_groups
    cpu_topology = {
        "sockets": {id_: ranges(cpus) for id_, cpus in groups.sockets.items()},
        "uncoreCaches": {id_: ranges(cpus) for id_, cpus in groups.uncore_caches.items()},
        "cores": list(map(ranges, groups.cores)),
    }
    return {
        "numaNodes": [
            {"id": node.id, "cpus": ranges(node.cpus)}
            | {str(name): binary_text(size) for name, size in node.sizes.items()}
            for node in hardware.nodes
        ],
        "distances": distances,
        "cpuTopology": {key: value for key, value in cpu_topology.items() if value},
    }


def _devices(workload: TypicalWorkload) -> Iterator[dict[str, Any]]:
    for resource, devices in workload.resources.items():
        for device in devices:
            entry: dict[str, Any] = {"resource": resource, "numa": device.numa}
            entry |= {"count": workload.vfs, "group": device.id} if workload.vfs else {"ids": [device.id]}
            entry["pciPath"] = list(device.path)
            if device.kind is not usual_kind(ResourceName(resource)):
                entry["kind"] = str(device.kind)
            yield entry


def _links(hardware: Hardware, workload: TypicalWorkload) -> Iterator[dict[str, Any]]:
    """Yield an entry of ``links`` for each group of GPUs whose pairs all have the same number of links.

    GPUs behind an NVSwitch form one group. GPUs with NVLink bridges form one group for each bridge.
    """
    left = dict(hardware.links)
    for resource, devices in workload.resources.items():
        gpus = [device.id for device in devices if device.kind is DeviceKind.GPU]
        for pair in combinations(gpus, 2):
            if not (links := left.get(frozenset(pair))):
                continue
            group = list(pair)
            for gpu in gpus:
                if gpu not in group and all(left.get(frozenset((gpu, one))) == links for one in group):
                    group.append(gpu)
            for written in combinations(group, 2):
                del left[frozenset(written)]
            yield {"resource": resource, "ids": group, "count": links}
