"""Throttles a frequently requested callback, so that it uses at most about a tenth of one CPU."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

REST: Final = 9.0
"""After each call, pause for this multiple of the CPU time that the call took."""

LONGEST_REST_SECONDS: Final = 1.0


class Paced:
    """Runs the callback at once, unless the pause after the previous call is still in progress.

    Any number of requests during a pause result in a single call at its end.
    """

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call
        self._paused_until = 0.0
        self._due: asyncio.TimerHandle | None = None

    def __call__(self) -> None:
        loop = asyncio.get_running_loop()
        if self._due is not None:
            return
        if loop.time() >= self._paused_until:
            self._run()
        else:
            self._due = loop.call_at(self._paused_until, self._run)

    def close(self) -> None:
        if self._due is not None:
            self._due.cancel()
            self._due = None

    def _run(self) -> None:
        self._due = None
        began = time.thread_time()
        try:
            self._call()
        finally:
            pause_seconds = min(LONGEST_REST_SECONDS, REST * (time.thread_time() - began))
            self._paused_until = asyncio.get_running_loop().time() + pause_seconds
