"""Prefers the NUMA nodes that can hold a whole container: its other devices, its CPUs and its memory.

Each candidate is a *mask*: a set of NUMA nodes, with one bit for each.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from numaplace.core.model.mask import union_of
from numaplace.core.model.names import Amounts, is_memory
from numaplace.core.placement.preference import Criterion
from numaplace.core.placement.reasons import MaskReasons, Near
from numaplace.core.state.requester import Requester
from numaplace.core.state.snapshot import Snapshot

Measure = Callable[[int], tuple[float, ...]]
"""Returns how well a mask meets a criterion; more is better."""

ExtraCriteria = Mapping[Criterion, tuple[Near, Measure]]
"""The caller's criteria, each with the reason to report if it decides."""


def keep_together(
    masks: Sequence[int],
    requester: Requester,
    *,
    snapshot: Snapshot | None,
    extra_criteria: ExtraCriteria,
) -> tuple[Sequence[int], MaskReasons]:
    """Return the best masks, and the reasons why the other masks lost.

    The criteria apply in the order of ``Criterion``, and each keeps only the masks that meet it best.

    The container's unallocated requests (``requester.pending``) are checked against ``snapshot``, which has
    the node's allocations. A resource that is not in the snapshot is ignored.

    Under the Topology Manager policy ``none``, the kubelet takes CPUs and memory without regard to the
    devices. So CPUs and memory can only end up beside the devices if the devices' NUMA nodes have enough free
    CPUs and memory. docs/internals/results.md shows how much it helps to prefer such NUMA nodes.
    """
    allocated_mask, cpu_mask = requester.allocated_mask, requester.cpu_mask
    tallies, states = (snapshot.tallies, snapshot.device_states) if snapshot else ({}, {})
    groups = snapshot.memory_groups if snapshot else ()
    known = {name: amount for name, amount in requester.pending.items() if name in tallies}
    devices = {name: amount for name, amount in known.items() if name in states}
    compute = {name: amount for name, amount in known.items() if name not in devices}
    memory = {name: amount for name, amount in compute.items() if is_memory(name)}

    def has_room(mask: int, amounts: Amounts) -> bool:
        return all(tallies[name].usage(mask).free >= amounts[name] for name in amounts)

    def has_compute(mask: int) -> bool:
        return has_room(mask, compute) and any(
            has_room(nodes, memory) for nodes in _memory_masks(mask, groups)
        )

    measures = {criterion: measure for criterion, (_, measure) in extra_criteria.items()}
    if allocated_mask:
        measures[Criterion.EARLIER_DEVICES] = lambda mask: (mask & allocated_mask in (allocated_mask, mask),)
    if devices:
        measures[Criterion.ROOM_FOR_DEVICES] = lambda mask: (has_room(mask, devices),)
    if cpu_mask:
        # Masks beside some CPUs come first. The best are those with all CPUs, or with CPUs on each NUMA node.
        measures[Criterion.EXPECTED_CPUS] = lambda mask: (
            mask & cpu_mask != 0,
            mask & cpu_mask in (cpu_mask, mask),
        )
    if compute:
        measures[Criterion.ROOM_FOR_CPUS_AND_MEMORY] = lambda mask: (has_compute(mask),)

    decisive = []
    for criterion in sorted(measures):
        best = highest(masks, measures[criterion])
        if len(best) < len(masks):
            decisive.append(criterion)
        masks = best
    lacking = devices if Criterion.ROOM_FOR_DEVICES in decisive else {}
    if Criterion.ROOM_FOR_CPUS_AND_MEMORY in decisive:
        lacking = lacking | compute
    near = next((extra_criteria[criterion][0] for criterion in decisive if criterion in extra_criteria), None)
    return masks, MaskReasons(
        allocated_mask=allocated_mask,
        lacking=lacking,
        is_guess=requester.requested is None,
        cpu_mask=cpu_mask if Criterion.EXPECTED_CPUS in decisive else 0,
        near=near,
    )


def highest(masks: Sequence[int], measure: Measure) -> Sequence[int]:
    """Return the masks with the best measure, in their order."""
    if len(masks) == 1:
        return masks
    values = [measure(mask) for mask in masks]
    best = max(values)
    return [mask for mask, value in zip(masks, values, strict=True) if value == best]


def _memory_masks(mask: int, groups: Collection[int]) -> list[int]:
    """Return the subsets of ``mask`` from which the kubelet may take memory.

    Once a container has memory from a group of several NUMA nodes, the kubelet uses that group only as a
    whole. So the subsets are the NUMA nodes that are in no group, and each group that lies within the mask.
    """
    ungrouped = mask & ~union_of(groups)
    return [ungrouped, *(group for group in groups if group & mask == group)]
