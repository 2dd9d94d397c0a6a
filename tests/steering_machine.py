"""Machines built from the ported kubelet managers, for the steering tests.

Tests fill a machine pod by pod, and read its state as PodResources would report it.

A pod's placement is measured by the real NUMA nodes of its resources, independently of the predictor.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from numaplace.core.managers.admission import Outcome, Scope, merge_of
from numaplace.core.managers.cpu.options import CpuPolicyOptions
from numaplace.core.managers.cpu.policy import NoneCpuPolicy
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.managers.device_manager import DeviceManager
from numaplace.core.managers.devices import natural_order
from numaplace.core.managers.kubelet import Kubelet, StatefulProvider, TopologyManager
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.managers.memory.policies import NoneMemoryPolicy
from numaplace.core.managers.memory.static import static_policy
from numaplace.core.model.device import Device
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import CPU, MEMORY, DeviceId, ResourceName
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.request import Request
from numaplace.core.prediction.state import ManagersState, StateUnknown, state_of
from numaplace.core.state.attribution import Specs
from numaplace.core.state.snapshot import Snapshot, build_snapshot
from numaplace.core.steering.known_state import known_state
from numaplace.core.steering.published_topology import published_devices
from numaplace.core.steering.turn import Turn, plan_turn
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions

GPU, VF, NIC = (ResourceName(f"example.com/{name}") for name in ("gpu", "vf", "nic"))
GIB = 1024**3

Withheld = Mapping[ResourceName, int]


@dataclass(frozen=True)
class Hardware:
    """A machine and its kubelet's configuration.

    ``cpus`` and ``memory_gib`` have an amount for each NUMA node; if one is empty, that manager is not
    static. Each NUMA node has one more core and 1 GiB more. One CPU of that core, and that GiB, are reserved.
    ``unpinned_gib`` is the physical memory, which counts without ``memory_gib``.
    """

    nodes: int = 2
    cpus: tuple[int, ...] = (8, 8)
    memory_gib: tuple[int, ...] = (16, 16)
    devices: Mapping[ResourceName, tuple[tuple[int, ...], ...]] = field(default_factory=dict)
    unhealthy: frozenset[DeviceId] = frozenset()
    policy: PolicyName = PolicyName.SINGLE_NUMA_NODE
    scope: Scope = Scope.CONTAINER
    options: PolicyOptions = field(default_factory=PolicyOptions)
    cpu_options: CpuPolicyOptions = field(default_factory=CpuPolicyOptions)
    steerable: frozenset[ResourceName] = frozenset((GPU, VF))
    hints_over_all_nodes: bool = False
    nodes_of_a_socket: int = 1
    threads: int = 1
    unpinned_gib: tuple[int, ...] = ()

    @cached_property
    def topology(self) -> NumaTopology:
        first, cpus = 0, {}
        for node in range(self.nodes):
            count = self.cpus[node] + self.threads if self.cpus else 2
            cpus[node] = frozenset(range(first, first + count))
            first += count
        return NumaTopology(tuple(range(self.nodes)), cpus)

    def cpu_policy(self):
        return self._cpu_policy

    def memory_policy(self):
        return self._memory_policy

    @cached_property
    def _cpu_policy(self):
        if not self.cpus:
            return NoneCpuPolicy()
        topology = self.topology
        details = {
            cpu: CpuDetail(node, node // self.nodes_of_a_socket, cpu - (cpu - min(cpus)) % self.threads, node)
            for node, cpus in topology.cpus.items()
            for cpu in cpus
        }
        reserved = frozenset(min(cpus) for cpus in topology.cpus.values())
        return StaticCpuPolicy.reserving(
            CpuTopology.of(details), self.cpu_options, count=len(reserved), reserved_cpus=reserved
        )

    @cached_property
    def _memory_policy(self):
        if not self.memory_gib:
            return NoneMemoryPolicy(machine_memory({node: {} for node in range(self.nodes)}, {}))
        sizes = {node: {MEMORY: (self.memory_gib[node] + 1) * GIB} for node in range(self.nodes)}
        return static_policy(machine_memory(sizes, {node: {MEMORY: GIB} for node in sizes}))

    @cached_property
    def device_tables(self) -> dict[ResourceName, dict[DeviceId, Device]]:
        tables: dict[ResourceName, dict[DeviceId, Device]] = {}
        for resource, all_nodes in self.devices.items():
            ids = [DeviceId(f"{resource.partition('/')[2]}{number}") for number in range(len(all_nodes))]
            tables[resource] = {
                id_: Device(id_, nodes, healthy=id_ not in self.unhealthy)
                for id_, nodes in zip(ids, all_nodes, strict=True)
            }
        return tables

    def steering_node(self) -> KubeletModel:
        return KubeletModel(
            self.topology,
            self.policy,
            self.scope,
            self.options,
            self.cpu_policy(),
            self.memory_policy(),
            self.steerable,
        ).with_sizes({node: {MEMORY: gib * GIB} for node, gib in enumerate(self.unpinned_gib)})


class Machine:
    """A kubelet that admits requests as pods.

    ``withheld`` arguments give, by resource, the mask of the NUMA nodes whose free devices are published
    without topology.
    """

    def __init__(self, hardware: Hardware, *, options: PolicyOptions | None = None) -> None:
        self.hardware = hardware
        self.topology = hardware.topology
        self.tables = hardware.device_tables
        self.cpu = StatefulProvider(hardware.cpu_policy())
        self.memory = StatefulProvider(hardware.memory_policy())
        self.devices = DeviceManager()
        merge = merge_of(hardware.policy, self.topology, options or hardware.options)
        self.kubelet = Kubelet(
            self.topology,
            topology_manager=TopologyManager(merge, hardware.scope),
            cpu=self.cpu,
            memory=self.memory,
            devices=self.devices,
            answer=lambda call, pod, container: natural_order(call.available)[: call.size],
            hints_over_all_nodes=hardware.hints_over_all_nodes,
        )
        self._node_of_cpu = self.topology.node_of_cpu()
        self.publish({})

    def publish(self, withheld: Withheld) -> None:
        for resource, table in self.tables.items():
            in_use, mask = self.devices.in_use(resource), withheld.get(resource, 0)
            devices = published_devices(table.values(), in_use=in_use, withheld=mask)
            self.devices.publish(resource, devices)

    def create(self, name: str, request: Request | Pod, *, withheld: Withheld | None = None) -> Outcome:
        if withheld:
            self.publish(withheld)
        pod = as_pod(name, request)
        outcome = self.kubelet.admit(pod)
        if outcome.admitted:
            self.kubelet.start(pod)
        if withheld:
            self.publish({})
        return outcome

    def turn(self, request: Request | Pod, settings: PlacementSettings) -> Turn:
        """Plan a new pod's turn, from what PodResources and the running pods' specs show."""
        node = self.hardware.steering_node()
        specs = {("default", uid): pod for uid, pod in self.kubelet.pods.items()}
        state = known_state(node, self.snapshot(), specs=Specs(specs, specs), unlisted={}, started_seconds=-1)
        return plan_turn(node, state, as_pod("planned", request), settings=settings)

    def steer(self, name: str, request: Request | Pod, settings: PlacementSettings) -> Outcome:
        """Admit and start a pod in its turn."""
        pod = as_pod(name, request)
        outcome = self.admit_in_turn(pod, self.turn(pod, settings))
        if outcome.admitted:
            self.kubelet.start(pod)
        return outcome

    def admit_in_turn(self, pod: Pod, turn: Turn) -> Outcome:
        """Publish each step's topology before the kubelet computes that container's hints."""
        sets = {step.container: step.decision.withheld for step in turn.steps}
        devices = self.kubelet.devices

        def container_hints(of, container):
            self.publish(sets.get(container.name, {}))
            return type(devices).container_hints(devices, of, container)

        devices.container_hints = container_hints
        self.publish(sets.get("", {}))
        outcome = self.kubelet.admit(pod)
        self.publish({})
        del devices.container_hints
        return outcome

    def delete(self, name: str) -> None:
        pod = self.kubelet.pods.get(PodUid(name))
        if pod is not None:
            self.kubelet.delete(pod)

    def copy(self, *, options: PolicyOptions | None = None) -> Machine:
        """Return a machine in the same state, by copying the managers' state."""
        other = Machine(self.hardware, options=options)
        other.cpu.state, other.memory.state = self.cpu.state, self.memory.state
        for uid, pod in self.kubelet.pods.items():
            other.kubelet.devices.active.add(uid)
            for container in pod.in_order:
                for resource, nodes in self.devices.held(uid, container.name).items():
                    other.devices.adopt(uid, container.name, resource=resource, nodes=nodes)
        return other

    def homes(self, name: str) -> list[frozenset[int]]:
        """Return the real NUMA nodes of each CPU, memory block and device that the pod has."""
        uid = PodUid(name)
        found: list[frozenset[int]] = []
        for container in self.kubelet.pods[uid].containers:
            found += [
                frozenset((self._node_of_cpu[cpu],)) for cpu in self.cpu.state.cpus(uid, container.name) or ()
            ]
            blocks = self.memory.state.assigned.get((uid, container.name), ())
            found += [frozenset(block.nodes) for block in blocks]
            for resource, ids in self.devices.held(uid, container.name).items():
                found += [frozenset(self.tables[resource][id_].nodes) for id_ in ids]
        return found

    def on_one_node(self, name: str) -> bool:
        """Return whether the whole pod is on one NUMA node. A device of two NUMA nodes counts for either."""
        return any(all(node in home for home in self.homes(name)) for node in self.topology.nodes)

    def allocatable(self) -> Allocatable:
        foreign = {resource for resource in self.tables if resource not in self.hardware.steerable}
        blocks = tuple(
            DeviceBlock(resource, (id_,), device.nodes)
            for resource in sorted(foreign)
            for id_, device in self.tables[resource].items()
            if device.healthy
        )
        return Allocatable(blocks, self.cpu.policy.allocatable, self.memory.policy.allocatable())

    def snapshot(self) -> Snapshot:
        """Return what PodResources shows, as the daemon reads it."""
        return build_snapshot(
            topology=self.topology,
            allocatable=self.allocatable(),
            pods=[self._use(uid) for uid in self.kubelet.pods],
            devices={one: table for one, table in self.tables.items() if one in self.hardware.steerable},
            taken_at_seconds=0.0,
        )

    def _use(self, uid: PodUid) -> PodUse:
        containers = tuple(
            ContainerUse(
                one.name,
                tuple(
                    DeviceBlock(resource, tuple(ids))
                    for resource, ids in self.devices.held(uid, one.name).items()
                ),
                self.cpu.state.cpus(uid, one.name) or frozenset(),
                self.memory.state.assigned.get((uid, one.name), ()),
            )
            for one in self.kubelet.pods[uid].containers
        )
        return PodUse("default", uid, containers)

    def state(self) -> ManagersState | StateUnknown:
        node = self.hardware.steering_node()
        return state_of(self.snapshot(), cpu=node.cpu, memory=node.memory)


def as_pod(name: str, request: Request | Pod) -> Pod:
    return replace(request if isinstance(request, Pod) else request.pod(), uid=PodUid(name), name=name)


def per_node(*counts: int) -> tuple[tuple[int, ...], ...]:
    """Return the NUMA nodes of a list of devices, with ``counts[n]`` devices on NUMA node n."""
    return tuple((node,) for node, count in enumerate(counts) for _ in range(count))


def request(**amounts: int) -> Request:
    """Return a one-container request; ``gpu``, ``vf``, ``nic``, ``cpu``, and ``memory`` in GiB."""
    names = {"gpu": GPU, "vf": VF, "nic": NIC, "cpu": CPU, "memory": MEMORY}
    return Request.of(
        {names[key]: amount * (GIB if key == "memory" else 1) for key, amount in amounts.items()}
    )


def pick(outcome: Outcome) -> tuple[int, ...] | None:
    """Return the NUMA nodes of the pod's last affinity, or None if the pod was rejected."""
    if not outcome.admitted:
        return None
    last = list(outcome.affinities.values())[-1]
    return () if last.mask is None else nodes_of(last.mask)
