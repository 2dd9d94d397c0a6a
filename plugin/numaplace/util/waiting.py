"""Waits for an event, for a limited time."""

import asyncio
from contextlib import suppress


async def until_set(event: asyncio.Event, timeout_seconds: float | None) -> None:
    """Return when the event is set, or after the timeout. ``None`` means no timeout."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_seconds):
            await event.wait()
