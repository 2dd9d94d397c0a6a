"""The memory manager's policies by the kubelet's names (``memoryManagerPolicy``).

``BestEffort`` exists on Windows only and is left out.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from numaplace.core.managers.admission import ResourcePolicy
from numaplace.core.managers.memory.hints import Hints
from numaplace.core.managers.memory.machine import MachineMemory
from numaplace.core.managers.memory.static import MemoryState, static_policy
from numaplace.core.model.pod import Container, Pod, PodUid
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.topology_manager.hint import Hint


class MemoryPolicy(ResourcePolicy[MemoryState], Protocol):
    """A memory manager policy; ``StaticMemoryPolicy`` describes the methods."""

    def blocks(self, state: MemoryState, uid: PodUid, container: str) -> tuple[MemoryBlock, ...]: ...

    def allocatable(self) -> tuple[MemoryBlock, ...]: ...


@dataclass(frozen=True, slots=True)
class NoneMemoryPolicy:
    """The policy ``None``, which gives no hints and assigns no memory (``policy_none.go``)."""

    machine: MachineMemory

    def initial_state(self) -> MemoryState:
        return MemoryState(self.machine)

    def container_hints(self, state: MemoryState, pod: Pod, container: Container) -> Hints:
        return {}

    def pod_hints(self, state: MemoryState, pod: Pod) -> Hints:
        return {}

    def allocate(self, state: MemoryState, pod: Pod, container: Container, affinity: Hint) -> MemoryState:
        return state

    def remove(self, state: MemoryState, uid: PodUid, container: str) -> MemoryState:
        return state

    def blocks(self, state: MemoryState, uid: PodUid, container: str) -> tuple[MemoryBlock, ...]:
        return ()

    def allocatable(self) -> tuple[MemoryBlock, ...]:
        return ()


MEMORY_POLICIES: Mapping[str, Callable[..., MemoryPolicy]] = {
    "None": lambda machine, _minor=0: NoneMemoryPolicy(machine),
    "Static": static_policy,
}
"""The constructor of each policy. It takes the machine and, if it is known, the kubelet's minor version."""
