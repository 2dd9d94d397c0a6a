"""The emulator's Topology Manager, CPU manager and memory manager, built from ``numaplace.core.managers``.

If any container of a pod requests CPUs or memory, the emulator treats the pod as Guaranteed.
"""

from collections.abc import Collection, Mapping

from numaplace.core.managers.admission import NO_AFFINITY, Scope
from numaplace.core.managers.cpu.options import CpuPolicyOptions
from numaplace.core.managers.cpu.policy import CpuPolicy, NoneCpuPolicy
from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.managers.device_hints import container_device_hints, pod_device_hints
from numaplace.core.managers.device_manager import DeviceManager
from numaplace.core.managers.kubelet import StatefulProvider
from numaplace.core.managers.memory.hints import capacity_of
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.managers.memory.policies import MemoryPolicy, NoneMemoryPolicy
from numaplace.core.managers.memory.static import MemoryState, StaticMemoryPolicy
from numaplace.core.model.names import CPU, MEMORY, ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.merge import ProvidersHints
from numaplace.core.topology_manager.options import PolicyName
from numaplace.core.topology_manager.policy import merge
from numaplace.demo.emulator.values import ContainerSpec, EmulatedNode, PodSpec


class ResourceManagers:
    """Decides each container's NUMA affinity, and holds its exclusive CPUs and memory."""

    def __init__(self, node: EmulatedNode) -> None:
        self._node = node
        self._cpu_policy = _cpu_policy(node)
        self._memory_policy = _memory_policy(node)
        self._cpu = StatefulProvider[CpuState](self._cpu_policy)
        self._memory = StatefulProvider[MemoryState](self._memory_policy)
        self._pods: dict[PodUid, Pod] = {}
        self._affinity: Hint = NO_AFFINITY

    @property
    def allocatable_cpus(self) -> frozenset[int]:
        """All CPUs except the reserved ones. The set is empty without the static policy."""
        return self._cpu_policy.allocatable

    @property
    def allocatable_memory(self) -> tuple[MemoryBlock, ...]:
        """One block for each memory type and NUMA node. There are no blocks without the Static policy."""
        return self._memory_policy.allocatable()

    def cpus(self, pod: PodUid, container: str) -> frozenset[int]:
        return self._cpu.state.cpus(pod, container) or frozenset()

    def memory(self, pod: PodUid, container: str) -> tuple[MemoryBlock, ...]:
        return self._memory.state.assigned.get((pod, container), ())

    def release_inactive(self, active: Collection[PodUid]) -> None:
        for uid in self._pods.keys() - set(active):
            for container in self._pods.pop(uid).in_order:
                self._cpu.remove(uid, container.name)
                self._memory.remove(uid, container.name)

    def allocate(self, pod: PodUid, name: str) -> None:
        """Allocate a container's CPUs and memory with the affinity from the last call of ``decide``.

        Raises ``AllocationError``.
        """
        known = self._pods[pod]
        container = next(container for container in known.in_order if container.name == name)
        self._cpu.allocate(known, container, self._affinity)
        self._memory.allocate(known, container, self._affinity)

    def decide(
        self, uid: PodUid, spec: PodSpec, container: str, *, devices: DeviceManager, given: int | None
    ) -> tuple[bool, int | None]:
        """Return whether the container is admitted, and the bit mask of its NUMA nodes.

        If the node has no Topology Manager policy, the container is admitted with the mask ``given``.
        """
        pod = self._pods[uid] = _pod_of(uid, spec)
        policy = self._node.topology_policy or PolicyName.NONE
        if policy == PolicyName.NONE:
            self._affinity = NO_AFFINITY if given is None else Hint(given, preferred=True)
            return True, given
        first = pod.in_order[0].name == container
        if self._node.scope is Scope.POD and not first:
            return True, self._affinity.mask
        nodes = self._node.topology.nodes
        hints: ProvidersHints
        if self._node.scope is Scope.POD:
            hints = [
                pod_device_hints(devices, pod, numa_nodes=nodes),
                self._cpu.pod_hints(pod),
                self._memory.pod_hints(pod),
            ]
        else:
            one = next(known for known in pod.in_order if known.name == container)
            hints = [
                container_device_hints(devices, pod, one, numa_nodes=nodes),
                self._cpu.container_hints(pod, one),
                self._memory.container_hints(pod, one),
            ]
        result = merge(policy, hints, self._node.topology, self._node.options)
        self._affinity = result.hint
        return result.admit, result.hint.mask


def _cpu_policy(node: EmulatedNode) -> CpuPolicy:
    if not (node.static_cpus and any(node.topology.cpus.values())):
        return NoneCpuPolicy()
    details = {
        cpu: CpuDetail(numa=numa, socket=numa, core=cpu, uncore_cache=numa)
        for numa, cpus in node.topology.cpus.items()
        for cpu in cpus
    }
    return StaticCpuPolicy.reserving(
        CpuTopology.of(details),
        CpuPolicyOptions(),
        count=len(node.reserved_cpus),
        reserved_cpus=node.reserved_cpus,
    )


def _memory_policy(node: EmulatedNode) -> MemoryPolicy:
    amounts = {MEMORY: node.memory_bytes, **node.hugepages_bytes}
    if not node.static_memory:
        return NoneMemoryPolicy(machine_memory({one: {} for one in node.topology.nodes}, {}))
    sizes: Mapping[int, Mapping[ResourceName, int]] = {
        one: {type_: by_node[one] for type_, by_node in amounts.items() if by_node.get(one)}
        for one in node.topology.nodes
    }
    machine = machine_memory(sizes, {})
    return StaticMemoryPolicy(machine=machine, capacity=capacity_of(machine))


def _pod_of(uid: PodUid, spec: PodSpec) -> Pod:
    every = [one for one, _ in spec.in_admission_order]
    placed = any(one.cpus or one.memory_bytes or one.hugepages_bytes for one in every)
    made = [_container(one, kind, placed=placed) for one, kind in spec.in_admission_order]
    return Pod(
        uid,
        spec.namespace,
        spec.name,
        containers=tuple(one for one in made if one.kind is ContainerKind.APP),
        init_containers=tuple(one for one in made if one.kind is not ContainerKind.APP),
    )


def _container(spec: ContainerSpec, kind: ContainerKind, *, placed: bool) -> Container:
    amounts: dict[ResourceName, int] = {**spec.devices, **spec.hugepages_bytes}
    if placed:
        amounts |= {CPU: 1000 * spec.cpus or 1, MEMORY: spec.memory_bytes or 1}
    return Container(spec.name, amounts, amounts, kind)
