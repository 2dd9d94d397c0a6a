"""The cpuset that the container runtime must apply to a container."""

from dataclasses import dataclass

from numaplace.core.managers.cpu.bits import cpu_list
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.ledger import Holding, bound_nodes


@dataclass(frozen=True, slots=True)
class Pinning:
    """``cpuset.cpus`` and ``cpuset.mems`` in the kernel's list format; ``mems`` is empty for no change."""

    cpus: str
    mems: str = ""


def pinning_of(allocator: Allocator, holding: Holding | None, *, pool: str) -> Pinning | None:
    """Return a container's cpuset, or ``None`` if another component has set its CPUs.

    ``holding`` has the container's exclusive CPUs and memory, if any. A container without exclusive CPUs gets
    ``pool``, the CPU list of the shared pool.
    """
    if holding is None:
        return Pinning(pool)
    if holding.foreign:
        return None
    return Pinning(cpu_list(holding.cpu_bits) or pool, allocator.mems(bound_nodes(allocator, holding)))
