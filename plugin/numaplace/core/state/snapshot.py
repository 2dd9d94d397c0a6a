"""Tells the scores how much of each resource is in use on any set of NUMA nodes, at one moment.

A device is in use if the response to the PodResources List call (the *List*) shows it. A device that
numaplace has returned in an Allocate response is granted, and is in use even before a List shows it. A
device that the kubelet names as available in a GetPreferredAllocation call is offered, and always counts as
free.

Init containers are never listed (kubernetes/kubernetes#126765), so their devices are known only from grants.
Only exclusive CPUs count, because the shared pool is not reported (kubernetes/kubernetes#102190).
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from numaplace.core.model.device import Device
from numaplace.core.model.mask import nodes_of, width
from numaplace.core.model.names import CPU, DeviceId, IdsByResource, ResourceName
from numaplace.core.model.podresources import Allocatable, ContainerUse, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.capacity import EMPTY_TABLE, NodeCapacity, known_mask
from numaplace.core.state.doubts import NO_DOUBTS, Doubts
from numaplace.core.state.pod_totals import ContributionCache, ResourceState, Totals
from numaplace.core.state.usage import NO_USAGE, DeviceState, Tally, Usage, node_memory, tally_of

NO_STATE = ResourceState(EMPTY_TABLE, frozenset(), Tally())
NOTHING_HELD: IdsByResource = {}

Held = tuple[ResourceName, int, int]
"""A resource, the bit mask of its NUMA nodes (0 if it has none), and an amount.

For a memory block that spans several NUMA nodes, the amount is the block's total size.
"""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The allocation state at ``taken_at_seconds`` of the caller's monotonic clock."""

    topology: NumaTopology
    taken_at_seconds: float
    pods: tuple[PodUse, ...] = ()
    tallies: Mapping[ResourceName, Tally] = frozendict()
    """The allocatable and allocated exclusive CPUs, bytes or devices of each resource."""
    device_states: Mapping[ResourceName, ResourceState] = frozendict()
    """The state of the individual devices of each device resource."""
    cpu_masks: Mapping[int, int] = field(default=frozendict(), repr=False)
    memory_groups: frozenset[int] = frozenset()
    """A mask for each group of two or more NUMA nodes across which a container has memory.

    The kubelet uses such a group as a whole or not at all (``calculateHints``).
    """
    reserved_in_use: frozenset[int] = frozenset()
    """Exclusive CPUs that containers hold although they are not allocatable. ``tallies`` omits them.

    The kubelet may assign them if a core is partly reserved or offline.
    """
    doubts: Doubts = NO_DOUBTS
    """The free devices that may be broken, because a pod has just failed on them."""
    _devices: dict[ResourceName, Mapping[DeviceId, DeviceState]] = field(
        default_factory=dict, compare=False, repr=False, init=False
    )

    @property
    def resources(self) -> tuple[ResourceName, ...]:
        return tuple(sorted(self.tallies))

    def usage(self, resource: ResourceName, mask: int) -> Usage:
        tally = self.tallies.get(resource)
        return NO_USAGE if tally is None else tally.usage(mask)

    def per_node(self, resource: ResourceName) -> Mapping[int, Usage]:
        """Return the usage of each NUMA node. A device of several NUMA nodes counts on each of them."""
        return {node: self.usage(resource, 1 << node) for node in self.topology.nodes}

    def nodes_large_enough(self, amounts: Mapping[ResourceName, int]) -> list[int]:
        """Return the NUMA nodes that could each hold all these amounts if they were empty."""
        return [
            node
            for node in self.topology.nodes
            if all(self.usage(name, 1 << node).allocatable >= amount for name, amount in amounts.items())
        ]

    def off_nodes(self, resource: ResourceName) -> Usage:
        """Return the usage of the devices without a NUMA node. The method ``usage`` never counts them."""
        state = self.device_states.get(resource, NO_STATE)
        devices = {device for device, mask in state.table.healthy.items() if not mask}
        return Usage(len(devices), len(devices & state.in_use))

    def in_use(self, resource: ResourceName) -> frozenset[DeviceId]:
        """Return the ids in use, unhealthy and unknown devices included."""
        return self.device_states.get(resource, NO_STATE).in_use

    def devices(self, resource: ResourceName) -> Mapping[DeviceId, DeviceState]:
        """Return the state of each device. An unknown device that is in use counts as unhealthy."""
        found = self._devices.get(resource)
        if found is None:
            found = self._devices[resource] = self._states_of(resource)
        return found

    def largest_single_node_fit(self, resource: ResourceName) -> int:
        return max((usage.free for usage in self.per_node(resource).values()), default=0)

    def containers_per_node(self) -> Mapping[int, int]:
        """Return how many containers have resources on each NUMA node (KEP-6007, ``numa_container_count``).

        A container counts on every NUMA node of its devices, exclusive CPUs and memory.
        """
        counts = dict.fromkeys(self.topology.nodes, 0)
        for pod in self.pods:
            for container in pod.containers:
                for node in nodes_of(self.container_mask(container)):
                    counts[node] += 1
        return counts

    def container_mask(self, container: ContainerUse) -> int:
        mask = 0
        for _, nodes, _ in self.held(container):
            mask |= nodes
        return mask

    def held(self, container: ContainerUse) -> Iterator[Held]:
        """Yield each device, exclusive CPU and block of memory of the container."""
        known = self.topology.mask
        seen = set()
        for block in container.devices:
            table = self.device_states.get(block.resource, NO_STATE).table
            for device in block.ids:
                state = table.free.get(device)
                if state is not None and state.mask & (state.mask - 1):
                    # The kubelet lists a device once for each of its NUMA nodes.
                    if (block.resource, device) in seen:
                        continue
                    seen.add((block.resource, device))
                yield block.resource, known_mask(block.nodes, known) if state is None else state.mask, 1
        for cpu in container.cpus:
            yield CPU, self.cpu_masks.get(cpu, 0), 1
        for memory in container.memory:
            if memory.size_bytes > 0:
                yield memory.type, known_mask(memory.nodes, known), memory.size_bytes

    def age_seconds(self, now_seconds: float) -> float:
        return max(0.0, now_seconds - self.taken_at_seconds)

    def _states_of(self, resource: ResourceName) -> Mapping[DeviceId, DeviceState]:
        state = self.device_states.get(resource, NO_STATE)
        found = dict(state.table.free)
        for device in state.in_use:
            used = state.table.used.get(device)
            found[device] = self._unknown(resource, device) if used is None else used
        return found

    def _unknown(self, resource: ResourceName, device: DeviceId) -> DeviceState:
        mask = 0
        for pod in self.pods:
            for container in pod.containers:
                for block in container.devices:
                    if block.resource == resource and device in block.ids:
                        mask |= known_mask(block.nodes, self.topology.mask)
        return DeviceState(mask=mask, healthy=False, allocated=True)


