"""What the runtime is to set for a container."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from numaplace.allocation.allocator import Allocator
from numaplace.allocation.ledger import Ledger, shared_bits
from numaplace.managers.cpu.bits import cpu_list
from numaplace.managers.cpu.state import ContainerKey


@dataclass(frozen=True, slots=True)
class Pinning:
    """``cpuset.cpus`` and ``cpuset.mems`` in the kernel's list format; ``mems`` is empty for no change."""

    cpus: str
    mems: str = ""


def pinnings_of(
    allocator: Allocator, ledger: Ledger, containers: Iterable[ContainerKey]
) -> Iterator[Pinning | None]:
    """Yield each container's exclusive CPUs or the shared pool; None if another component set its cpuset."""
    shared = Pinning(cpu_list(shared_bits(allocator, ledger)))
    for key in containers:
        holding = ledger.holdings.get(key)
        if holding is None:
            yield shared
        elif holding.foreign:
            yield None
        else:
            yield Pinning(cpu_list(holding.cpu_bits) or shared.cpus, allocator.mems(holding.memory_nodes))
