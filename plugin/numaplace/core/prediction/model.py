"""The node as the kubelet is configured on it: all that does not change between two admissions."""

from __future__ import annotations

from dataclasses import dataclass, field

from numaplace.core.managers.admission import Scope
from numaplace.core.managers.cpu.options import CpuPolicyOptions
from numaplace.core.managers.cpu.policy import CpuPolicy, NoneCpuPolicy
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.cpu.topology import CpuTopology
from numaplace.core.managers.memory.hints import capacity_of
from numaplace.core.managers.memory.machine import MachineMemory, MemoryTable, NodeMemory
from numaplace.core.managers.memory.policies import MemoryPolicy, NoneMemoryPolicy
from numaplace.core.managers.memory.static import MAX_NUMA_NODES, PartialMemoryPolicy, StaticMemoryPolicy
from numaplace.core.model.names import ResourceName
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import V1_38, PolicyName, PolicyOptions
from numaplace.util.errors import InputError


@dataclass(frozen=True, slots=True)
class KubeletModel:
    """What is known about the kubelet. ``None`` for ``policy``, ``cpu`` or ``memory``: not known.

    ``problem`` is a clause that says why one of them is not. ``options`` are the Topology Manager's own.
    ``steerable`` are the resources whose published topology steering may change; hints of the others count
    all the same. ``hints_over_all_nodes``: as before 1.36, device hints name nodes without devices, too,
    which matters under ``best-effort`` only; which kubelet it is is not known (``Forecast.worse``).
    ``minor`` is the kubelet's minor version, 0 if it is not known. The devices of ``shared`` resources
    are shares of cards.
    """

    topology: NumaTopology
    policy: PolicyName | None
    scope: Scope = Scope.CONTAINER
    options: PolicyOptions = field(default_factory=PolicyOptions)
    cpu: CpuPolicy | None = None
    memory: MemoryPolicy | None = None
    steerable: frozenset[ResourceName] = frozenset()
    problem: str = ""
    hints_over_all_nodes: bool = False
    minor: int = 37
    shared: frozenset[ResourceName] = frozenset()

    @property
    def refuses(self) -> bool:
        return self.policy in (PolicyName.RESTRICTED, PolicyName.SINGLE_NUMA_NODE)


def model_of(view: NodeView, options: PolicyOptions | None = None) -> KubeletModel:
    """Return the managers that a view shows: the kubelet's, or numaplace's own under NRI."""
    allocatable, policy = view.allocatable, view.policy
    cpu: CpuPolicy | None = view.cpu_policy if allocatable.cpus else NoneCpuPolicy()
    if isinstance(cpu, StaticCpuPolicy) and view.nri:
        # The CPUs that numaplace keeps in the shared pool count as reserved.
        cpu = cpu_policy_from(allocatable, cpu.topology, options=cpu.options, static=True)
    return KubeletModel(
        view.topology,
        None if policy is None else policy.name,
        Scope.CONTAINER if policy is None else policy.scope,
        options or (policy and policy.scoring) or PolicyOptions(),
        cpu,
        memory_policy_from(
            allocatable, view.topology, static=bool(allocatable.memory), minor=view.kubelet_minor
        ),
    )


def cpu_policy_from(
    allocatable: Allocatable, topology: CpuTopology, *, options: CpuPolicyOptions, static: bool
) -> CpuPolicy | None:
    """Return the CPU manager's policy with the reservation that ``allocatable`` shows; None if it shows none.

    ``allocatable.cpus`` are all CPUs but the reserved ones under the static policy, and none under ``none``.
    """
    if static != bool(allocatable.cpus):
        return None
    if not static:
        return NoneCpuPolicy()
    reserved = topology.cpus - allocatable.cpus
    try:
        return StaticCpuPolicy.reserving(topology, options, count=len(reserved), reserved_cpus=reserved)
    except InputError:
        return None


def memory_policy_from(
    allocatable: Allocatable, topology: NumaTopology, *, static: bool, minor: int = 0
) -> MemoryPolicy | None:
    """Return the memory manager's policy on the memory that ``allocatable`` shows; None if it shows none.

    The kubelet reports one block per NUMA node and type under ``Static``, and none under ``None``.
    """
    if static != bool(allocatable.memory):
        return None
    tables: dict[int, dict[ResourceName, MemoryTable]] = {node: {} for node in topology.nodes}
    for block in allocatable.memory:
        if len(block.nodes) != 1 or block.nodes[0] not in tables:
            return None
        size = block.size_bytes
        tables[block.nodes[0]][block.type] = MemoryTable(total=size, allocatable=size, free=size)
    if static and len(tables) > MAX_NUMA_NODES:
        # No kubelet handles so many. With nri.memory, most have no memory to assign.
        part = MachineMemory({node: NodeMemory(found, (node,)) for node, found in tables.items() if found})
        return PartialMemoryPolicy(part, capacity_of(part))
    machine = MachineMemory({node: NodeMemory(found, (node,)) for node, found in tables.items()})
    if not static:
        return NoneMemoryPolicy(machine)
    return StaticMemoryPolicy(machine=machine, capacity=capacity_of(machine), since_1_38=minor >= V1_38)
