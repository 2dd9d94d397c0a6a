"""The static policy's topology hints. Follows kubelet ``generateCPUTopologyHints``; scores as in KEP-6007."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile

from numaplace.core.managers.cpu.options import CpuPolicyOptions
from numaplace.core.managers.cpu.topology import CpuTopology, MaskSize
from numaplace.core.topology_manager.hint import Hint, LazyHints
from numaplace.core.topology_manager.score import utilization_score


def cpu_hints(
    topology: CpuTopology,
    options: CpuPolicyOptions,
    *,
    available: int,
    reusable: int,
    wanted: int,
    allocatable: int,
    exclusive: int,
) -> Sequence[Hint]:
    """Return a hint for each set of NUMA nodes that holds the ``reusable`` and enough ``available`` CPUs.

    Sets with fewer NUMA nodes (*narrow* sets) come first. A set is preferred if no narrower set could hold
    the request on an empty machine without reserved CPUs. The score is the share of the set's ``allocatable``
    CPUs that are ``exclusive``. All sets of CPUs are bit masks. As in the kubelet, a CPU that is both
    reusable and available counts twice.
    """
    narrowest = next(
        (size.nodes for size in topology.mask_sizes() if size.cpus >= wanted), len(topology.numa)
    )
    in_sockets = _fewest_sockets(topology, narrowest) if options.align_by_socket else None
    missing = wanted - reusable.bit_count()

    def hints(sizes: Iterable[MaskSize]) -> Iterator[Hint]:
        for size in sizes:
            if reusable & ~size.bits == 0 and (available & size.bits).bit_count() >= missing:
                score = utilization_score(
                    (allocatable & size.bits).bit_count(), (exclusive & size.bits).bit_count()
                )
                yield Hint(size.mask, size.nodes == narrowest or size.sockets == in_sockets, score)

    if in_sockets is not None:
        return tuple(hints(topology.mask_sizes()))
    narrow = hints(takewhile(lambda size: size.nodes <= narrowest, topology.mask_sizes()))
    return LazyHints((hint for hint in narrow if hint.preferred), lambda: hints(topology.mask_sizes()))


def _fewest_sockets(topology: CpuTopology, narrowest: int) -> int | None:
    """Return how many sockets it takes to hold ``narrowest`` NUMA nodes.

    The result is ``None`` if the machine has more sockets than NUMA nodes.

    Reimplements ``isHintSocketAligned``.
    """
    per_socket = topology.num_numa // topology.num_sockets if topology.num_sockets else 0
    return (narrowest + per_socket - 1) // per_socket if per_socket else None
