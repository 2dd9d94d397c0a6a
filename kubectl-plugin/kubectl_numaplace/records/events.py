"""Events."""

from typing import NamedTuple

from kubectl_numaplace.records.fields import Json, field


class Event(NamedTuple):
    """An Event. ``time`` is its last occurrence in RFC 3339."""

    time: str
    reason: str
    message: str


def read_event(item: Json) -> Event:
    return Event(field(item, "lastTimestamp", ""), field(item, "reason", ""), field(item, "message", ""))
