"""Validates GetPreferredAllocation requests and responses, and supplies a response if the decision fails."""

from collections.abc import Collection, Sequence

from numaplace.core.model.device import natural_key
from numaplace.core.model.names import DeviceId, Ids


def fallback(
    available: Collection[DeviceId], must_include: Sequence[DeviceId], size: int
) -> tuple[DeviceId, ...]:
    """Return at most ``size`` distinct ids: the must-include ids, then the available ids in natural order.

    If the request can be satisfied at all, the result is a valid response. If too few ids are available, the
    result has all must-include and available ids. If ``size`` is below 1, the result is empty.
    """
    ordered = dict.fromkeys((*must_include, *sorted(available, key=natural_key)))
    return tuple(ordered)[: max(size, 0)]


def request_problem(available: Ids, must_include: Sequence[DeviceId], size: int) -> str:
    """Return why no response can satisfy the request, or an empty string if the request is valid."""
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
    """Return why the response is invalid, or an empty string if it is valid.

    A valid response has exactly ``size`` distinct ids. It contains all must-include ids, and its other ids
    are available ones.
    """
    chosen = set(response)
    if len(response) != size or len(chosen) != size:
        return f"the response has {len(response)} ids, {len(chosen)} of them distinct, instead of {size}"
    if not chosen.issuperset(must_include):
        return "the response omits an id that must be included"
    if chosen.difference(available, must_include):
        return "the response has an id that was not offered"
    return ""
