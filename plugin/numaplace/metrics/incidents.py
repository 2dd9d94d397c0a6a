"""The faults that still matter, for ``doctor`` (``api.incidents``).

A counter cannot tell whether a fault is over, and ``doctor`` has no earlier sample to compare with. A time
window alone would miss a lasting fault on a node that starts one pod a day. So an *episode* of faults ends
with evidence that the cause has passed, or with time, of which a lasting fault gets more.
"""

from collections import Counter, deque
from collections.abc import Callable, Hashable
from enum import StrEnum
from math import inf
from typing import NamedTuple

HOUR_SECONDS = 3600.0
WEEK_SECONDS = 7 * 24 * HOUR_SECONDS
REPEATED = 3
"""Fewer faults than this are normal, as when the kubelet restarts."""
RECOVERED = 20
"""This many successes in a row end an episode."""
MOST_REMEMBERED = 1000


class Episode[Cause: Hashable]:
    """The current faults of an operation that the daemon repeats. ``clock`` is monotonic, in seconds.

    A fault is current for ``memory_seconds``, or until ``RECOVERED`` successes in a row. If the operation has
    failed at least ``REPEATED`` times, for over an hour and without a success, these faults stay current
    until the next success, or for a week after the last.
    """

    def __init__(self, clock: Callable[[], float], *, memory_seconds: float = HOUR_SECONDS) -> None:
        self._clock = clock
        self._memory_seconds = memory_seconds
        self._faults: deque[tuple[float, Cause]] = deque(maxlen=MOST_REMEMBERED)
        self._successes = self._in_a_row = 0
        self._row_began = self._last = -inf

    def failed(self, cause: Cause) -> None:
        now = self._clock()
        if not self._in_a_row or now - self._last > WEEK_SECONDS:
            self._in_a_row, self._row_began = 0, now
        self._in_a_row += 1
        self._successes, self._last = 0, now
        self._faults.append((now, cause))

    def succeeded(self) -> None:
        self._in_a_row = 0
        self._successes += 1
        if self._successes == RECOVERED:
            self._faults.clear()

    def causes(self) -> list[Cause]:
        """Return the cause of each current fault, the newest last."""
        now = self._clock()
        since = now - self._memory_seconds
        lasts = self._in_a_row >= REPEATED and self._last - self._row_began > HOUR_SECONDS
        if lasts and now - self._last <= WEEK_SECONDS:
            since = min(since, self._row_began)
        return [cause for at, cause in self._faults if at >= since]

    @property
    def in_a_row(self) -> int:
        """The number of current faults since the last success."""
        return min(self._in_a_row, len(self.causes()))


class IncidentKind(StrEnum):
    """The operation that has failed."""

    FALLBACK = "fallback"
    BUG = "bug"
    """A decision has failed with an internal error. Other decisions do not show that it is over."""
    STARVED = "starved"
    RATE_LIMITED = "rate-limited"
    WATCH = "watch"
    """A list or watch of the node's pods."""
    OMISSION = "omission"
    NOT_RELAYED = "not-relayed"
    """An omission that the configuration causes."""
    CPUSET = "cpuset"
    """Another component has set a container's CPUs."""


_UNTIL_FIXED = (IncidentKind.NOT_RELAYED, IncidentKind.CPUSET)
"""These causes do not pass by themselves, and show only when certain pods start."""


class Fault(NamedTuple):
    """Equal faults are counted together."""

    kind: IncidentKind
    reason: str = ""
    resource: str = ""


class IncidentLog:
    """An episode for each kind of fault and resource. Its methods are called on the event loop.

    A pod's successful decision for its VFs says nothing about the decisions for its GPUs.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self.clear()

    def clear(self) -> None:
        self._episodes: dict[tuple[IncidentKind, str], Episode[Fault]] = {}

    def failed(self, kind: IncidentKind, reason: str = "", resource: str = "") -> None:
        if (kind, resource) not in self._episodes:
            memory_seconds = WEEK_SECONDS if kind in _UNTIL_FIXED else HOUR_SECONDS
            self._episodes[kind, resource] = Episode(self._clock, memory_seconds=memory_seconds)
        self._episodes[kind, resource].failed(Fault(kind, reason, resource))

    def succeeded(self, kind: IncidentKind, resource: str = "") -> None:
        if episode := self._episodes.get((kind, resource)):
            episode.succeeded()

    def current(self) -> Counter[Fault]:
        return Counter(fault for episode in self._episodes.values() for fault in episode.causes())
