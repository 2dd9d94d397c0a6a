"""Simulates CPU starvation of the event loop, as a daemon with a low CPU weight suffers beside busy jobs."""

import asyncio
from collections.abc import Callable

from virtual_time import skip


def lose_cpu(seconds: float) -> None:
    """Let the time pass in the running event loop's next iteration, without using CPU time."""
    asyncio.get_running_loop().call_soon(skip, seconds)


def starved(call: Callable[..., object], seconds: float) -> Callable[..., object]:
    """Return the asynchronous call, changed to lose the CPU once its caller has begun to wait."""

    async def delayed(*arguments: object, **keywords: object) -> object:
        await asyncio.sleep(0.01)
        lose_cpu(seconds)
        await asyncio.sleep(0.001)
        return await call(*arguments, **keywords)

    return delayed
