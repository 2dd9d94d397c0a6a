"""Watches the kubelet's device plugin directory, to notice when the kubelet restarts or deletes our sockets.

inotify reports changes at once, and a poll every second covers those that it misses. inotify and the poll
only wake the waiting tasks. Each task then checks the files itself, to see whether its condition is met.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

from grpc import aio

from numaplace.adapters.kubelet.channel import open_channel
from numaplace.adapters.kubelet.constants import CHECKPOINT, KUBELET_SOCKET
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.signals import Signal
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity

_TEMPORARY_PREFIX = "."
"""The kubelet writes each checkpoint to a temporary file with this prefix, and then renames the file.

See ``writeFile`` in its ``util/store``.
"""


class SocketWatch:
    """Watches the directory for all resources. It notices changes only while ``run`` runs."""

    def __init__(
        self, directory: str | os.PathLike[str], directories: DirectoryWatch, *, poll_seconds: float = 1.0
    ) -> None:
        self.directory = Path(directory)
        self.kubelet_path = self.directory / KUBELET_SOCKET
        self._directories = directories
        self._poll_seconds = poll_seconds
        self._changed = Signal()
        self._checkpoint_begun = Signal()
        self._due: list[Callable[[], bool]] = []
        self._channels: dict[SocketIdentity, tuple[int, aio.Channel]] = {}

    def kubelet(self) -> SocketIdentity | None:
        """Return the identity of the kubelet's socket, or ``None`` if the socket is missing.

        The identity changes at each restart of the kubelet.
        """
        return socket_identity(self.kubelet_path)

    def move(self, directory: Path) -> None:
        """Watch another directory from now on."""
        if directory != self.directory:
            self._directories.unfollow(self.directory, self._file_changed)
            self.directory, self.kubelet_path = directory, directory / KUBELET_SOCKET
            self._directories.follow(directory, self._file_changed)
            self.notify()

    def notify(self) -> None:
        """Make all waiting tasks check their conditions again."""
        self._changed.notify()

    async def until[T](
        self, condition: Callable[[], T | None], *, due: Callable[[], bool] = lambda: True
    ) -> T:
        """Wait until ``condition`` returns a value other than ``None``, and return that value.

        The condition is checked at once, and after each change. While ``due`` returns true, it is also
        checked every ``poll_seconds``, so the condition may depend on the time. A check should cost no more
        than a few ``stat`` calls.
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
        """Return a function that waits until the kubelet begins to write its next checkpoint file.

        The kubelet records its device allocations in that file. Only a write that begins after the call of
        ``next_checkpoint`` counts. Without inotify, the wait may never end.
        """
        before = _checkpoint_inodes(self.directory)
        return partial(
            self._checkpoint_begun.until, lambda: _checkpoint_inodes(self.directory) - before or None
        )

    @asynccontextmanager
    async def connected(self, kubelet: SocketIdentity) -> AsyncIterator[aio.Channel]:
        """Yield a gRPC channel to the kubelet. Resources that register at the same time share one channel.

        Sharing is faster, because connecting takes most of a registration's time. Speed matters, because a
        restarted kubelet rejects pods until their resources have registered.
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
            # After a change, notify in this poll and again in the next one. A second change within the same
            # tick of the file system's clock would not alter the timestamp, and could otherwise be missed.
            if not stamp == last == before_last or any(due() for due in self._due):
                self.notify()
            last, before_last = stamp, last
            await asyncio.sleep(self._poll_seconds)

    def _file_changed(self, name: str) -> None:
        """Wake the tasks that wait for this kind of file.

        The tasks in ``until`` are woken only for sockets. The checkpoint is in the same directory, and would
        otherwise wake them at every allocation.
        """
        if name.startswith(_TEMPORARY_PREFIX):
            self._checkpoint_begun.notify()
        if not name or name.endswith(".sock"):
            self.notify()


def _checkpoint_inodes(directory: Path) -> frozenset[int]:
    """Return the inodes of the checkpoint and of its temporary files.

    A new inode appears as soon as the kubelet begins to write a checkpoint, before the slow fsync.
    """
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
