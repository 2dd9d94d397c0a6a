"""The memory manager's policy ``Static``: hints, allocation and release for Guaranteed pods.

States are immutable. To find out whether a request fits, call ``allocate`` and discard the new state.

Reimplements kubelet v1.37.2 ``memorymanager/policy_static.go``: ``Allocate``, ``RemoveContainer``,
``GetTopologyHints``, ``GetPodTopologyHints``, ``getDefaultHint``, ``extendTopologyManagerHint``. The feature
gate ``PodLevelResourceManagers`` is assumed to be off, which is its default. So pods with pod-level resources
are skipped.

The kubelet lists a container's blocks and the allocatable blocks in Go's random map order. Here they are
sorted by the name of the type.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from numaplace.core.managers.memory.hints import (
    Capacity,
    Hints,
    best_hint,
    calculate_hints,
    capacity_of,
    regenerate_hints,
)
from numaplace.core.managers.memory.machine import MachineMemory, NodeMemory
from numaplace.core.managers.memory.requests import Requests, container_requests, is_placed, pod_requests
from numaplace.core.managers.memory.reuse import NOTHING_REUSABLE, Assigned, Reusable, shrink_init_blocks
from numaplace.core.model.mask import is_subset, mask_of, nodes_of
from numaplace.core.model.names import MEMORY
from numaplace.core.model.pod import Container, Pod, PodUid
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.options import V1_38
from numaplace.util.errors import AllocationError, InputError

MAX_NUMA_NODES = 16
"""The kubelet tries every set of NUMA nodes. With more nodes, an admission would take far too long."""


class MemoryRefusal(StrEnum):
    """Why a container gets no memory (``AllocationError.reason``); the kubelet fails the pod's admission."""

    NO_DEFAULT_AFFINITY = "no-default-affinity"
    NO_PREFERRED_DEFAULT = "no-preferred-default"
    NO_EXTENSION = "no-extension"
    NO_PREFERRED_EXTENSION = "no-preferred-extension"
    VIOLATES_GROUPS = "violates-groups"


@dataclass(frozen=True, slots=True)
class MemoryState:
    """The memory manager's state. ``reusable`` belongs to at most one pod, and is lost at a restart."""

    machine: MachineMemory
    assigned: Assigned = frozendict()
    reusable: Reusable = NOTHING_REUSABLE


@dataclass(frozen=True, slots=True)
class StaticMemoryPolicy:
    """The policy ``Static`` for one machine. Make it with ``static_policy``."""

    machine: MachineMemory
    capacity: Capacity
    since_1_38: bool = False

    def initial_state(self) -> MemoryState:
        return MemoryState(self.machine)

    def container_hints(self, state: MemoryState, pod: Pod, container: Container) -> Hints:
        """Return the hints for one container (scope ``container``); empty for "no preference"."""
        requests = container_requests(container)
        if not requests or not is_placed(pod, container):
            return {}
        blocks = state.assigned.get((pod.uid, container.name))
        if blocks is not None:
            return regenerate_hints(state.machine, blocks, requests)
        return self._hints(state, pod, requests)

    def pod_hints(self, state: MemoryState, pod: Pod) -> Hints:
        """Return the hints for the whole pod (scope ``pod``); empty for "no preference"."""
        requests = pod_requests(pod, since_1_38=self.since_1_38)
        if not requests or not is_placed(pod):
            return {}
        for container in pod.in_order:
            blocks = state.assigned.get((pod.uid, container.name))
            if blocks is not None:
                own = container_requests(container) if self.since_1_38 else requests
                return regenerate_hints(state.machine, blocks, own)
        return self._hints(state, pod, requests)

    def allocate(self, state: MemoryState, pod: Pod, container: Container, affinity: Hint) -> MemoryState:
        """Return the state in which the container has its memory. A second call allocates nothing more.

        ``affinity`` is the Topology Manager's hint. If the hint names no NUMA nodes, the memory manager
        chooses them. If the hint's NUMA nodes have too little free memory, the memory manager adds further
        NUMA nodes. Raises ``AllocationError`` with a ``MemoryRefusal``.
        """
        requests = container_requests(container)
        if not requests or not is_placed(pod, container):
            return state
        key = (pod.uid, container.name)
        present = state.assigned.get(key)
        if present is not None:
            return replace(state, reusable=state.reusable.after(pod, container, present))
        try:
            mask = self._choose(state, pod, requests=requests, affinity=affinity)
        except AllocationError as error:
            if self.since_1_38:
                error.out_of = MEMORY
            raise
        blocks = tuple(
            MemoryBlock(type=type_, size_bytes=size, nodes=nodes_of(mask)) for type_, size in requests.items()
        )
        assigned = shrink_init_blocks(
            {**state.assigned, key: blocks}, pod, container=container, blocks=blocks
        )
        return MemoryState(
            machine=_machine_after(state, pod, mask=mask, blocks=blocks),
            assigned=assigned,
            reusable=state.reusable.after(pod, container, blocks),
        )

    def remove(self, state: MemoryState, uid: PodUid, container: str) -> MemoryState:
        """Return the state without the container's memory; the same state if it has none."""
        blocks = state.assigned.get((uid, container))
        if blocks is None:
            return state
        machine = state.machine
        for block in blocks:
            machine = machine.release(block)
        remaining = {key: held for key, held in state.assigned.items() if key != (uid, container)}
        return replace(state, machine=machine, assigned=remaining)

    def blocks(self, state: MemoryState, uid: PodUid, container: str) -> tuple[MemoryBlock, ...]:
        """Return the container's memory (``GetMemory``).

        A block that later containers reused may be empty.
        """
        return state.assigned.get((uid, container), ())

    def allocatable(self) -> tuple[MemoryBlock, ...]:
        """Return the allocatable memory by node and type (``GetAllocatableMemory``)."""
        return self.machine.allocatable_blocks()

    def _hints(self, state: MemoryState, pod: Pod, requests: Requests) -> Hints:
        return calculate_hints(
            state.machine,
            requests,
            capacity=self.capacity,
            reusable=state.reusable.sizes_of(pod.uid),
        )

    def _choose(self, state: MemoryState, pod: Pod, *, requests: Requests, affinity: Hint) -> int:
        """Return the mask that the container's memory comes from."""
        mask, preferred = affinity.mask, affinity.preferred
        if mask is None:
            found = self._default_hint(state, pod, requests)
            if preferred and not found.preferred:
                raise AllocationError(
                    "no set of NUMA nodes of the preferred width has enough free memory",
                    reason=MemoryRefusal.NO_PREFERRED_DEFAULT,
                )
            mask, preferred = found.mask or 0, found.preferred
        if not state.machine.satisfies(mask, requests):
            found = self._extended_hint(state, pod, requests=requests, mask=mask)
            if preferred and not found.preferred:
                raise AllocationError(
                    f"NUMA {_numbers(mask)} has too little free memory, and no set of the preferred width "
                    "includes it and has enough",
                    reason=MemoryRefusal.NO_PREFERRED_EXTENSION,
                )
            mask = found.mask or 0
        if state.machine.violates_groups(mask):
            raise AllocationError(
                f"NUMA {_numbers(mask)} cannot form a group: one of these nodes has an allocation of its own "
                "or in another group",
                reason=MemoryRefusal.VIOLATES_GROUPS,
            )
        return mask

    def _default_hint(self, state: MemoryState, pod: Pod, requests: Requests) -> Hint:
        # All memory types get hints for the same NUMA nodes, so the hints for ``memory`` are enough.
        found = best_hint(self._hints(state, pod, requests).get(MEMORY, ()))
        if found is None:
            raise AllocationError(
                "no set of NUMA nodes has enough free memory", reason=MemoryRefusal.NO_DEFAULT_AFFINITY
            )
        return found

    def _extended_hint(self, state: MemoryState, pod: Pod, *, requests: Requests, mask: int) -> Hint:
        hints = self._hints(state, pod, requests).get(MEMORY, ())
        found = best_hint([hint for hint in hints if is_subset(mask, hint.mask or 0)])
        if found is None:
            raise AllocationError(
                f"NUMA {_numbers(mask)} has too little free memory, and no set that includes it has enough",
                reason=MemoryRefusal.NO_EXTENSION,
            )
        return found


