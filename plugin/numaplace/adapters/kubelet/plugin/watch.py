"""Watching a device-plugin directory: the kubelet comes, goes and restarts, and deletes our sockets.

inotify wakes at once; a check every second covers what it cannot see. Either only wakes the waiters, who read
the files themselves and compare with what they have already acted on.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TypeVar

from grpc import aio

from numaplace.adapters.kubelet.channel import open_channel
from numaplace.adapters.kubelet.constants import CHECKPOINT, KUBELET_SOCKET
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.signals import Signal
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity

_T = TypeVar("_T")

_TEMPORARY_PREFIX = "."
"""The kubelet writes each checkpoint to such a file, and renames it (``writeFile`` in ``util/store``)."""


class SocketWatch:
    """One watcher of a directory, shared by all resources. Nothing wakes unless ``run`` is running."""

    def __init__(
        self,
        directory: str | os.PathLike[str],
        directories: DirectoryWatch,
        *,
        kubelet_socket: str = KUBELET_SOCKET,
        poll_seconds: float = 1.0,
    ) -> None:
        self.directory = Path(directory)
        self.kubelet_path = self.directory / kubelet_socket
        self._directories = directories
        self._poll_seconds = poll_seconds
        self._changed = Signal()
        self._checkpoint_begun = Signal()
        self._due: list[Callable[[], bool]] = []
        self._channels: dict[SocketIdentity, tuple[int, aio.Channel]] = {}

    def kubelet(self) -> SocketIdentity | None:
        return socket_identity(self.kubelet_path)

    def move(self, directory: Path) -> None:
        """Watch another directory from now on."""
        if directory != self.directory:
            self._directories.unfollow(self.directory, self._file_changed)
            self.directory, self.kubelet_path = directory, directory / self.kubelet_path.name
            self._directories.follow(directory, self._file_changed)
            self.notify()

    def notify(self) -> None:
        self._changed.notify()

    async def until(
        self, condition: Callable[[], _T | None], *, due: Callable[[], bool] = lambda: True
    ) -> _T:
        """Return the first value other than ``None`` of the condition, tried now and whenever things change.

        It is also tried every ``poll_seconds`` if ``due`` returns true, so it may depend on time. It should
        cost a few ``stat``.
        """
        self._due.append(due)
        try:
            return await self._changed.until(condition)
        finally:
            self._due.remove(due)

    async def wait_for(self, condition: Callable[[], bool], *, seconds: float) -> None:
        """Return when the condition is true, or after the time limit."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.until(lambda: condition() or None)

    def next_checkpoint(self) -> Callable[[], Awaitable[object]]:
        """Return a wait for a checkpoint that begins after this call. Without inotify, it may never end."""
        before = _checkpoint_inodes(self.directory)
        return partial(
            self._checkpoint_begun.until, lambda: _checkpoint_inodes(self.directory) - before or None
        )

    @asynccontextmanager
    async def connected(self, kubelet: SocketIdentity) -> AsyncIterator[aio.Channel]:
        """Yield a channel to the kubelet: one for all resources that register at the moment.

        After its start each pod that comes before them is refused, and most of their time is connecting.
        """
        users, channel = self._channels.get(kubelet) or (0, open_channel(self.kubelet_path))
        self._channels[kubelet] = users + 1, channel
        try:
            yield channel
        finally:
            users, _ = self._channels.pop(kubelet)
            if users > 1:
                self._channels[kubelet] = users - 1, channel
            else:
                await channel.close()

    async def run(self) -> None:
        last = before_last = None
        while True:
            self._directories.follow(self.directory, self._file_changed)
            stamp = (_directory_stamp(self.directory), self.kubelet())
            # Twice after a change: a second change within one tick of the file system's clock has its time.
            if not stamp == last == before_last or any(due() for due in self._due):
                self.notify()
            last, before_last = stamp, last
            await asyncio.sleep(self._poll_seconds)

    def _file_changed(self, name: str) -> None:
        """Wake ``until`` for sockets only: the kubelet rewrites its checkpoint here at every allocation."""
        if name.startswith(_TEMPORARY_PREFIX):
            self._checkpoint_begun.notify()
        if not name or name.endswith(".sock") or name == self.kubelet_path.name:
            self.notify()


def _checkpoint_inodes(directory: Path) -> frozenset[int]:
    """Return the inodes of the checkpoint and its drafts. Each write adds an inode before its slow fsync."""
    try:
        with os.scandir(directory) as entries:
            return frozenset(
                entry.inode()
                for entry in entries
                if entry.name == CHECKPOINT or entry.name.startswith(_TEMPORARY_PREFIX)
            )
    except OSError:
        return frozenset()


def _directory_stamp(directory: Path) -> tuple[int, ...] | None:
    """Return a value that changes when the directory is replaced, or gains or loses an entry."""
    try:
        found = os.stat(directory)
    except OSError:
        return None
    return found.st_dev, found.st_ino, found.st_ctime_ns
