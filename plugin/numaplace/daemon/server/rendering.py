"""Renders an expensive response once for all waiting clients, and limits the time spent on it."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

PAUSE_FACTOR: Final = 9.0
"""Each rendering is followed by a pause of this many times its duration.

Rendering one endpoint thus takes at most a tenth of the time, unless the pause is cut short by
``LONGEST_PAUSE_SECONDS``.
"""

LONGEST_PAUSE_SECONDS: Final = 1.0


class Rendering[T]:
    """Lets concurrent callers share one call of ``render``. That function must not raise.

    Each caller of ``next`` gets a result whose rendering began after its call, so no result is stale.
    """

    def __init__(self, render: Callable[[], Awaitable[T]]) -> None:
        self._render = render
        self._pending: asyncio.Task[T] | None = None
        self._last: asyncio.Task[T] | None = None
        self._pause_until = 0.0

    async def next(self) -> T:
        if self._pending is None:
            self._pending = asyncio.create_task(self._run(self._last), name="page")
        # A client that disconnects must not cancel the rendering for the others.
        return await asyncio.shield(self._pending)

    def close(self) -> None:
        for task in (self._last, self._pending):
            if task is not None:
                task.cancel()

    async def _run(self, before: asyncio.Task[T] | None) -> T:
        if before is not None:
            await asyncio.wait({before})
        clock = asyncio.get_running_loop().time
        await asyncio.sleep(self._pause_until - clock())
        self._last, self._pending = self._pending, None
        began = clock()
        try:
            return await self._render()
        finally:
            self._pause_until = clock() + min(LONGEST_PAUSE_SECONDS, PAUSE_FACTOR * (clock() - began))
