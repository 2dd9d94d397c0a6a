"""Keeps running totals of the pods' resources, so that an admission need not add up all pods.

Few pods change between two PodResources Lists (``pod_objects``). So each pod's contribution to the totals
is cached while the pod is listed, and only changed pods are added or subtracted. An empty cache gives the
same results.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable, PodUse, ids_by_resource
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.capacity import (
    ALL_NODES,
    DeviceTable,
    NodeCapacity,
    known_mask,
    node_capacity_of,
    own_table,
)
from numaplace.core.state.pod_objects import PodObjects
from numaplace.core.state.usage import Tally, tally_of


@dataclass(frozen=True, slots=True)
class Contribution:
    """One pod's device ids by resource, its exclusive CPUs, and its memory as (type, NUMA mask, bytes).

    It does not depend on the topology, so the masks may contain NUMA nodes that the topology lacks.
    """

    devices: tuple[tuple[ResourceName, frozenset[DeviceId]], ...]
    cpus: frozenset[int]
    memory: tuple[tuple[ResourceName, int, int], ...]


def contribution_of(pod: PodUse) -> Contribution:
    """Return a pod's resources.

    If the List shows pod-level CPUs or memory, those already include the CPUs or memory of the pod's
    containers (``server_v1.go``). They are not counted twice.
    """
    devices = ids_by_resource(block for container in pod.containers for block in container.devices)
    pod_level = {block.type for block in pod.memory}
    inner = (
        block for container in pod.containers for block in container.memory if block.type not in pod_level
    )
    return Contribution(
        devices=tuple((resource, frozenset(ids)) for resource, ids in devices.items()),
        cpus=pod.cpus.union(*(container.cpus for container in pod.containers)),
        memory=tuple(
            (block.type, known_mask(block.nodes, ALL_NODES), block.size_bytes)
            for block in (*pod.memory, *inner)
            if block.size_bytes > 0
        ),
    )


@dataclass(frozen=True, slots=True)
class ResourceState:
    """The devices of one resource, and the ids of those in use.

    The tally counts the allocatable and the allocated devices of each NUMA node.
    """

    table: DeviceTable
    in_use: frozenset[DeviceId]
    tally: Tally


@dataclass(frozen=True, slots=True)
class Totals:
    """The resources of several pods. Each device and CPU counts once; ``memory`` is bytes by (type, mask)."""

    devices: Mapping[ResourceName, frozenset[DeviceId]]
    cpus: frozenset[int]
    memory: Mapping[tuple[ResourceName, int], int]


class _Sums:
    """Running totals: how many pods hold each device and CPU, and bytes of memory."""

    def __init__(self) -> None:
        self._devices: dict[ResourceName, dict[DeviceId, int]] = {}
        self._cpus: dict[int, int] = {}
        self._memory: dict[tuple[ResourceName, int], int] = {}
        self._frozen: dict[ResourceName, frozenset[DeviceId]] = {}

    def add(self, one: Contribution, sign: int) -> None:
        for resource, ids in one.devices:
            counts = self._devices.setdefault(resource, {})
            _count(counts, ids, sign)
            self._frozen.pop(resource, None)
            if not counts:
                del self._devices[resource]
        _count(self._cpus, one.cpus, sign)
        for resource, mask, size_bytes in one.memory:
            _count(self._memory, ((resource, mask),), sign * size_bytes)

    def totals(self) -> Totals:
        for resource, counts in self._devices.items():
            if resource not in self._frozen:
                self._frozen[resource] = frozenset(counts)
        return Totals(dict(self._frozen), frozenset(self._cpus), dict(self._memory))


def _count[K](counts: dict[K, int], keys: Iterable[K], amount: int) -> None:
    for key in keys:
        if after := counts.get(key, 0) + amount:
            counts[key] = after
        else:
            del counts[key]


@dataclass(slots=True)
class ContributionCache:
    """Caches partial results between the snapshots of one kubelet. It is not thread-safe.

    Entries are matched by object identity: when a device changes, pass a new mapping instead of mutating it.
    """

    _pods: dict[int, Contribution] = field(default_factory=dict)
    _objects: PodObjects = field(default_factory=PodObjects)
    _sums: _Sums = field(default_factory=_Sums)
    _totals: Totals = field(default_factory=lambda: _Sums().totals())
    _capacity_for: tuple[NumaTopology, Allocatable] | None = None
    _capacity: NodeCapacity | None = None
    _tables: dict[ResourceName, tuple[Mapping[DeviceId, Device], int, DeviceTable]] = field(
        default_factory=dict
    )
    _states: dict[ResourceName, ResourceState] = field(default_factory=dict)
    _cpus: tuple[NodeCapacity | None, frozenset[int], Tally] = (None, frozenset(), Tally())

    def totals(self, pods: tuple[PodUse, ...]) -> Totals:
        """Return the total resources of ``pods``, and forget all other pods.

        Only the pods that differ from those of the last call are added or subtracted. An object that appears
        twice in ``pods`` counts once.
        """
        return self._totals if pods is self._objects.pods else self.totals_after(self._objects.then(pods))

    def totals_after(self, objects: PodObjects) -> Totals:
        """Return the same as ``totals``, for pods that have already been compared with the previous List."""
        if objects.before is not self._objects.pods:
            return self.totals(objects.pods)
        for gone in objects.gone:
            self._sums.add(self._pods.pop(id(gone)), -1)
        for pod in objects.added:
            self._pods[id(pod)] = contribution_of(pod)
            self._sums.add(self._pods[id(pod)], 1)
        self._objects, self._totals = objects, self._sums.totals()
        return self._totals

    def capacity(self, topology: NumaTopology, allocatable: Allocatable) -> NodeCapacity:
        last = self._capacity_for
        if self._capacity is None or last is None or last[0] is not topology or last[1] is not allocatable:
            self._capacity = node_capacity_of(topology, allocatable)
            self._capacity_for = (topology, allocatable)
        return self._capacity

    def own_table(
        self, resource: ResourceName, devices: Mapping[DeviceId, Device], known: int
    ) -> DeviceTable:
        old = self._tables.get(resource)
        if old is not None and old[0] is devices and old[1] == known:
            return old[2]
        table = own_table(devices, known)
        self._tables[resource] = (devices, known, table)
        return table

    def state(self, resource: ResourceName, table: DeviceTable, in_use: frozenset[DeviceId]) -> ResourceState:
        """Return the resource's state with these ids in use.

        The tally omits unhealthy and unknown devices.
        """
        old = self._states.get(resource)
        if old is None or old.table is not table:
            old = ResourceState(table, frozenset(), Tally())
        elif old.in_use is in_use or old.in_use == in_use:
            return old
        used = _recounted(old.tally, old.in_use, in_use, masks=table.healthy)
        state = self._states[resource] = ResourceState(table, in_use, tally_of(table.capacity, used))
        return state

    def cpu_tally(self, capacity: NodeCapacity, in_use: frozenset[int]) -> Tally:
        """Return the tally with these exclusive CPUs in use."""
        counted_for, before, tally = self._cpus
        if counted_for is not capacity:
            before, tally = frozenset(), Tally()
        tally = tally_of(capacity.cpus, _recounted(tally, before, in_use, masks=capacity.cpu_masks))
        self._cpus = (capacity, in_use, tally)
        return tally


def _recounted[K](
    tally: Tally, before: frozenset[K], now: frozenset[K], *, masks: Mapping[K, int]
) -> dict[int, int]:
    """Return the number of devices or CPUs that are in use ``now``, for each NUMA mask.

    ``tally`` has the counts for the ids that were in use ``before``, so only the difference is counted.
    """
    used = {mask: allocated for mask, _, allocated in tally.groups if allocated}
    _count(used, filter(None, map(masks.get, before - now)), -1)
    _count(used, filter(None, map(masks.get, now - before)), 1)
    return used
