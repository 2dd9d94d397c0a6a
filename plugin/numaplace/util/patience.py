"""Time limits that do not count the time in which this process waits for a CPU.

During a pod's admission, a time limit keeps the kubelet from waiting for a component that does not respond to
the daemon. But if other jobs use every core, a daemon with a small CPU request runs for a few milliseconds,
and then waits for a few hundred milliseconds. A limit on the wall clock then expires although the response
has arrived, and the pod may get worse devices. Giving up saves little, because the daemon still has to read
that response.

So time is counted in steps, with a timer that fires every 4 ms. If the timer fires late, the step counts as
at most 6 ms. If the event loop itself used more CPU time than that in the step, the CPU time counts instead.
For example, if the daemon gets a CPU for three short moments within 600 ms while it awaits a PodResources
List, only 18 ms count. Throttling by a CPU limit is discounted in the same way. On an idle node, the counted
time equals the wall-clock time.

Use ``asyncio.timeout`` instead to respond to a caller that has its own wall-clock limit. The container
runtime and numaplace's admission webhook (``numaplace.gate``) are such callers.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from time import thread_time
from typing import Any, Self

from numaplace.util.deadline import Deadline

_STEP_SECONDS = 0.004
_LONGEST_STEP_SECONDS = 0.006
"""The most that one step counts, unless the event loop was computing.

It exceeds ``_STEP_SECONDS`` because even a punctual timer fires late: the event loop rounds up to whole
milliseconds.
"""

MAX_UNCOUNTED_SECONDS = 8.0
"""The limit on the total time that is not counted, so that a timeout expires even if CPU time is scarce."""


class Stopwatch:
    """Counts the time in which the event loop could run, within a ``with`` block.

    ``on_step`` is called with that time every few milliseconds.
    """

    def __init__(self, on_step: Callable[[float], None] = lambda _: None) -> None:
        self._on_step = on_step
        self._loop = asyncio.get_running_loop()
        self._began = self._step_began = self._loop.time()
        self._cpu_at_step = thread_time()
        self._counted = 0.0

    @property
    def seconds(self) -> float:
        now = self._loop.time()
        longest = max(_LONGEST_STEP_SECONDS, thread_time() - self._cpu_at_step)
        counted = self._counted + min(now - self._step_began, longest)
        return max(counted, now - self._began - MAX_UNCOUNTED_SECONDS)

    @property
    def starved_seconds(self) -> float:
        """The time that was not counted."""
        return self._loop.time() - self._began - self.seconds

    def __enter__(self) -> Self:
        self._timer = self._loop.call_later(_STEP_SECONDS, self._step)
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()

    def _step(self) -> None:
        self._counted, self._step_began, self._cpu_at_step = self.seconds, self._loop.time(), thread_time()
        self._timer = self._loop.call_later(_STEP_SECONDS, self._step)
        self._on_step(self._counted)


@asynccontextmanager
async def patient_timeout(seconds: float) -> AsyncIterator[Stopwatch]:
    """Like ``asyncio.timeout``, but measured with a ``Stopwatch``, so that waits for a CPU do not count."""
    async with asyncio.timeout(None) as timeout:

        def expire_in_last_step(counted: float) -> None:
            if seconds - counted <= _STEP_SECONDS and timeout.when() is None:
                timeout.reschedule(asyncio.get_running_loop().time() + seconds - counted)

        expire_in_last_step(0.0)
        with Stopwatch(expire_in_last_step) as stopwatch:
            yield stopwatch


def cpu_limit(seconds: float) -> Deadline:
    """Return a limit in CPU time, so that waiting for a CPU on a busy node does not use it up."""
    return Deadline(thread_time, thread_time() + seconds)


async def ends_within(task: asyncio.Task[Any], seconds: float) -> bool:
    """Wait up to ``seconds`` for a task, and return whether the task is done.

    The time is counted as in ``patient_timeout``. A task that is late is not cancelled.
    """
    if not task.done():
        with suppress(TimeoutError):
            async with patient_timeout(seconds):
                await asyncio.wait({task})
    return task.done()
