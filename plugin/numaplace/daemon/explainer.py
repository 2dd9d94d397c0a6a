"""Runs ``explain_pod`` in a thread, for one pod at a time.

The thread pauses after each simulated admission, so that it does not slow down the event loop.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

from numaplace.core.explain.cause import Cause, KnownNode, explain_pod
from numaplace.core.explain.cause_text import summary
from numaplace.core.model.pod import Pod
from numaplace.util.threads import in_thread

PAUSE_FACTOR = 4.0
"""The thread pauses this many times as long as it has worked, so that the event loop gets the GIL."""

DENIAL_SECONDS = 0.25

NodeAtMoment = Callable[[], KnownNode | None]
"""A function that returns the node's state as it was when ``Explainer.capture`` was called.

It returns ``None`` if there was no PodResources List yet. It may be called in any thread.
"""


class Explainer:
    """Explains why the kubelet rejects a pod. Call ``capture`` on the event loop to snapshot the node.

    Await ``prepare`` before ``capture``. ``prepare`` takes the pod and a timeout in seconds, and reads the
    inputs that are needed only for this pod.
    """

    def __init__(
        self, capture: Callable[[], NodeAtMoment], prepare: Callable[[Pod, float], Awaitable[None]]
    ) -> None:
        self.capture = capture
        self.prepare = prepare
        self._working = asyncio.Lock()

    async def explain(self, pod: Pod, moment: NodeAtMoment, *, search_seconds: float) -> Cause:
        """Return the cause, with the remedies that could be verified within ``search_seconds``."""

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
        """Return the explanation for a binding that numaplace's webhook (``gate``) denies.

        The result is empty if the explanation takes too long, or if another explanation is in progress.
        """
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
    """Return a function that pauses in proportion to the work done, and returns whether time is left."""
    woke = time.monotonic()
    end = woke + seconds

    def proceed() -> bool:
        nonlocal woke
        now = time.monotonic()
        pause_seconds = PAUSE_FACTOR * (now - woke)
        if now + pause_seconds > end:
            return False
        time.sleep(pause_seconds)
        woke = time.monotonic()
        return True

    return proceed
