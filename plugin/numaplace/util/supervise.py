"""Keeps a task running: a crash is logged and counted, and the task starts again after a back-off."""

import asyncio
from collections.abc import Awaitable, Callable, Collection

from numaplace.util.cancelling import being_cancelled
from numaplace.util.logs import EventLog
from numaplace.util.pacing import Backoff

FIRST_BACKOFF_SECONDS = 0.5
LONGEST_BACKOFF_SECONDS = 30.0
HEALTHY_AFTER_SECONDS = 60.0
"""A run of at least this length resets the back-off."""


async def supervise(
    task: str,
    run: Callable[[], Awaitable[None]],
    *,
    log: EventLog,
    restarted: Callable[[], None],
    first_backoff_seconds: float = FIRST_BACKOFF_SECONDS,
    resource: str | None = None,
) -> None:
    """Await ``run()``, and restart it whenever it raises or returns, until this function is cancelled.

    ``restarted`` is called at each restart. A ``CancelledError`` from ``run`` counts as a crash unless
    this task itself was cancelled, because grpcio also raises it for a closed channel.
    """
    clock = asyncio.get_running_loop().time
    backoff = Backoff(first_seconds=first_backoff_seconds, longest_seconds=LONGEST_BACKOFF_SECONDS)
    while True:
        started = clock()
        try:
            await asyncio.ensure_future(run())
            log.error("task ended", task=task, resource=resource)
        except asyncio.CancelledError as exc:
            if being_cancelled():
                raise
            log.error("task failed", exc=exc, task=task, resource=resource)
        except Exception as exc:  # noqa: BLE001 - the daemon outlives any of its tasks
            log.error("task failed", exc=exc, task=task, resource=resource)
        if being_cancelled():
            # The cancellation arrived just as the task ended for another reason, and was swallowed.
            raise asyncio.CancelledError
        if clock() - started >= HEALTHY_AFTER_SECONDS:
            backoff.reset()
        restarted()
        await asyncio.sleep(backoff.pause())


async def end_tasks(tasks: Collection[asyncio.Task[object]]) -> None:
    """Cancel the tasks and wait for them."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
