"""Waits until a condition on the emulator's state holds."""

import asyncio
from collections.abc import Callable


class Changes:
    """Wakes the tasks that wait for a condition, whenever the state may have changed."""

    def __init__(self) -> None:
        self._event = asyncio.Event()

    def notify(self) -> None:
        self._event.set()
        self._event = asyncio.Event()

    async def wait_for(
        self, condition: Callable[[], bool], *, timeout_seconds: float, describe: Callable[[], str]
    ) -> None:
        """Return when the condition holds.

        If it does not hold in time, raise a ``TimeoutError`` whose message has the result of ``describe``.
        """
        try:
            async with asyncio.timeout(timeout_seconds):
                while not condition():
                    await self._event.wait()
        except TimeoutError:
            raise TimeoutError(f"after {timeout_seconds} s: {describe()}") from None
