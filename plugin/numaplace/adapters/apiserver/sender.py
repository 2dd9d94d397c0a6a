"""Sends Events one at a time, at a limited rate, from a bounded queue. ``put`` never waits.

A node may send ``BURST`` Events at once, and then one every ``REFILL_SECONDS``. So a burst of pods gets its
Events, but a crash loop does not flood the API server. An Event that cannot be sent is retried with a
back-off, and dropped when it is too old. Little is lost then, because the daemon's log also has the
information.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final
from urllib.parse import quote

from numaplace.adapters.apiserver.client import CONFLICT, ApiClient
from numaplace.adapters.apiserver.events import Note, event_object
from numaplace.adapters.apiserver.responses import UNAVAILABLE
from numaplace.util.errors import PeerError
from numaplace.util.pacing import Retries, TokenBucket

BURST: Final = 25
REFILL_SECONDS: Final = 2.0
MAX_WAITING: Final = 256
GIVEN_UP_AFTER_SECONDS: Final = 600.0
FIRST_PAUSE_SECONDS: Final = 1.0
LONGEST_PAUSE_SECONDS: Final = 60.0

REFUSALS: Final = 3
"""How many consecutive 403 responses are retried.

An API server that has just started responds with 403 until it has loaded its RBAC roles.
"""

SENT, DUPLICATE, FAILED, DROPPED = "sent", "duplicate", "failed", "dropped"
_FORBIDDEN = "403"
_TRANSIENT = frozenset({UNAVAILABLE, "401", "429", "500", "502", "503", "504", "CREDENTIALS"})


@dataclass(frozen=True, slots=True)
class SenderClocks:
    """The sender's sources of time and randomness, which tests replace.

    ``monotonic`` is in seconds, ``wall`` returns a time with a time zone, and ``chance`` a random number from
    0 to 1.
    """

    monotonic: Callable[[], float]
    wall: Callable[[], datetime]
    chance: Callable[[], float]
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep


class EventSender:
    """Sends the queued notes as Events while ``run`` is running.

    A ``Note`` is the content of one Event. The callback ``counted`` receives the result for each note, which
    is "sent", "duplicate", "failed" or "dropped". The callback ``failed`` receives the errors of failed
    attempts.
    """

    def __init__(
        self,
        client: ApiClient,
        node_name: str,
        *,
        clocks: SenderClocks,
        counted: Callable[[str], None],
        failed: Callable[[PeerError], None],
    ) -> None:
        self._client = client
        self._node_name = node_name
        self._clocks = clocks
        self._counted = counted
        self._failed = failed
        self._waiting: asyncio.Queue[tuple[Note, float, datetime]] = asyncio.Queue(MAX_WAITING)
        self._refusals = 0
        self._bucket = TokenBucket(
            rate_per_second=1 / REFILL_SECONDS, burst=BURST, now_seconds=clocks.monotonic()
        )

    def put(self, note: Note) -> None:
        """Queue a note; if the queue is full, it is dropped and counted."""
        try:
            self._waiting.put_nowait((note, self._clocks.monotonic(), self._clocks.wall()))
        except asyncio.QueueFull:
            self._counted(DROPPED)

    async def run(self) -> None:
        while True:
            note, since, at = await self._waiting.get()
            await self._wait_for_token()
            self._counted(await self._deliver(note, since, at))

    async def _wait_for_token(self) -> None:
        while seconds := self._bucket.take(self._clocks.monotonic()):
            await self._clocks.sleep(seconds)

    async def _deliver(self, note: Note, since: float, at: datetime) -> str:
        path = f"/api/v1/namespaces/{quote(note.namespace, safe='')}/events"
        event = event_object(note, node_name=self._node_name, at=at)
        retries = Retries(
            first_seconds=FIRST_PAUSE_SECONDS,
            longest_seconds=LONGEST_PAUSE_SECONDS,
            chance=self._clocks.chance,
        )
        while True:
            try:
                await self._client.request("POST", path, body=event)
            except PeerError as error:
                if error.code == CONFLICT:
                    return DUPLICATE
                if error.code == _FORBIDDEN and self._refusals < REFUSALS:
                    self._refusals += 1
                else:
                    self._failed(error)
                    old = self._clocks.monotonic() - since > GIVEN_UP_AFTER_SECONDS
                    if old or error.code not in _TRANSIENT:
                        return FAILED
                await self._clocks.sleep(retries.after(error.retry_after_seconds))
            else:
                self._refusals = 0
                return SENT
