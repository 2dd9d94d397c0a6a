"""Places a container's memory beside its CPUs.

With ``nri.memory: true``, the container is bound to the NUMA nodes of that memory. With ``prefer``, the
memory is *unbound*, and only counts there (``core.managers.memory.unbound``).
"""

from __future__ import annotations

from dataclasses import replace

from numaplace.core.managers.admission import Hints
from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.kubelet import StatefulProvider
from numaplace.core.managers.memory.requests import container_requests
from numaplace.core.managers.memory.static import MemoryState
from numaplace.core.managers.memory.unbound import may_have_numa_nodes, with_counted_memory
from numaplace.core.model.mask import is_subset, mask_of
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.devices import PlannedDevices
from numaplace.core.pinning.ledger import Holding, Ledger, memory_state
from numaplace.core.topology_manager.hint import Hint
from numaplace.util.errors import AllocationError


class NearMemory(StatefulProvider[MemoryState]):
    """The memory manager for ``core.pinning.plan``.

    If a container's CPUs follow its devices, or its memory is unbound, the memory comes from the NUMA nodes
    of its exclusive CPUs, or else from those of its leading devices. Otherwise the affinity decides.
    """

    def __init__(
        self,
        allocator: Allocator,
        ledger: Ledger,
        *,
        devices: PlannedDevices | None,
        cpus: StatefulProvider[CpuState],
    ) -> None:
        super().__init__(allocator.memory)
        self._allocator, self._ledger, self._devices, self._cpus = allocator, ledger, devices, cpus
        self._is_unbound = allocator.settings.unbound_memory
        self.state = memory_state(allocator, ledger)

    def container_hints(self, pod: Pod, container: Container) -> Hints:
        return super().container_hints(pod, container) if self._counts(pod, container) else {}

    def pod_hints(self, pod: Pod) -> Hints:
        return super().pod_hints(with_counted_memory(pod, self._has_devices) if self._is_unbound else pod)

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        if not self.state.machine.nodes or not self._counts(pod, container):
            return
        key = pod.uid, container.name
        leaders = mask_of(self._devices.leaders(container)) if self._devices else 0
        if self._is_unbound or (leaders and self._allocator.settings.cpus_follow):
            mask = self._allocator.mask_of_cpus(self._cpus.state.assigned_bits.get(key, 0)) or leaders
            if mask and mask != affinity.mask:
                affinity = Hint(mask, preferred=False)
        super().allocate(pod, container, affinity)
        if any(len(block.nodes) > 1 for block in self.state.assigned.get(key, ())):
            self._count_beside_cpus(pod)

    def _counts(self, pod: Pod, container: Container) -> bool:
        return not self._is_unbound or may_have_numa_nodes(pod, container, has_devices=self._has_devices)

    def _has_devices(self, container: Container) -> bool:
        return self._devices is not None and self._devices.has_located(container)

    def _count_beside_cpus(self, pod: Pod) -> None:
        """Correct the state for the pod's next container. The kubelet's policy fills NUMA 0 first."""
        holdings = {
            one.name: Holding(
                self._cpus.state.assigned_bits.get((pod.uid, one.name), 0),
                self.state.assigned.get((pod.uid, one.name), ()),
                beside_mask=mask_of(self._devices.leaders(one)) if self._devices else 0,
            )
            for one in pod.in_order
        }
        ledger = self._ledger.with_pod(pod.uid, self._ledger.of_pod(pod.uid) | holdings)
        self.state = replace(self.state, machine=memory_state(self._allocator, ledger).machine)


def with_memory_beside_cpus(
    allocator: Allocator, ledger: Ledger, pod: Pod, container: Container, *, beside_bits: int
) -> Ledger:
    """Count a container's memory where it runs. This is the last step of each assignment and resize.

    ``beside_bits`` are its CPUs if it shares only those beside its devices (``core.pinning.shared``).

    Bound memory keeps its NUMA nodes. Unbound memory follows the CPUs if they differ from the plan, or if
    there was no plan. For example, a container was resized from 4 CPUs to 3.5, or is older than the setting.
    """
    key, nodes = (pod.uid, container.name), allocator.memory.initial_state().machine.nodes
    if not nodes:
        return ledger
    holding = ledger.holdings[key]
    memory, beside_mask = holding.memory, allocator.mask_of_cpus(beside_bits)
    if allocator.settings.unbound_memory:
        mask = (allocator.mask_of_cpus(holding.cpu_bits) or beside_mask) & mask_of(nodes)
        if not mask:
            memory = ()
        elif not is_subset(mask, mask_of(holding.memory_nodes)):
            memory = _unbound_blocks(allocator, ledger.without([key]), pod, container, mask=mask)
    if (memory, beside_mask) == (holding.memory, holding.beside_mask):
        return ledger
    return ledger.with_holding(key, replace(holding, memory=memory, beside_mask=beside_mask))


def _unbound_blocks(
    allocator: Allocator, ledger: Ledger, pod: Pod, container: Container, *, mask: int
) -> tuple[MemoryBlock, ...]:
    """Return the container's memory on the mask's NUMA nodes, and on as many others as it needs."""
    state = memory_state(allocator, ledger)
    try:
        state = allocator.memory.allocate(state, pod, container, Hint(mask, preferred=False))
    except AllocationError:
        every = tuple(state.machine.nodes)
        return tuple(MemoryBlock(type_, size, every) for type_, size in container_requests(container).items())
    return allocator.memory.blocks(state, pod.uid, container.name)
