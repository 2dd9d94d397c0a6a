"""Topology hints of the memory manager.

A *mask* is a set of NUMA nodes, with one bit for each. A mask gets a hint only if its nodes together have
enough of every memory type that the container requests. So all requested types get hints for the same masks.
A hint is preferred if no narrower mask could hold the request on the unused machine.

Reimplements kubelet v1.37.2 ``memorymanager/policy_static.go``: ``calculateHints``, ``isHintPreferred``,
``regenerateHints``, ``findBestHint``. Scores follow KEP-6007. The score of a memory type is the share of its
allocatable bytes that containers have reserved.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile

from numaplace.core.managers.memory.machine import MachineMemory, Sizes
from numaplace.core.managers.memory.reuse import MaskAndType
from numaplace.core.model.mask import mask_of, masks_by_width, nodes_of, width
from numaplace.core.model.names import ResourceName
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.topology_manager.hint import Hint, LazyHints
from numaplace.core.topology_manager.score import utilization_score

Hints = Mapping[ResourceName, Sequence[Hint]]
"""Hints by memory type.

The mapping is empty if the request fits no mask. The Topology Manager reads that as "no preference".
"""

_WRAP = 2**64


@dataclass(frozen=True, slots=True)
class Capacity:
    """The allocatable memory of every set of NUMA nodes. It does not change while the machine runs.

    ``masks`` are all NUMA masks, narrow first. ``subsets`` are the same masks and 0, in the order of
    ``_subset_sums``. ``sums`` holds the allocatable bytes of every mask, by type.
    """

    masks: tuple[int, ...]
    subsets: tuple[int, ...]
    sums: Mapping[ResourceName, Mapping[int, int]]

    def holding(self, requests: Sizes) -> Sequence[int]:
        """Return the masks that could hold all requested types on the unused machine."""
        holding: Sequence[int] = self.masks
        for type_, size in requests.items():
            sums = self.sums.get(type_)
            if sums is not None:
                holding = [mask for mask in holding if sums[mask] >= size]
            elif size > 0:
                return ()
        return holding

    def sums_of(self, values: Iterable[int]) -> dict[int, int]:
        """Return the sum for every mask; ``values`` holds one amount per node, by ascending id."""
        return dict(zip(self.subsets, _subset_sums(values), strict=True))


def capacity_of(machine: MachineMemory) -> Capacity:
    """Return the machine's allocatable memory, summed for every mask.

    As in the kubelet, the time and space that this takes double with each NUMA node.
    """
    ids = sorted(machine.nodes)
    subsets = tuple(_subset_sums(1 << id_ for id_ in ids))
    types = sorted({*node.tables for node in machine.nodes.values()})
    allocatable = {
        type_: _subset_sums(machine.nodes[id_].table(type_).allocatable for id_ in ids) for type_ in types
    }
    return Capacity(
        masks=tuple(masks_by_width(ids)),
        subsets=subsets,
        sums={type_: dict(zip(subsets, sums, strict=True)) for type_, sums in allocatable.items()},
    )


def _subset_sums(values: Iterable[int]) -> list[int]:
    """Return the sum of every subset. For the values ``a, b``, the result is ``[0, a, b, a + b]``."""
    sums = [0]
    for value in values:
        sums += [(one + value) % _WRAP for one in sums]
    return sums


def calculate_hints(
    machine: MachineMemory, requests: Sizes, *, capacity: Capacity, reusable: Mapping[MaskAndType, int]
) -> Hints:
    """Return a hint per mask that can hold the request now, in the kubelet's order; empty if none can."""
    holding = capacity.holding(requests)
    fitting = open_masks(machine, holding)
    tables = {type_: [node.table(type_) for _, node in sorted(machine.nodes.items())] for type_ in requests}
    for type_, size in requests.items():
        free = capacity.sums_of(table.free for table in tables[type_])
        reusable_bytes = {mask: bytes_ for (mask, of), bytes_ in reusable.items() if of == type_}
        fitting = [mask for mask in fitting if (free[mask] + reusable_bytes.get(mask, 0)) % _WRAP >= size]
    if not fitting:
        return {}
    smallest = width(holding[0])
    narrow = list(takewhile(lambda mask: width(mask) == smallest, fitting))

    def hints(type_: ResourceName) -> LazyHints:
        allocatable = capacity.sums.get(type_) or dict.fromkeys(capacity.subsets, 0)
        reserved = capacity.sums_of(table.reserved for table in tables[type_])

        def hint(mask: int) -> Hint:
            return Hint(mask, width(mask) == smallest, utilization_score(allocatable[mask], reserved[mask]))

        return LazyHints(map(hint, narrow), lambda: map(hint, fitting))

    return {type_: hints(type_) for type_ in requests}


def open_masks(machine: MachineMemory, masks: Sequence[int]) -> list[int]:
    """Return the masks that do not conflict with earlier allocations.

    An allocation that spans several NUMA nodes ties them into a *group* (see the module ``machine``). A mask
    is returned if all its nodes are unused, if it equals a group, or if it is a single node outside any
    group.
    """
    groups = {1 << id_: mask_of(node.cells) for id_, node in machine.nodes.items() if len(node.cells) > 1}
    in_use = [1 << id_ for id_, node in machine.nodes.items() if node.assignments > 0]
    used = sum(in_use)
    shared = {
        mask
        for mask in (groups.get(bit, bit) for bit in in_use)
        if all(groups.get(bit, bit) == mask for bit in in_use if bit & mask)
    }
    return [mask for mask in masks if not mask & used or mask in shared]


def regenerate_hints(machine: MachineMemory, blocks: Sequence[MemoryBlock], requests: Sizes) -> Hints:
    """Return one hint per type for the NUMA nodes on which the container already has its memory.

    The result is empty if the sizes of the container's ``blocks`` differ from its requests. That happens, for
    example, if a later container has reused the memory of an init container.
    """
    if len(blocks) != len(requests) or any(requests.get(one.type) != one.size_bytes for one in blocks):
        return {}
    hints: dict[ResourceName, tuple[Hint, ...]] = dict.fromkeys(requests, ())
    for block in blocks:
        mask = mask_of(block.nodes)
        hints[block.type] += (Hint(mask, preferred=True, score=_score(machine, mask, block.type)),)
    return hints


def _score(machine: MachineMemory, mask: int, type_: ResourceName) -> int:
    tables = [machine.nodes[id_].table(type_) for id_ in nodes_of(mask)]
    return utilization_score(sum(one.allocatable for one in tables), sum(one.reserved for one in tables))


def best_hint(hints: Sequence[Hint]) -> Hint | None:
    """Return the narrowest preferred hint, or else the narrowest hint; ``None`` if there are no hints.

    Of two equally wide masks, the smaller number is narrower (``bitmask.IsNarrowerThan``).
    """
    return min(hints, key=lambda one: (not one.preferred, width(one.mask or 0), one.mask or 0), default=None)
