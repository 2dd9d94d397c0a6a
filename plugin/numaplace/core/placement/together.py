"""Which NUMA masks keep a container together: its devices, its CPUs and its memory on the same nodes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field

from numaplace.core.model.mask import union_of
from numaplace.core.model.names import Amounts, is_memory
from numaplace.core.placement.reasons import Asker, Near
from numaplace.core.state.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class Together:
    """The masks that suit a container, and why the others were passed over.

    ``rest`` is what they lack of what the container has still to be given, ``cpus`` the mask of the NUMA
    nodes where its CPUs will be, unless all masks were equal in that. ``near`` names the first of the
    ``merits`` by which they lost.
    """

    masks: Sequence[int]
    rest: Amounts = field(default_factory=dict)
    cpus: int = 0
    near: Near | None = None


Merit = tuple[Near, Callable[[int], tuple[int, int]]]
"""A purpose, and how well a mask serves it; more is better."""


def keep_together(
    masks: Sequence[int],
    asker: Asker,
    *,
    snapshot: Snapshot | None,
    merits: Sequence[Merit] = (),
) -> Together:
    """Narrow ``masks`` down, in this order; a condition that no mask meets is passed over.

    1. Where the container has devices already (``held``), for they stay.
    2. Where the devices that it has still to be given are free: numaplace decides on these too.
    3. Where each of the ``merits`` is highest: the match with partners, then free CPUs. Of these, where the
       exclusive CPUs are predicted or planned (``cpus``, 0 if none or unknown).
    4. Where as many CPUs and as much memory are free. Under Topology Manager policy ``none`` the kubelet
       takes them without regard to the devices; where there are none they cannot be beside the devices. Nor
       can memory where the kubelet takes it from several NUMA nodes together, and one is outside the mask.

    For the effect of the last two see docs/fragmentation.md. Resources without state do not count.
    """
    held, cpus = asker.held, asker.cpus
    if held:
        masks = _those(masks, lambda mask: held == mask & held or mask & held == mask)
    tallies, states = (snapshot.tallies, snapshot.device_states) if snapshot else ({}, {})
    groups = snapshot.memory_groups if snapshot else ()
    known = {name: amount for name, amount in asker.rest.items() if name in tallies}
    devices = {name: amount for name, amount in known.items() if name in states}
    compute = {name: amount for name, amount in known.items() if name not in devices}
    memory = {name: amount for name, amount in compute.items() if is_memory(name)}

    def has_room_for(wanted: Amounts) -> Callable[[int], bool]:
        return lambda mask: all(tallies[name].usage(mask).free >= wanted[name] for name in wanted)

    has_room, has_memory = has_room_for(compute), has_room_for(memory)

    def has_compute(mask: int) -> bool:
        return has_room(mask) and any(map(has_memory, _memory_homes(mask, groups)))

    with_devices = _those(masks, has_room_for(devices)) if devices else masks
    best, near = with_devices, None
    for purpose, merit in merits:
        better = _highest(best, merit)
        best, near = better, near or (purpose if len(better) < len(best) else None)
    with_cpus = best
    if cpus:
        with_cpus = _those(_those(with_cpus, lambda mask: mask & cpus != 0), lambda mask: mask & cpus == cpus)
    with_all = _those(with_cpus, has_compute) if compute else with_cpus
    lacking = (devices if len(with_devices) < len(masks) else {}) | (
        compute if len(with_all) < len(with_cpus) else {}
    )
    return Together(with_all, lacking, cpus if len(with_cpus) < len(best) else 0, near)


def _highest(masks: Sequence[int], merit: Callable[[int], tuple[int, int]]) -> Sequence[int]:
    if len(masks) == 1:
        return masks
    merits = [merit(mask) for mask in masks]
    best = max(merits)
    return [mask for mask, one in zip(masks, merits, strict=True) if one == best]


def _memory_homes(mask: int, groups: Collection[int]) -> list[int]:
    """Return the sets within ``mask`` that memory may come from: its nodes in no group, and whole groups."""
    alone = mask & ~union_of(groups)
    return [alone, *(group for group in groups if group & mask == group)]


def _those(masks: Sequence[int], suits: Callable[[int], bool]) -> Sequence[int]:
    """Return the masks that suit; all of them if none does."""
    return [mask for mask in masks if suits(mask)] or masks
