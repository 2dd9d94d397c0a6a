"""Wakes any number of waiting tasks on the event loop."""

import asyncio
from collections.abc import Callable


class Signal:
    """Wakes every waiter at once. A waiter tests its own condition, so no wake-up is lost."""

    def __init__(self) -> None:
        self._event: asyncio.Event | None = None

    def notify(self) -> None:
        """Wake all tasks that are waiting now."""
        event, self._event = self._event, None
        if event is not None:
            event.set()

    async def wait(self) -> None:
        """Return after the next wake-up."""
        self._event = self._event or asyncio.Event()
        await self._event.wait()

    async def until[T](self, condition: Callable[[], T | None]) -> T:
        """Evaluate the condition now and after each wake-up, until it returns a value other than ``None``."""
        while (value := condition()) is None:
            await self.wait()
        return value
