"""Runs ``explain_pod`` beside the event loop: in one thread at a time, which rests after each admission."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

from numaplace.core.explain.cause import Cause, KnownNode, explain_pod
from numaplace.core.explain.cause_text import summary
from numaplace.core.model.pod import Pod
from numaplace.util.threads import in_thread

REST = 4.0
"""The thread rests this many times as long as it has worked: it shares the interpreter with decisions."""

DENIAL_SECONDS = 0.25

NodeAtMoment = Callable[[], KnownNode | None]
"""Builds, in any thread, the node as it was when the function was made; ``None`` before the first List."""


class Explainer:
    """``capture`` is called on the event loop.

    ``prepare`` comes before it, and takes at most so many seconds to read what only that pod needs.
    """

    def __init__(
        self, capture: Callable[[], NodeAtMoment], prepare: Callable[[Pod, float], Awaitable[None]]
    ) -> None:
        self.capture = capture
        self.prepare = prepare
        self._working = asyncio.Lock()

    async def explain(self, pod: Pod, moment: NodeAtMoment, *, search_seconds: float) -> Cause:
        """Return the cause, with the changes that were verified in that time."""

        def work() -> Cause:
            proceed, node = _paced(search_seconds), moment()
            if node is None:
                return Cause(pod, unknown="the kubelet's PodResources API has not responded")
            return explain_pod(node, pod, proceed=proceed)

        await self._working.acquire()
        explained = in_thread(work, name="explain")
        explained.add_done_callback(lambda _: self._working.release())
        return await asyncio.shield(explained)

    async def denial(self, pod: Pod, within_seconds: float) -> str:
        """Return the text for a denied binding; empty if there is none in time. It never queues."""
        seconds = min(within_seconds, DENIAL_SECONDS)
        if seconds > 0 and not self._working.locked():
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self.prepare(pod, seconds / 4)
                    if self._working.locked():
                        return ""
                    cause = await self.explain(pod, self.capture(), search_seconds=seconds / 2)
                    return "" if cause.rejection is None else summary(cause)
        return ""


def _paced(seconds: float) -> Callable[[], bool]:
    """Return a function that rests, and says whether time is left."""
    woke = time.monotonic()
    end = woke + seconds

    def proceed() -> bool:
        nonlocal woke
        now = time.monotonic()
        rest = REST * (now - woke)
        if now + rest > end:
            return False
        time.sleep(rest)
        woke = time.monotonic()
        return True

    return proceed
