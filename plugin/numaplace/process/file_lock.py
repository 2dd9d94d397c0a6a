"""An exclusive lock between the daemons of one node. The kernel releases it when its holder exits."""

from __future__ import annotations

import asyncio
import fcntl
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

RETRY_SECONDS = 0.05


@asynccontextmanager
async def locked(path: Path, *, on_wait: Callable[[], None]) -> AsyncIterator[None]:
    """Hold ``flock`` on an existing file or directory, which may be on a read-only mount.

    ``on_wait`` is called once if another process holds it. ``OSError`` if it cannot be opened or locked.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        if not _try(descriptor):
            on_wait()
            while not _try(descriptor):  # noqa: ASYNC110 - a blocking flock cannot be cancelled
                await asyncio.sleep(RETRY_SECONDS)
        yield
    finally:
        os.close(descriptor)


def _try(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
