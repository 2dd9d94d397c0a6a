"""Determines whether requests are interchangeable, so that placement cannot affect which pods are admitted.

If all pods have the same request, each NUMA node has a fixed number of *slots*. A slot holds one pod, and a
pod takes exactly one slot wherever it goes. Placement then cannot change how many pods fit, unless a pod or a
device spans NUMA nodes.

With several requests, a small pod on an empty NUMA node may take a large pod's slot. The kubelet may then
reject a large pod later. Predicting only the next pod's admission does not prevent that rejection.

Different requests are interchangeable only if they all need the same amount of one resource, and no other
resource runs out before it, whichever mix of pods arrives. That resource then determines the number of slots.
For example, pods with one GPU and either two or four CPUs are interchangeable if each NUMA node has at least
four CPUs for each of its GPUs.

A *unit* is the part of a request that gets one decision of the Topology Manager: a container, or the whole
pod under the scope ``pod``.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass

from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.model.mask import width
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.preferred_masks import PreferredMasks
from numaplace.core.prediction.request import Request, is_compute
from numaplace.core.prediction.state import ManagersState
from numaplace.core.steering.guess.held_by_others import held_by_others
from numaplace.core.topology_manager.options import PolicyName

Counts = Mapping[ResourceName, int]
"""The positive amounts of devices, whole CPUs and bytes that the kubelet's managers track by NUMA node."""


@dataclass(frozen=True, slots=True)
class _PodRequest:
    """A known request, and the amounts that each of its units needs."""

    request: Request
    units: tuple[Counts, ...]

    def split(self, resource: ResourceName) -> tuple[list[Counts], Counts]:
        """Return the units that request the resource, and the sum of all other units."""
        other_units: Counter[ResourceName] = Counter()
        for unit in self.units:
            if resource not in unit:
                other_units.update(unit)
        return [unit for unit in self.units if resource in unit], other_units


