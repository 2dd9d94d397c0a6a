"""Simulates CPU starvation of the event loop, as a daemon with a low CPU weight suffers beside busy jobs."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable


def lose_cpu(seconds: float) -> None:
    """Stop the running event loop in its next iteration, without using CPU time."""
    asyncio.get_running_loop().call_soon(time.sleep, seconds)


def starved(call: Callable[..., object], seconds: float) -> Callable[..., object]:
    """Return the asynchronous call, changed to lose the CPU once its caller has begun to wait."""

    async def delayed(*arguments: object, **keywords: object) -> object:
        await asyncio.sleep(0.01)
        lose_cpu(seconds)
        await asyncio.sleep(0.001)
        return await call(*arguments, **keywords)

    return delayed
