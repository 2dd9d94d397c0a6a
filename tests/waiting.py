"""Wait for a condition instead of a fixed time."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

LIMIT_SECONDS = 50.0
"""Only a hang takes this long, because the event loop's clock ignores waits for a CPU (``virtual_time``).

The daemon repeats some work every minute, such as reading other plugins' devices. The limit is clearly below
that, so that a test which waits for such a period by mistake always fails, instead of racing with it.
"""


async def until(
    condition: Callable[[], Any], what: str = "the condition", *, limit_seconds: float = LIMIT_SECONDS
) -> Any:
    """Poll the condition, which may be async, and return its first true value. Pauses grow, to save CPU."""
    clock = asyncio.get_running_loop().time
    started = clock()
    while not (value := await found if asyncio.iscoroutine(found := condition()) else found):
        waited = clock() - started
        assert waited < limit_seconds, f"timed out after {limit_seconds} s waiting for {what}"
        await asyncio.sleep(min(0.005 + waited / 10, 0.05))
    return value


def has_exited(pid: int) -> bool:
    """For a process that is not our child. conda's builds of Python lack ``os.pidfd_open``."""
    try:
        return "zombie" in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return True
