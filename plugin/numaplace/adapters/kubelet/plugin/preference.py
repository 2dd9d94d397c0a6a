"""Checks of every GetPreferredAllocation answer, and the fallback."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from numaplace.core.model.device import natural_key
from numaplace.core.model.names import DeviceId, Ids


def fallback(
    available: Collection[DeviceId], must_include: Sequence[DeviceId], size: int
) -> tuple[DeviceId, ...]:
    """Return must-include, then the first available ids in natural order: at most ``size`` distinct ids.

    Valid for every request that has a valid answer, and the nearest thing to it for the others (fewer ids
    when too few are offered, none for a size below 1).
    """
    ordered = dict.fromkeys((*must_include, *sorted(available, key=natural_key)))
    return tuple(ordered)[: max(size, 0)]


def request_problem(available: Ids, must_include: Sequence[DeviceId], size: int) -> str:
    if size < 1:
        return f"allocation_size is {size}"
    if len(set(must_include)) > size:
        return f"{len(set(must_include))} ids must be included in {size}"
    offered = len(available.union(must_include) if must_include else available)
    return f"{size} ids are requested, {offered} are offered" if offered < size else ""


def response_problem(
    response: Sequence[DeviceId],
    *,
    available: Collection[DeviceId],
    must_include: Sequence[DeviceId],
    size: int,
) -> str:
    """Return what is wrong with the answer, or nothing: it must be ``size`` distinct offered ids."""
    chosen = set(response)
    if len(response) != size or len(chosen) != size:
        return f"the response has {len(response)} ids, {len(chosen)} of them distinct, instead of {size}"
    if not chosen.issuperset(must_include):
        return "the response omits an id that must be included"
    if chosen.difference(available, must_include):
        return "the response has an id that was not offered"
    return ""
