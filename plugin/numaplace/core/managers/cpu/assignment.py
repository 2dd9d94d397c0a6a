"""Chooses a container's CPUs by packing them. Follows kubelet ``cpu_assignment.go``.

Sets of CPUs are bit masks here (``bits.py``). ``distribution.py`` distributes CPUs over NUMA nodes instead.
"""

from numaplace.core.managers.cpu.accumulator import Accumulator
from numaplace.core.managers.cpu.refusal import CpuRefusal, too_few
from numaplace.core.managers.cpu.topology import CpuTopology
from numaplace.util.errors import AllocationError


def take_by_topology_packed(
    topology: CpuTopology,
    available: int,
    *,
    wanted: int,
    spread: bool = False,
    prefer_uncore: bool = False,
    since_1_38: bool = False,
) -> int:
    """Take ``wanted`` of the ``available`` CPUs, preferring sockets and cores with few free CPUs.

    This is a port of ``takeByTopologyNUMAPacked``. It takes CPUs in these steps, until it has enough:

    1. Whole sockets and NUMA nodes.
    2. The CPUs of last-level caches, if ``prefer_uncore`` is set.
    3. Whole cores, unless ``spread`` (the option ``distribute-cpus-across-cores``) is set.
    4. Single CPUs.

    Raises ``AllocationError`` with a reason of ``CpuRefusal``.
    """
    acc = Accumulator(topology, available, wanted, spread=spread, since_1_38=since_1_38)
    if acc.satisfied:
        return acc.result
    if acc.failed:
        raise too_few(wanted, available.bit_count())
    steps = [acc.take_full_first_level, acc.take_full_second_level]
    if prefer_uncore:
        steps.append(acc.take_uncore)
    if not spread:
        steps.append(acc.take_full_cores)
    steps.append(acc.take_remaining)
    for step in steps:
        step()
        if acc.satisfied:
            return acc.result
    raise AllocationError(f"no way to take {wanted} CPUs was found", reason=CpuRefusal.NOT_FOUND)
