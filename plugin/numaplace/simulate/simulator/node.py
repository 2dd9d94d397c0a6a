"""The simulated node: the kubelet's managers with their current state, and what they have allocated."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from numaplace.core.managers.admission import Hints, Merge, Scope
from numaplace.core.managers.cpu.bits import bits_of
from numaplace.core.managers.cpu.policy import NoneCpuPolicy
from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.device_manager import DeviceManager
from numaplace.core.managers.devices import natural_order
from numaplace.core.managers.kubelet import Answer, Kubelet, StatefulProvider, TopologyManager
from numaplace.core.managers.memory.policies import NoneMemoryPolicy
from numaplace.core.managers.memory.static import MemoryState
from numaplace.core.model.device import Device
from numaplace.core.model.names import CPU, MARKER, DeviceId, IdsByResource, ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid
from numaplace.core.model.podresources import (
    Allocatable,
    ContainerUse,
    DeviceBlock,
    MemoryBlock,
    PodUse,
    ids_by_resource,
)
from numaplace.core.pinning.allocator import NO_MEMORY
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld
from numaplace.core.state.pod_totals import ContributionCache
from numaplace.core.state.snapshot import Snapshot, build_snapshot
from numaplace.core.state.view import NodeView
from numaplace.core.steering.published_topology import published_devices
from numaplace.core.topology_manager.hint import Hint
from numaplace.simulate.scenario.records import Health, Held, Machine
from numaplace.simulate.simulator.managers import Managers
from numaplace.simulate.simulator.results import HeldDevices, NodeUse

Allocated = Callable[[Pod, Container], None]
ANONYMOUS = "allocated"
"""The name of the mock container that holds the resources of an entry in a scenario's ``allocated``."""


