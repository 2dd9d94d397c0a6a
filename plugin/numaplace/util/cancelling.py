"""Detects whether the current asyncio task itself was cancelled, and not just an operation that it awaits."""

import asyncio


def being_cancelled() -> bool:
    """Return whether the current task has been cancelled, and should therefore exit.

    ``CancelledError`` is not a reliable sign of that. grpcio also raises it for a closed channel, and a task
    group swallows it if one of the group's tasks fails at the same time.

    This function has one weakness: a task group that has failed leaves its parent task looking cancelled. So
    run any code that may use a task group in a separate task, and call this function in the outer task, which
    awaits that separate task.
    """
    task = asyncio.current_task()
    return task is None or task.cancelling() > 0
