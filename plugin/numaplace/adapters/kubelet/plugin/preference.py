"""Validates GetPreferredAllocation requests and responses, and supplies a response if the decision fails."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from numaplace.core.model.device import natural_key
from numaplace.core.model.names import DeviceId, Ids


def fallback(
    available: Collection[DeviceId], must_include: Sequence[DeviceId], size: int
) -> tuple[DeviceId, ...]:
    """Return at most ``size`` distinct ids: the must-include ids, then the available ids in natural order.

    The result is valid whenever the request has a valid response. Otherwise it has fewer ids: all of them if
    too few are available, and none for a size below 1.
    """
    ordered = dict.fromkeys((*must_include, *sorted(available, key=natural_key)))
    return tuple(ordered)[: max(size, 0)]


def request_problem(available: Ids, must_include: Sequence[DeviceId], size: int) -> str:
    """Return why the request cannot have a valid response; empty if it can."""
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
    """Return why the response is invalid; empty if it has ``size`` distinct available or must-include ids.

    It must also have all of the must-include ids.
    """
    chosen = set(response)
    if len(response) != size or len(chosen) != size:
        return f"the response has {len(response)} ids, {len(chosen)} of them distinct, instead of {size}"
    if not chosen.issuperset(must_include):
        return "the response omits an id that must be included"
    if chosen.difference(available, must_include):
        return "the response has an id that was not offered"
    return ""
