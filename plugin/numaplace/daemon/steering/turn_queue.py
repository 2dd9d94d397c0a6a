"""The pods that wait for a turn, in the order of their arrival.

A denied pod returns after the scheduler's back-off of one to two seconds. So a pod whose turn would come too
late is sent away at once: its back-off then passes while the node admits the pods ahead of it.
"""

from __future__ import annotations

import asyncio
from collections import deque

MAX_WAITING = 64
RECENT_TURNS = 9
MARGIN = 1.1
"""The factor on the median of recent turns: a late denial costs more time than a needless one."""


class TurnQueue:
    """A lock with deadlines. No turn is expected to take longer than ``longest_seconds``."""

    def __init__(self, *, longest_seconds: float) -> None:
        self._longest_seconds = longest_seconds
        self._lock = asyncio.Lock()
        self._may_deny: dict[asyncio.Timeout, bool] = {}
        self._durations_seconds: deque[float] = deque(maxlen=RECENT_TURNS)
        self._entered_at = 0.0

    @property
    def busy(self) -> bool:
        return self._lock.locked()

    async def enter(self, seconds: float, *, may_deny: bool) -> bool:
        """Return whether the turn has begun within ``seconds``; ``leave`` ends it."""
        if len(self._may_deny) >= MAX_WAITING:
            return False
        limit = asyncio.timeout(seconds)
        try:
            async with limit:
                self._may_deny[limit] = may_deny
                self._send_away()
                await self._lock.acquire()
        except TimeoutError:
            return False
        finally:
            self._may_deny.pop(limit, None)
        self._entered_at = asyncio.get_running_loop().time()
        return True

    def leave(self) -> None:
        self._durations_seconds.append(asyncio.get_running_loop().time() - self._entered_at)
        self._lock.release()
        self._send_away()

    async def until_empty(self) -> None:
        """Wait for the end of the present turn, and of those that wait now."""
        async with self._lock:
            pass

    def _send_away(self) -> None:
        if not self._durations_seconds:
            return
        median = sorted(self._durations_seconds)[len(self._durations_seconds) // 2]
        turn_seconds = min(median * MARGIN, self._longest_seconds)
        now = starts_at = asyncio.get_running_loop().time()
        for limit, may_deny in self._may_deny.items():
            if limit.expired():
                continue
            if may_deny and starts_at > (limit.when() or now):
                limit.reschedule(now)
            else:
                starts_at += turn_seconds
