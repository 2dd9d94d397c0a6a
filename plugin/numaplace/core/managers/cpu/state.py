"""The CPU manager's state: the shared pool, and each container's exclusive CPUs."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from numaplace.core.managers.cpu.bits import bits_of, cpus_of
from numaplace.core.model.mask import union_of
from numaplace.core.model.pod import PodUid

ContainerKey = tuple[PodUid, str]
"""A container: its pod's UID and its name."""


@dataclass(frozen=True, slots=True)
class CpuState:
    """The CPU manager's state. It is immutable, and its CPU sets are bit masks.

    ``default_bits`` is the shared pool, which has all CPUs that no container has exclusively. Under
    ``strict-cpu-reservation``, the reserved CPUs are not in the pool.

    ``reuse_bits`` are the CPUs that the init containers of the pod ``reuse_pod`` leave to that pod's later
    containers. The kubelet remembers such CPUs only for the pod that it placed last, and forgets them when it
    restarts.
    """

    default_bits: int = 0
    assigned_bits: Mapping[ContainerKey, int] = frozendict()
    reuse_pod: PodUid | None = None
    reuse_bits: int = 0

    @classmethod
    def of(cls, default: frozenset[int], assigned: Mapping[ContainerKey, frozenset[int]]) -> CpuState:
        """Return the state with these CPU sets, as the kubelet's checkpoint holds it."""
        return cls(bits_of(default), {key: bits_of(cpus) for key, cpus in assigned.items()})

    @property
    def default(self) -> frozenset[int]:
        """The shared pool."""
        return cpus_of(self.default_bits)

    @property
    def assigned(self) -> Mapping[ContainerKey, frozenset[int]]:
        return {key: cpus_of(bits) for key, bits in self.assigned_bits.items()}

    def cpus(self, uid: PodUid, container: str) -> frozenset[int] | None:
        """Return the container's exclusive CPUs, None if it has none (``GetCPUSet``)."""
        bits = self.assigned_bits.get((uid, container))
        return None if bits is None else cpus_of(bits)

    @property
    def exclusive_bits(self) -> int:
        """All CPUs that some container has exclusively (``getTotalAssignedExclusiveCPUs``)."""
        return union_of(self.assigned_bits.values())

    def reusable(self, uid: PodUid) -> int:
        return self.reuse_bits if self.reuse_pod == uid else 0

    def with_assigned(self, key: ContainerKey, bits: int) -> CpuState:
        """Return the state in which the CPUs have moved from the shared pool to the container."""
        assigned = {**self.assigned_bits, key: bits}
        return CpuState(self.default_bits & ~bits, assigned, self.reuse_pod, self.reuse_bits)

    def with_reuse(self, uid: PodUid, bits: int, *, leave: bool) -> CpuState:
        """Return the state with the reusable CPUs updated for a new allocation (``updateCPUsToReuse``).

        ``leave`` is true for an init container that exits before the next container starts, and so leaves its
        CPUs for reuse. The reusable CPUs of any other pod are forgotten.
        """
        kept = self.reusable(uid)
        return CpuState(self.default_bits, self.assigned_bits, uid, kept | bits if leave else kept & ~bits)

    def without(self, key: ContainerKey) -> CpuState:
        """Return the state after a container is removed (``RemoveContainer``).

        The container's CPUs return to the shared pool, unless another container of the same pod also has
        them. ``reuse_bits`` does not change.
        """
        if key not in self.assigned_bits:
            return self
        remaining = {other: bits for other, bits in self.assigned_bits.items() if other != key}
        released = self.assigned_bits[key]
        for other, bits in remaining.items():
            if other[0] == key[0]:
                released &= ~bits
        return replace(self, default_bits=self.default_bits | released, assigned_bits=remaining)
