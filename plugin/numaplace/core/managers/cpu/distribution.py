"""Distributes a container's CPUs over NUMA nodes (KEP-2902, ``distribute-cpus-across-numa``).

Reimplements kubelet ``takeByTopologyNUMADistributed``. Sets of NUMA nodes are tried from the smallest to the
largest. The search stops at the first size at which the CPUs can be split evenly. Among the sets of that
size, it takes the set that leaves all NUMA nodes most evenly filled. CPUs are assigned in groups of
``group``, which is the number of CPUs per core under ``full-pcpus-only``.

Kubelets before 1.38 have two bugs that affect the result:

- The best set so far can change while the search goes on. Upstream builds the sets by appending to one slice,
  whose storage Go doubles at lengths 1, 2, 4 and 8. So a set of four nodes shares its storage with the later
  sets that have the same first three nodes, and each of those later sets overwrites it. The same happens to
  sets of six to eight nodes that have the same first five nodes. ``_Kept`` reproduces that.
- If no NUMA node can provide the remaining CPUs, upstream loops forever. This code raises
  ``AllocationError``.

Upstream sums floats in the random order of a Go map, and this code in a fixed order. The sums may differ in
the last bits, which rounding to thousandths hides.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import combinations

from numaplace.core.managers.cpu.accumulator import Accumulator
from numaplace.core.managers.cpu.assignment import take_by_topology_packed
from numaplace.core.managers.cpu.refusal import CpuRefusal, endless, too_few
from numaplace.core.managers.cpu.topology import CpuTopology
from numaplace.util.errors import AllocationError


@dataclass(frozen=True, slots=True)
class _Request:
    """The request. ``numas`` are the NUMA nodes in search order, and ``free`` has their free CPUs as bits."""

    wanted: int
    group: int
    align_by_socket: bool
    numas: Sequence[int]
    free: dict[int, int]
    since_1_38: bool

    def whole_groups(self, numa: int) -> int:
        """Return the free CPUs of the NUMA node, rounded down to groups."""
        return self.free[numa].bit_count() // self.group * self.group

    def even_share(self, combo: Sequence[int], *, capped: bool) -> int:
        """Return how many CPUs each NUMA node of the set provides, in whole groups."""
        share = self.wanted // len(combo) // self.group * self.group
        return min((share, *map(self.whole_groups, combo))) if capped else share


@dataclass(slots=True)
class _Kept:
    """The best subset so far, as indices, during an ordered search over all subsets of its size."""

    indices: tuple[int, ...] = ()

    def follow(self, current: tuple[int, ...]) -> None:
        """Replace the kept subset with ``current`` if the two would share their storage in the kubelet.

        This reproduces the first bug that the module's docstring describes.
        """
        if (
            self.indices
            and current[: _shared_prefix_length(len(current))]
            == self.indices[: _shared_prefix_length(len(current))]
        ):
            self.indices = current


def _shared_prefix_length(size: int) -> int:
    """Return the length of the prefix that subsets of this size must have in common to share storage."""
    capacity = 1
    while capacity < size:
        capacity *= 2
    return capacity // 2 + 1 if size > 1 else size


@dataclass(slots=True)
class _Best:
    """The best set of NUMA nodes so far.

    ``balance`` is the standard deviation of the free CPUs that it would leave on the NUMA nodes; lower is
    better. ``remainder`` are the NUMA nodes that provide the CPUs beyond the even shares.
    """

    balance: float = math.inf
    in_one_socket: bool = False
    combo: _Kept = field(default_factory=_Kept)
    remainder: tuple[int, ...] = ()


def take_by_topology_distributed(
    topology: CpuTopology,
    available: int,
    *,
    wanted: int,
    group: int = 1,
    spread: bool = False,
    align_by_socket: bool = False,
    since_1_38: bool = False,
    hint_width: int = 0,
) -> int:
    """Take ``wanted`` of the ``available`` CPUs (bits), split evenly over as few NUMA nodes as possible.

    The CPUs are packed instead if their number is not a multiple of ``group``, or if no set of NUMA nodes can
    split them. From 1.38, at least ``hint_width`` NUMA nodes are used if that is possible. Raises
    ``AllocationError`` with a reason of ``CpuRefusal``.
    """
    packed = partial(
        take_by_topology_packed, topology, available, wanted=wanted, spread=spread, since_1_38=since_1_38
    )
    if wanted % group:
        return packed()
    acc = Accumulator(topology, available, wanted, spread=spread, since_1_38=since_1_38)
    if acc.satisfied:
        return acc.result
    if acc.failed:
        raise too_few(wanted, available.bit_count())
    numas = acc.sorted_numa()
    request = _Request(
        wanted,
        group,
        align_by_socket,
        numas,
        {numa: acc.free & topology.numa[numa] for numa in numas},
        since_1_38,
    )
    for size in _widths(acc, group, hint_width=hint_width if since_1_38 else 0):
        best = _best_of_width(topology, request, size)
        if best.combo.indices:
            return _take_cpus(acc, request, best, spread=spread)
    return packed()


def _widths(acc: Accumulator, group: int, *, hint_width: int) -> Iterable[int]:
    """Return the numbers of NUMA nodes to try (``rangeNUMANodesNeededToSatisfy``)."""
    topology = acc.topology
    groups = (len(topology.details) - 1) // group + 1
    groups_per_numa = (groups - 1) // len(topology.numa) + 1
    groups_needed = (acc.needed - 1) // group + 1
    with_free = sum(1 for bits in topology.numa.values() if bits & acc.free)
    fewest, most = (groups_needed - 1) // groups_per_numa + 1, min(groups_needed, with_free)
    return range(hint_width if fewest < hint_width <= most else fewest, most + 1)


def _best_of_width(topology: CpuTopology, request: _Request, size: int) -> _Best:
    best = _Best()
    for indices in combinations(range(len(request.numas)), size):
        if not request.since_1_38:
            best.combo.follow(indices)
        if best.balance == 0 and (not request.align_by_socket or best.in_one_socket):
            break
        combo = [request.numas[index] for index in indices]
        outcome = _evaluate(request, combo)
        if outcome is None:
            continue
        balance, remainder = outcome
        in_one_socket = request.align_by_socket and len(topology.sockets_of(combo)) <= 1
        better = balance < best.balance
        if request.align_by_socket and in_one_socket != best.in_one_socket:
            better = in_one_socket
        if better:
            best = _Best(balance, in_one_socket, _Kept(indices), remainder)
    return best


def _evaluate(request: _Request, combo: Sequence[int]) -> tuple[float, tuple[int, ...]] | None:
    """Return the ``balance`` and ``remainder`` (see ``_Best``) of a set of NUMA nodes.

    Return None if the set has too few free CPUs.
    """
    bits = groups = 0
    for numa in combo:
        bits |= request.free[numa]
        groups += request.free[numa].bit_count() // request.group
    if bits.bit_count() < request.wanted or groups * request.group < request.wanted:
        return None
    share = request.even_share(combo, capped=request.align_by_socket)
    if any(request.free[numa].bit_count() < share for numa in combo):
        return None
    left = {numa: request.free[numa].bit_count() for numa in request.numas}
    for numa in combo:
        left[numa] -= share
    remainder = request.wanted - share * len(combo)
    if remainder == 0:
        return standard_deviation(left.values()), ()
    return _best_remainder(left, combo, remainder=remainder, request=request)


def _best_remainder(
    left: dict[int, int], combo: Sequence[int], *, remainder: int, request: _Request
) -> tuple[float, tuple[int, ...]]:
    """Return the lowest possible ``balance``, and the NUMA nodes that give the remaining CPUs to reach it.

    The search reproduces the kubelet's bug with shared storage (see ``_Kept``).
    """
    group = request.group
    providers = [numa for numa in combo if left[numa] >= group]
    best, found = math.inf, _Kept()
    for size in range(len(providers), 0, -1):
        for indices in combinations(range(len(providers)), size):
            if len(found.indices) == size and not request.since_1_38:
                found.follow(indices)
            subset = [providers[index] for index in indices]
            unit = group if request.since_1_38 else 1
            if sum(left[numa] // unit for numa in subset) * unit < remainder:
                continue
            balance = _balance_after(left, subset, remainder=remainder, group=group)
            if balance < best:
                best, found = balance, _Kept(indices)
    return best, tuple(providers[index] for index in found.indices)


def _balance_after(left: dict[int, int], subset: Sequence[int], *, remainder: int, group: int) -> float:
    after = dict(left)
    while remainder > 0:
        before = remainder
        for numa in subset:
            if remainder == 0:
                break
            if after[numa] < group:
                continue
            after[numa] -= group
            remainder -= group
        if remainder == before:
            raise endless(remainder)
    return standard_deviation(after.values())


def _take_cpus(acc: Accumulator, request: _Request, best: _Best, *, spread: bool) -> int:
    """Take an even share from each chosen NUMA node, and then the remaining CPUs, one group at a time."""
    combo = [request.numas[index] for index in best.combo.indices]
    share = request.even_share(combo, capped=True)
    for numa in combo:
        acc.take(_packed_or_nothing(acc, numa, wanted=share, spread=spread))
    remainder = request.wanted - share * len(combo)
    while remainder > 0:
        before = remainder
        for numa in best.remainder:
            if remainder == 0:
                break
            if (acc.free & acc.topology.numa[numa]).bit_count() < request.group:
                continue
            acc.take(_packed_or_nothing(acc, numa, wanted=request.group, spread=spread))
            remainder -= request.group
        if remainder == before:
            raise endless(remainder)
    if acc.needed:
        raise AllocationError(
            f"distributing {request.wanted} CPUs went wrong by {acc.needed}", reason=CpuRefusal.MISCOUNTED
        )
    return acc.result


def _packed_or_nothing(acc: Accumulator, numa: int, *, wanted: int, spread: bool) -> int:
    # The kubelet ignores an error in this step. The final count in ``_take_cpus`` detects the missing CPUs.
    free = acc.free & acc.topology.numa[numa]
    try:
        return take_by_topology_packed(
            acc.topology, free, wanted=wanted, spread=spread, since_1_38=acc.since_1_38
        )
    except AllocationError:
        return 0


def standard_deviation(counts: Iterable[int]) -> float:
    """Return the population standard deviation.

    As in the kubelet, the mean and the result are rounded to thousandths (kubernetes/kubernetes#106599).
    """
    values = tuple(counts)
    mean = _thousandths(sum(values) / len(values))
    return _thousandths(math.sqrt(sum((value - mean) * (value - mean) for value in values) / len(values)))


def _thousandths(value: float) -> float:
    """Round a value of at least 0 to thousandths, halves up (Go ``math.Round``, not Python's)."""
    scaled = value * 1000
    whole = math.floor(scaled)
    return (whole + 1 if scaled - whole >= 0.5 else whole) / 1000
