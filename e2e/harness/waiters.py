"""Waiting for a condition, with a limit."""

import time
from collections.abc import Callable

LIMIT_SECONDS = 60.0
"""On a busy machine the daemon alone may take 20 s to start."""


class NeverHappenedError(AssertionError):
    """A condition did not come true in its time."""


def until[T](
    condition: Callable[[], T | None],
    what: str,
    *,
    limit_seconds: float = LIMIT_SECONDS,
    every_seconds: float = 0.1,
    detail: Callable[[], object] | None = None,
) -> T:
    """Return the first truthy value of ``condition``; ``NeverHappenedError`` after the limit.

    ``what`` completes the message "waited N s for ...". ``detail`` is called to add the final state to it.
    """
    deadline = time.monotonic() + limit_seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            seen = f"; last seen: {detail()!r}" if detail else f"; last value: {value!r}"
            raise NeverHappenedError(f"waited {limit_seconds:g} s for {what}{seen}")
        time.sleep(every_seconds)