class SimulatedNode:
    """One node. Its ``kubelet`` admits and deletes pods. The methods read allocations or change devices.

    ``allocated`` is called for each container as soon as it has all its resources.
    """

    def __init__(
        self,
        managers: Managers,
        machine: Machine,
        *,
        merge: Merge | None,
        scope: Scope,
        answer: Answer,
        allocated: Allocated,
    ) -> None:
        self.topology = managers.topology
        self.cpu: StatefulProvider[CpuState] = StatefulProvider(managers.cpu)
        self.memory = _LastProvider(managers, allocated)
        self.devices = DeviceManager()
        self.cpu_policy, self.memory_policy = managers.cpu, managers.memory
        self._kept = frozenset[int]() if managers.allocator is None else managers.allocator.kept_cpus
        self._hardware: dict[ResourceName, dict[DeviceId, Device]] = {}
        self.withheld = NOTHING_WITHHELD
        self.located = machine.located
        for resource, devices in sorted(machine.devices.items()):
            self._hardware[resource] = {device.id: device for device in devices}
            self.devices.publish(resource, devices)
        self.kubelet = Kubelet(
            managers.topology,
            topology_manager=TopologyManager(merge, scope),
            cpu=self.cpu if managers.allocator is None else StatefulProvider(NoneCpuPolicy()),
            memory=self.memory
            if managers.allocator is None
            else StatefulProvider(NoneMemoryPolicy(NO_MEMORY)),
            devices=self.devices,
            answer=answer,
            fit=managers.fit,
        )
        self._node_of_cpu = managers.topology.node_of_cpu()
        # The kubelet does not report CPUs and memory that numaplace assigns.
        self._allocatable = Allocatable()
        if managers.allocator is None:
            self._allocatable = Allocatable(
                cpus=managers.cpu.allocatable, memory=managers.memory.allocatable()
            )
        self._listed: dict[PodUid, PodUse] = {}
        self._cache = ContributionCache()

    def adopt(self, uid: PodUid, held: Held) -> None:
        """Record a container's initial allocations. CPUs and memory count only if a manager assigns them."""
        holder = (uid, held.container)
        if held.cpus and isinstance(self.cpu_policy, StaticCpuPolicy):
            self.cpu.state = self.cpu.state.with_assigned(holder, bits_of(held.cpus))
        for block in held.memory if self.memory_policy.allocatable() else ():
            state = self.memory.state
            self.memory.state = replace(
                state,
                machine=state.machine.assign(block.nodes, block.type, size_bytes=block.size_bytes),
                assigned={**state.assigned, holder: (*state.assigned.get(holder, ()), block)},
            )
        for resource, ids in held.devices.items():
            nodes = {id_: self.nodes_of(resource, id_) for id_ in ids}
            self.devices.adopt(uid, held.container, resource=resource, nodes=nodes)

    def snapshot(self, admitting: Pod, offered: IdsByResource | None = None) -> Snapshot:
        """Return the state that the daemon would build from PodResources and its own Allocate calls."""
        self._listed = {
            uid: self._listed.get(uid) or self._list(uid, self.kubelet.pods.get(uid))
            for uid in sorted(self.kubelet.devices.active - {admitting.uid})
        }
        return build_snapshot(
            topology=self.topology,
            allocatable=self._allocatable,
            pods=(*self._listed.values(), self._list(admitting.uid, admitting)),
            devices=self._hardware,
            granted={resource: self.devices.in_use(resource) for resource in self._hardware},
            offered=offered or {},
            taken_at_seconds=0.0,
            cache=self._cache,
        )

    def _list(self, uid: PodUid, pod: Pod | None) -> PodUse:
        containers = []
        for container in pod.in_order if pod else [Container(ANONYMOUS)]:
            if container.kind is not ContainerKind.INIT:
                name = container.name
                devices = tuple(
                    DeviceBlock(kind, tuple(ids)) for kind, ids in self.devices.held(uid, name).items()
                )
                containers.append(
                    ContainerUse(name, devices, self.held_cpus(uid, name), self.held_memory(uid, name))
                )
        return PodUse(*(pod.key if pod else ("", uid)), tuple(containers))

    def view(self) -> NodeView:
        """Return a view of all allocations, including those of finished init containers.

        The view has no Topology Manager policy.
        """
        pods = []
        for uid in sorted(self.kubelet.devices.active):
            pod = self.kubelet.pods.get(uid)
            containers = self._list(uid, pod).containers
            for name in (
                (one.name for one in pod.init_containers if one.kind is ContainerKind.INIT) if pod else ()
            ):
                cpus = self.held_cpus(uid, name).difference(*(one.cpus for one in containers))
                taken = ids_by_resource(block for one in containers for block in one.devices)
                devices = tuple(
                    DeviceBlock(kind, tuple(ids.keys() - taken.get(kind, set())))
                    for kind, ids in self.devices.held(uid, name).items()
                )
                containers += (ContainerUse(name, devices, cpus),)
            pods.append(PodUse(*(pod.key if pod else ("", uid)), containers))
        cpu = self.cpu_policy
        allocatable = Allocatable(cpus=cpu.allocatable - self._kept, memory=self.memory_policy.allocatable())
        view = NodeView.of(
            self.topology, allocatable, pods, devices=dict(self._hardware), located=self.located
        )
        return replace(view, cpu_policy=cpu if isinstance(cpu, StaticCpuPolicy) else None)

    def hardware(self, resource: ResourceName) -> Mapping[DeviceId, Device]:
        """Return the resource's devices with their real NUMA nodes, even if ``publish`` has hidden them."""
        return self._hardware.get(resource, {})

    def set_health(self, change: Health) -> None:
        ids = frozenset(change.ids)
        self._hardware[change.resource] = {
            id_: replace(device, healthy=change.healthy) if id_ in ids else device
            for id_, device in self.hardware(change.resource).items()
        }
        self._publish(change.resource)

    def publish(self, withheld: Withheld) -> None:
        """Send new device lists to the kubelet, which hide the topology of some devices (``core.steering``).

        ``withheld`` names NUMA nodes for each resource. The free devices on these NUMA nodes are listed
        without topology. ``MARKER``, the placeholder device for pods without real devices, is skipped,
        because the simulated node has no device list for it.
        """
        concerned = self.withheld.keys() | withheld.keys()
        self.withheld = withheld
        for resource in concerned - {MARKER}:
            self._publish(resource)

    def true_device_hints(self, pod: Pod, container: Container | None) -> Hints:
        """Return the device manager's hints for a container or the whole pod, as if nothing were withheld."""
        withheld, provider = self.withheld, self.kubelet.devices
        self.publish(NOTHING_WITHHELD)
        hints = provider.pod_hints(pod) if container is None else provider.container_hints(pod, container)
        self.publish(withheld)
        return hints

    def _publish(self, resource: ResourceName) -> None:
        devices, in_use = self._hardware[resource].values(), self.devices.in_use(resource)
        shown = published_devices(devices, in_use=in_use, withheld=self.withheld.get(resource, 0))
        self.devices.publish(resource, shown)

    def held_cpus(self, uid: PodUid, container: str) -> frozenset[int]:
        return self.cpu.state.cpus(uid, container) or frozenset()

    def held_memory(self, uid: PodUid, container: str) -> tuple[MemoryBlock, ...]:
        blocks = self.memory_policy.blocks(self.memory.state, uid, container)
        return tuple(sorted(blocks, key=lambda block: (block.type, block.nodes)))

    def devices_of(self, pod: Pod) -> dict[str, IdsByResource]:
        """Return the devices of the pod's containers, by name."""
        return {
            name: {resource: frozenset(ids) for resource, ids in self.devices.held(pod.uid, name).items()}
            for name in self.devices.containers_of(pod.uid)
        }

    def held_devices(self, uid: PodUid, container: str) -> dict[ResourceName, HeldDevices]:
        held = self.devices.held(uid, container)
        return {
            resource: HeldDevices(
                tuple(natural_order(held[resource])),
                tuple(self.nodes_of(resource, id_) for id_ in natural_order(held[resource])),
            )
            for resource in sorted(held)
        }

    @property
    def reserved_in_use(self) -> frozenset[int]:
        """The reserved CPUs that containers hold anyway, as can happen when the kubelet takes whole cores."""
        return self._exclusive_cpus - self.cpu_policy.allocatable

    @property
    def _exclusive_cpus(self) -> frozenset[int]:
        return frozenset().union(*self.cpu.state.assigned.values())

    def nodes_of_cpus(self, cpus: frozenset[int]) -> tuple[int, ...]:
        return tuple(sorted(self._per_node(cpus)))

    def nodes_of(self, resource: ResourceName, id_: DeviceId) -> tuple[int, ...]:
        device = self.hardware(resource).get(id_)
        return () if device is None else device.nodes

    def use(self) -> tuple[NodeUse, ...]:
        amounts = tuple(self._amounts())
        return tuple(
            NodeUse(
                node,
                {resource: allocatable.get(node, 0) for resource, allocatable, _ in amounts},
                {resource: allocated.get(node, 0) for resource, _, allocated in amounts},
            )
            for node in self.topology.nodes
        )

    def _amounts(self) -> Iterator[tuple[ResourceName, Mapping[int, int], Mapping[int, int]]]:
        """Yield (resource, allocatable by node, allocated by node)."""
        allocatable = self.cpu_policy.allocatable - self._kept
        if allocatable:
            yield CPU, self._per_node(allocatable), self._per_node(self._exclusive_cpus & allocatable)
        if self.memory_policy.allocatable():
            nodes = self.memory.state.machine.nodes
            for type_ in sorted({*node.tables for node in nodes.values()}):
                tables = {id_: node.table(type_) for id_, node in nodes.items()}
                yield (
                    type_,
                    {id_: table.allocatable for id_, table in tables.items()},
                    {id_: table.reserved for id_, table in tables.items()},
                )
        for resource in sorted(self.devices.resources):
            devices = self.hardware(resource)
            in_use = self.devices.in_use(resource)
            yield (
                resource,
                _devices_per_node(device for device in devices.values() if device.healthy),
                _devices_per_node(devices[id_] for id_ in in_use if id_ in devices),
            )

    def _per_node(self, cpus: frozenset[int]) -> Mapping[int, int]:
        return Counter(self._node_of_cpu[cpu] for cpu in cpus)


class _LastProvider(StatefulProvider[MemoryState]):
    """The memory manager. It allocates last, so it can report that a container has all its resources."""

    def __init__(self, managers: Managers, allocated: Allocated) -> None:
        super().__init__(managers.memory)
        self._allocated = allocated

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        super().allocate(pod, container, affinity)
        self._allocated(pod, container)


def _devices_per_node(devices: Iterator[Device]) -> Mapping[int, int]:
    return Counter(node for device in devices for node in device.nodes)