def build_snapshot(
    *,
    topology: NumaTopology,
    allocatable: Allocatable,
    pods: Sequence[PodUse],
    devices: Mapping[ResourceName, Mapping[DeviceId, Device]],
    granted: IdsByResource = NOTHING_HELD,
    offered: IdsByResource = NOTHING_HELD,
    taken_at_seconds: float,
    cache: ContributionCache | None = None,
) -> Snapshot:
    """Build the snapshot of one PodResources List.

    ``devices`` has the devices of the resources that numaplace serves, and is the source of their NUMA nodes
    and health. The devices of all other resources are read from ``allocatable``. If such a device is
    allocated but not allocatable, it is unhealthy, and counts in no tally. Regardless of the List, the
    ``granted`` devices are in use, and the ``offered`` devices are free. A device that two pods have counts
    once.

    With a ``cache``, an input is read again only if it has changed since the previous call. That applies to
    each pod, to ``allocatable``, and to each resource's devices. Invalid values raise no error. NUMA nodes
    that the topology lacks, and empty memory blocks, are ignored.
    """
    cache = ContributionCache() if cache is None else cache
    counted = tuple(pods)
    totals = cache.totals(counted)
    listed = totals.devices
    capacity = cache.capacity(topology, allocatable)
    tables = dict(capacity.foreign)
    for resource, own in devices.items():
        tables[resource] = cache.own_table(resource, own, capacity.known)
    nothing: frozenset[DeviceId] = frozenset()
    states: dict[ResourceName, ResourceState] = {}
    for resource in tables.keys() | listed.keys() | granted.keys():
        # Usually only listed devices are in use. The set of listed devices is then passed on without a copy,
        # so that the cache recognizes the same object.
        in_use = listed.get(resource, nothing)
        if resource in granted:
            in_use |= granted[resource]
        if resource in offered and not in_use.isdisjoint(offered[resource]):
            in_use -= offered[resource]
        states[resource] = cache.state(resource, tables.get(resource, EMPTY_TABLE), in_use)
    tallies = {resource: state.tally for resource, state in states.items()}
    reserved = totals.cpus - allocatable.cpus
    cpus = totals.cpus - reserved if reserved else totals.cpus
    if cpus or capacity.cpus:
        tallies[CPU] = cache.cpu_tally(capacity, cpus)
    tallies.update(_memory_tallies(totals, capacity))
    return Snapshot(
        topology=topology,
        taken_at_seconds=taken_at_seconds,
        pods=counted,
        tallies=tallies,
        device_states=states,
        cpu_masks=capacity.cpu_masks,
        memory_groups=frozenset(
            mask for _, nodes in totals.memory if width(mask := nodes & capacity.known) > 1
        ),
        reserved_in_use=reserved if allocatable.cpus else frozenset(),
    )


def _memory_tallies(totals: Totals, capacity: NodeCapacity) -> Iterator[tuple[ResourceName, Tally]]:
    blocks: dict[ResourceName, list[tuple[int, int]]] = {resource: [] for resource in capacity.memory}
    for (resource, nodes), size_bytes in totals.memory.items():
        mask = nodes & capacity.known
        if mask:
            blocks.setdefault(resource, []).append((mask, size_bytes))
    for resource, found in blocks.items():
        per_node = capacity.memory.get(resource, {})
        yield resource, tally_of(per_node, node_memory(found, per_node))