class NriMemoryPolicy(StaticMemoryPolicy):
    """The policy with which numaplace itself assigns memory. It differs from ``Static`` in two ways.

    It may have only some of the machine's NUMA nodes. If an affinity names other NUMA nodes, those are
    ignored.

    Its NUMA nodes form no groups. With groups, one pod that spans two NUMA nodes would bind each later pod to
    both, and those pods would keep the group alive after the large pod has ended. The price is that the large
    pod's memory may fill a NUMA node on which a small pod depends.
    """

    @classmethod
    def of(cls, nodes: Mapping[int, NodeMemory]) -> NriMemoryPolicy:
        machine = MachineMemory(nodes, forms_groups=False)
        return cls(machine, capacity_of(machine))

    def allocate(self, state: MemoryState, pod: Pod, container: Container, affinity: Hint) -> MemoryState:
        mask = (affinity.mask or 0) & mask_of(self.machine.nodes)
        return super().allocate(state, pod, container, Hint(mask or None, affinity.preferred))


def _machine_after(
    state: MemoryState, pod: Pod, *, mask: int, blocks: Iterable[MemoryBlock]
) -> MachineMemory:
    """Return the machine after allocating the blocks. Bytes that the pod reuses are not taken again."""
    reusable = state.reusable.sizes_of(pod.uid)
    machine = state.machine
    for block in blocks:
        missing = max(0, block.size_bytes - reusable.get((mask, block.type), 0))
        machine = machine.assign(block.nodes, block.type, size_bytes=missing)
    return machine


def _numbers(mask: int) -> str:
    return ",".join(map(str, nodes_of(mask)))


def static_policy(machine: MachineMemory, minor: int = 0) -> StaticMemoryPolicy:
    """Return the policy for a machine as ``machine_memory`` makes it (``NewPolicyStatic``).

    Raises ``InputError`` if no memory is reserved for the system (the kubelet would not start), or if there
    are more than ``MAX_NUMA_NODES``. ``minor`` is the kubelet's minor version, 0 if it is not known.
    """
    if not any(node.table(MEMORY).system_reserved for node in machine.nodes.values()):
        raise InputError(
            "memory manager policy Static: reservedMemory must reserve memory on at least one NUMA node"
        )
    if len(machine.nodes) > MAX_NUMA_NODES:
        raise InputError(
            f"memory manager policy Static: {len(machine.nodes)} NUMA nodes are too many,"
            f" at most {MAX_NUMA_NODES} are supported"
        )
    return StaticMemoryPolicy(machine=machine, capacity=capacity_of(machine), since_1_38=minor >= V1_38)
