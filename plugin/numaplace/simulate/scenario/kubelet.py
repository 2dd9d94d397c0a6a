"""The ``kubelet`` section: the keys of KubeletConfiguration that the resource managers read.

A whole file of a kubelet is valid here: what plays no part for its managers is passed over.
"""

from __future__ import annotations

from collections.abc import Iterator

from numaplace.engine.options import PolicyName
from numaplace.managers.admission import Scope
from numaplace.managers.cpu.policy import CPU_POLICIES
from numaplace.managers.memory.policies import MEMORY_POLICIES
from numaplace.managers.memory.reserved import MemoryReservation, parse_threshold
from numaplace.managers.node_fit import DEFAULT_MAX_PODS
from numaplace.model.names import CPU, MEMORY, ResourceName
from numaplace.reading.keys import Keys
from numaplace.reading.kinds import BOOL, TEXT, Kind, choice, integer
from numaplace.reading.kubernetes_fields import FEATURE_GATES, KUBELET_CONFIGURATION, LOCKED_OFF, LOCKED_ON
from numaplace.reading.names import CPU_LIST, NUMA_NODE
from numaplace.reading.readers import Leaf
from numaplace.simulate.scenario.amounts import read_amounts
from numaplace.simulate.scenario.records import KubeletSettings

GATES = (
    "TopologyManagerPolicyAlphaOptions",
    "TopologyManagerPolicyBetaOptions",
    "CPUManagerPolicyAlphaOptions",
    "CPUManagerPolicyBetaOptions",
)
KNOWN_GATES = FEATURE_GATES | LOCKED_ON | LOCKED_OFF
NOT_MODELLED = {
    "PodLevelResourceManagers": True,
    "PodLevelResources": False,
    "AllAlpha": True,
    "AllBeta": False,
}
"""Gates, and the value of each with which the managers do something else."""
RESERVATION_KEYS = ("systemReserved", "kubeReserved", "evictionHard")
EVICTION_SIGNALS = (
    "nodefs.available",
    "nodefs.inodesFree",
    "imagefs.available",
    "imagefs.inodesFree",
    "containerfs.available",
    "containerfs.inodesFree",
    "pid.available",
)
PODS = integer(0, 1_000_000)


THRESHOLD: Kind[int | float | None] = Kind(
    "a quantity such as 100Mi, or a percentage such as 5%", parse_threshold
)


def read_kubelet(keys: Keys) -> KubeletSettings:
    gates, note = _gates(keys)
    settings = KubeletSettings(
        topology_policy=keys.value("topologyManagerPolicy", choice(PolicyName), PolicyName.NONE),
        scope=keys.value("topologyManagerScope", choice(Scope), Scope.CONTAINER),
        topology_options=keys.texts("topologyManagerPolicyOptions", TEXT),
        cpu_policy=keys.value("cpuManagerPolicy", choice(CPU_POLICIES), "none"),
        cpu_options=keys.texts("cpuManagerPolicyOptions", TEXT),
        memory_policy=keys.value("memoryManagerPolicy", choice(MEMORY_POLICIES), "None"),
        reserved_cpus=keys.value("reservedSystemCPUs", CPU_LIST, frozenset()),
        reserved_memory=tuple(_reservations(keys)),
        system_reserved=_reserved(keys, "systemReserved"),
        kube_reserved=_reserved(keys, "kubeReserved"),
        hard_eviction=_hard_eviction(keys),
        states_reservation=any(name in keys.section.entries for name in RESERVATION_KEYS),
        max_pods=keys.value("maxPods", PODS, DEFAULT_MAX_PODS),
        pods_per_core=keys.value("podsPerCore", PODS, 0),
        gates=gates,
        note=note,
        places=dict(keys.section.key_where),
    )
    keys.pass_over(KUBELET_CONFIGURATION)
    keys.refuse_rest()
    return settings


def _reservations(keys: Keys) -> Iterator[MemoryReservation]:
    for one in keys.mappings("reservedMemory"):
        node = one.required("numaNode", NUMA_NODE, 0)
        limits = one.mapping("limits", required="a mapping such as {memory: 1Gi}")
        amounts = {} if limits is None else read_amounts(limits, also="memory, hugepages-<size>")
        one.refuse_rest()
        yield MemoryReservation(node, amounts)


def _reserved(keys: Keys, name: str) -> dict[ResourceName, int]:
    """Return the CPUs and memory of a reservation; nothing else can be reserved (``parseResourceList``)."""
    opened = keys.mapping(name)
    if opened is None:
        return {}
    amounts = read_amounts(opened, ignored=("ephemeral-storage", "pid"))
    for resource in amounts.keys() - {CPU, MEMORY}:
        opened.problem("cannot be reserved: allowed are cpu, memory, ephemeral-storage, pid", name=resource)
    return amounts


def _hard_eviction(keys: Keys) -> int | float | None:
    """Return the threshold of ``memory.available``; the other signals do not concern NUMA nodes."""
    opened = keys.mapping("evictionHard")
    if opened is None:
        return None if "evictionHard" not in keys.section.entries else 0
    merged = keys.value("mergeDefaultEvictionSettings", BOOL, default=False)
    threshold = opened.value("memory.available", THRESHOLD, None if merged else 0)
    for name in EVICTION_SIGNALS:
        opened.take(name)
    opened.refuse_rest()
    return threshold


def _gates(keys: Keys) -> tuple[dict[str, bool], str]:
    """Return the gates that the managers ask, and a note that names those that play no part here."""
    opened = keys.mapping("featureGates")
    gates: dict[str, bool] = {}
    others: list[str] = []
    if opened is None:
        return gates, ""
    for name, node in opened.section.entries.items():
        if name not in KNOWN_GATES:
            continue
        opened.done.add(name)
        on = opened.read(Leaf(BOOL), node, name=name, default=False)
        if name in GATES:
            gates[name] = on
        elif name in LOCKED_ON | LOCKED_OFF and on != (name in LOCKED_ON):
            state = "on" if name in LOCKED_ON else "off"
            opened.problem(f"is always {state}: a kubelet would not start", name=name)
        elif NOT_MODELLED.get(name) == on:
            opened.problem("would change the result, and is not modelled", name=name)
        else:
            others.append(name)
    opened.pass_over(KNOWN_GATES)
    opened.refuse_rest(also="the kubelet's feature gates")
    return (
        gates,
        f"{opened.where}: {opened.key}: no effect on placement: {', '.join(others)}" if others else "",
    )