class InterchangeableRequests:
    """Compares the requests that may arrive, for one state of the kubelet's managers."""

    def __init__(
        self, node: KubeletModel, state: ManagersState, preferred: PreferredMasks, requests: Sequence[Request]
    ) -> None:
        self._node = node
        self._state = state
        self._preferred = preferred
        self._allocatable: dict[tuple[ResourceName, int], int] = {}
        self._pods = [_PodRequest(one, tuple(self._units(one))) for one in dict.fromkeys(requests)]
        self._of_others: Mapping[tuple[ResourceName, int], int] | None = None

    def clash(self, units: Sequence[Request]) -> tuple[Request, Request] | None:
        """Return two competing requests that are not interchangeable, or ``None`` if all are.

        ``units`` form a group that is connected by shared resources. A request competes with this group if it
        needs any of the group's resources, including CPUs, or a resource of another competing request. CPUs
        matter because a pod that finds no free CPUs on one NUMA node takes the devices of another NUMA node.
        """
        ours = {name for unit in units for name in self._counts(unit)}
        pods = self._competing(ours)
        kinds = {frozenset(unit.items()): unit for pod in pods for unit in pod.units}
        if len(kinds) == 1:
            are_interchangeable = all(map(self._takes_one_slot, kinds.values()))
        else:
            are_interchangeable = any(self._is_slot(resource, pods) for resource in sorted(ours))
        if are_interchangeable:
            return None
        by_number = sorted(pods, key=self._on_one_node)
        return by_number[-1].request, by_number[0].request

    def _competing(self, names: AbstractSet[ResourceName]) -> list[_PodRequest]:
        while True:
            pods = [pod for pod in self._pods if any(not names.isdisjoint(unit) for unit in pod.units)]
            theirs = {name for pod in pods for unit in pod.units for name in unit}
            if theirs <= names:
                return pods
            names = names | theirs

    def _units(self, request: Request) -> Iterator[Counts]:
        for unit in request.units(self._node.scope):
            counts = self._counts(unit)
            if counts:
                yield counts

    def _counts(self, unit: Request) -> Counts:
        counts = {name: size for name, size in unit.devices if name in self._state.devices}
        if unit.cpus and isinstance(self._node.cpu, StaticCpuPolicy):
            counts[CPU] = unit.cpus
        if isinstance(self._node.memory, StaticMemoryPolicy):
            counts.update(unit.memory)
        return counts

    def _takes_one_slot(self, unit: Counts) -> bool:
        """Return whether the unit takes exactly one slot, wherever it is placed."""
        if sum(unit.values()) == 1:
            return True
        if not all(map(self._is_by_node, unit)):
            return False
        fits = any(
            all(size <= self._allocatable_on(name, node) for name, size in unit.items())
            for node in self._node.topology.nodes
        )
        return fits or self._node.policy == PolicyName.SINGLE_NUMA_NODE

    def _is_slot(self, resource: ResourceName, pods: Sequence[_PodRequest]) -> bool:
        """Return whether this resource alone determines the number of slots.

        All pods must need the same amount of it, and no other resource may run out before it does.
        """
        size = self._common_size(resource, pods)
        if not size:
            return False
        most, other_amounts = Counter[ResourceName](), Counter[ResourceName]()
        for pod in pods:
            units, other_units = pod.split(resource)
            other_amounts |= other_units
            for unit in units:
                most |= Counter(unit)
        names = most.keys() | other_amounts.keys()
        if not all(map(self._is_by_node, names)):
            return False
        slots = {node: self._allocatable_on(resource, node) // size for node in self._node.topology.nodes}
        total = sum(slots.values())
        if not total or self._leaves_a_split_pod(resource, size, slots):
            return False
        return all(
            number * most[name] + total * other_amounts[name]
            <= (self._allocatable_on if name == resource else self._left_for_known_requests)(name, node)
            and self._free(resource, node) // size * most[name] <= self._free(name, node)
            for node, number in slots.items()
            if number
            for name in names
        )

    def _common_size(self, resource: ResourceName, pods: Sequence[_PodRequest]) -> int:
        sizes = {
            size for pod in pods for size in [unit[resource] for unit in pod.units if resource in unit] or [0]
        }
        return sizes.pop() if len(sizes) == 1 else 0

    def _is_by_node(self, resource: ResourceName) -> bool:
        if resource in self._state.devices:
            return all(width(group.mask) == 1 for group in self._state.devices[resource])
        if resource == CPU:
            return not self._shares_sockets()
        return all(self._preferred.is_open(1 << node) for node in self._node.topology.nodes)

    def _shares_sockets(self) -> bool:
        """Return whether a pod may get CPUs from another NUMA node of its socket (``align-by-socket``)."""
        cpu = self._node.cpu
        if not isinstance(cpu, StaticCpuPolicy) or not cpu.options.align_by_socket:
            return False
        return any(len(nodes) > 1 for nodes in cpu.topology.numa_in_socket.values())

    def _leaves_a_split_pod(self, resource: ResourceName, size: int, slots: Mapping[int, int]) -> bool:
        """Return whether one more pod fits across NUMA nodes once all slots are taken.

        Only the policy ``best-effort`` admits such a pod.
        """
        if self._node.policy != PolicyName.BEST_EFFORT:
            return False
        return (
            sum(self._allocatable_on(resource, node) - number * size for node, number in slots.items())
            >= size
        )

    def _left_for_known_requests(self, resource: ResourceName, node: int) -> int:
        if self._of_others is None:
            known = {frozenset(unit.items()) for pod in self._pods for unit in pod.units}
            snapshot = self._state.snapshot
            self._of_others = {} if snapshot is None else held_by_others(snapshot, known, self._node.scope)
        return max(0, self._allocatable_on(resource, node) - self._of_others.get((resource, node), 0))

    def _allocatable_on(self, resource: ResourceName, node: int) -> int:
        key = (resource, node)
        if key not in self._allocatable:
            self._allocatable[key] = self._preferred.use(resource, 1 << node)[0]
        return self._allocatable[key]

    def _free(self, resource: ResourceName, node: int) -> int:
        if resource == CPU:
            return self._preferred.free_cpus(1 << node)
        if is_compute(resource):
            return self._preferred.free_bytes(resource, 1 << node)
        allocatable, allocated = self._preferred.use(resource, 1 << node)
        return allocatable - allocated

    def _on_one_node(self, pod: _PodRequest) -> int:
        """Return the largest number of pods with this request that fit on one empty NUMA node."""
        total: Counter[ResourceName] = Counter()
        for unit in pod.units:
            total.update(unit)
        return max(
            min(self._allocatable_on(name, node) // size for name, size in total.items())
            for node in self._node.topology.nodes
        )
