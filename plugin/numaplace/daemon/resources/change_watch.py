"""Waits between two scans of the host, until a watched directory changes or the interval has passed."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from numaplace.adapters.kubelet.directories import DirectoryWatch

BURST_GAP_SECONDS = 0.2
"""File events come in bursts, as when a driver is bound. A pause of this length ends a burst."""
LONGEST_BURST_SECONDS = 2.0


class ChangeWatch:
    """Ends a wait early when a directory changes.

    The watch only makes the next scan start sooner, and periodic scans are still needed. sysfs sends no
    inotify events, so a change in sysfs is found only after the timeout.
    """

    def __init__(self, directories: DirectoryWatch) -> None:
        self._directories = directories
        self._watched: frozenset[Path] = frozenset()
        self._changed = asyncio.Event()

    def follow(self, directories: Iterable[Path]) -> None:
        """Watch exactly these directories from now on."""
        wanted = frozenset(directories)
        for directory in self._watched - wanted:
            self._directories.unfollow(directory, self._on_change)
        self._watched = wanted
        for directory in wanted:
            self._directories.follow(directory, self._on_change)

    async def wait(self, timeout_seconds: float) -> None:
        """Return when a burst of changes has ended, or after ``timeout_seconds``."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                await self._changed.wait()
            async with asyncio.timeout(LONGEST_BURST_SECONDS):
                while self._changed.is_set():
                    self._changed.clear()
                    await asyncio.sleep(BURST_GAP_SECONDS)

    def _on_change(self, _name: str) -> None:
        self._changed.set()
