"""The *ledger*: the exclusive CPUs and the memory of each container. Every change returns a new ledger.

The exclusive CPUs and the memory of one container are its *holding*. The ledger stores only the holdings, and
the states of the CPU and memory managers are derived from them. So nothing can be lost or counted twice, and
``restore`` can rebuild the same ledger from the running containers.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import reduce
from operator import or_

from numaplace.core.managers.cpu.bits import cpus_of
from numaplace.core.managers.cpu.state import ContainerKey, CpuState
from numaplace.core.managers.memory.static import MemoryState
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.pod import PodUid
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.state.first_touch import first_touch


@dataclass(frozen=True, slots=True)
class Holding:
    """The exclusive CPUs and the memory of one container.

    - ``cpu_bits`` is a bit mask of CPUs. If it is 0, the container runs in the shared pool.
    - ``memory`` is empty if the container's memory is neither bound nor counted on any NUMA node.
    - ``created`` is true once the runtime has created the container. Until then, the holding is only planned
      (``lifecycle``).
    - ``foreign`` is true if another component has set the CPUs. numaplace neither changes them, nor assigns
      them to another container.
    - ``beside_mask`` has the NUMA nodes of its devices, if it runs only on the shared CPUs there.
    - ``unbound`` is true if ``memory`` only counts despite ``nri.memory: true``. For example, the container
      is older than that setting, or its pod is Burstable.
    """

    cpu_bits: int = 0
    memory: tuple[MemoryBlock, ...] = ()
    created: bool = False
    foreign: bool = False
    beside_mask: int = 0
    unbound: bool = False

    @property
    def cpus(self) -> frozenset[int]:
        return cpus_of(self.cpu_bits)

    @property
    def memory_nodes(self) -> tuple[int, ...]:
        """The NUMA nodes on which the memory counts. See ``bound_nodes`` for ``cpuset.mems``."""
        return tuple(sorted({*block.nodes for block in self.memory}))


@dataclass(frozen=True, slots=True)
class Ledger:
    """The holding of each container, and the pods that are only planned so far.

    ``planned_at`` has the time at which each such pod was planned, in seconds on the caller's clock. A pod
    stays in it until the runtime has created one of the pod's containers.
    """

    holdings: Mapping[ContainerKey, Holding] = frozendict()
    planned_at: Mapping[PodUid, float] = frozendict()

    def of(self, pod: PodUid, container: str) -> Holding | None:
        """Return the container's holding, or ``None`` if it has none."""
        return self.holdings.get((pod, container))

    def of_pod(self, pod: PodUid) -> dict[str, Holding]:
        return {name: holding for (uid, name), holding in self.holdings.items() if uid == pod}

    def with_holding(self, key: ContainerKey, holding: Holding) -> Ledger:
        return Ledger({**self.holdings, key: holding}, self.planned_at)

    def with_pod(
        self, pod: PodUid, holdings: Mapping[str, Holding], *, planned_at_seconds: float | None = None
    ) -> Ledger:
        """Return the ledger with all of the pod's holdings replaced by ``holdings``."""
        others = {key: one for key, one in self.holdings.items() if key[0] != pod}
        of_pod = {(pod, name): one for name, one in holdings.items()}
        planned = {one: since for one, since in self.planned_at.items() if one != pod}
        if planned_at_seconds is not None and not any(one.created for one in of_pod.values()):
            planned[pod] = planned_at_seconds
        return Ledger(others | of_pod, planned)

    def created(self, pod: PodUid, container: str) -> Ledger:
        """Mark the container as created by the runtime, so that its pod is no longer only planned."""
        holding = self.of(pod, container)
        if holding is None or (holding.created and pod not in self.planned_at):
            return self
        return Ledger(
            {
                **self.holdings,
                (pod, container): replace(holding, created=True),
            },
            {one: since for one, since in self.planned_at.items() if one != pod},
        )

    def released(self, pod: PodUid, container: str | None = None) -> Ledger:
        """Return the ledger without a container's holdings, or without those of the whole pod."""
        return self.without([key for key in self.holdings if key[0] == pod and container in (None, key[1])])

    def without(self, keys: Collection[ContainerKey]) -> Ledger:
        if not keys:
            return self
        keys = set(keys)
        holdings = {key: one for key, one in self.holdings.items() if key not in keys}
        remaining_pods = {pod for pod, _ in holdings}
        return Ledger(
            holdings, {pod: since for pod, since in self.planned_at.items() if pod in remaining_pods}
        )


EMPTY = Ledger()


def shared_bits(allocator: Allocator, ledger: Ledger) -> int:
    """Return the shared pool, which has the CPUs that numaplace has not assigned. It is never empty.

    CPUs that another component has assigned stay in the pool, because all containers could use them before.
    CPUs that are only planned also stay in the pool, because their pod may never start.
    """
    return allocator.shared_bits & ~exclusive_bits(ledger) or allocator.shared_bits


def exclusive_bits(ledger: Ledger) -> int:
    taken = 0
    for (pod, _), holding in ledger.holdings.items():
        if not holding.foreign and pod not in ledger.planned_at:
            taken |= holding.cpu_bits
    return taken


def cpu_state(allocator: Allocator, ledger: Ledger) -> CpuState:
    """Return the CPU manager's state. It omits the CPUs that must stay shared, so they are not assigned."""
    assigned = {key: one.cpu_bits for key, one in ledger.holdings.items() if one.cpu_bits}
    return CpuState(allocator.assignable_bits & ~reduce(or_, assigned.values(), 0), assigned)


def memory_state(allocator: Allocator, ledger: Ledger) -> MemoryState:
    """Return the memory manager's state. Memory on several NUMA nodes counts beside its container's CPUs."""
    state = allocator.memory.initial_state()
    machine = state.machine
    assigned = {key: one.memory for key, one in ledger.holdings.items() if one.memory}
    if not assigned:
        return state
    blocks = (
        (block, _cpus_by_node(allocator, holding) if len(block.nodes) > 1 else {})
        for holding in ledger.holdings.values()
        for block in holding.memory
    )
    used = first_touch(blocks, lambda type_, node: state.machine.nodes[node].table(type_).allocatable)
    for (type_, node), size_bytes in used.items():
        machine = machine.assign((node,), type_, size_bytes=size_bytes)
    return replace(state, machine=machine, assigned=assigned)


def _cpus_by_node(allocator: Allocator, holding: Holding) -> Mapping[int, int]:
    if not holding.cpu_bits:
        return dict.fromkeys(nodes_of(holding.beside_mask), 1)
    return {node: (holding.cpu_bits & bits).bit_count() for node, bits in allocator.cpu.topology.numa.items()}


def bound_nodes(allocator: Allocator, holding: Holding) -> tuple[int, ...]:
    """Return the NUMA nodes for ``cpuset.mems``; empty if the container's memory may come from any."""
    return () if allocator.settings.unbound_memory or holding.unbound else holding.memory_nodes
