"""Locks between the daemons of one node. The kernel releases them when their holder exits."""

import fcntl
import os
from collections.abc import Collection
from contextlib import ExitStack, closing
from pathlib import Path

_FLAGS = os.O_RDONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC


class FileLocks:
    """``flock`` on a set of files, which are created if necessary. Nothing here blocks."""

    def __init__(self, *, shared: bool = False) -> None:
        self._operation = (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB
        self._descriptors: dict[Path, int] = {}

    def take(self, paths: Collection[Path]) -> bool:
        """Hold the locks of exactly these files, and release all others.

        If another holder has locked one of the files, return False without acquiring any new lock. A file
        that was deleted since it was locked is created and locked again. Raises ``OSError`` if a file cannot
        be opened or locked.
        """
        for path, descriptor in list(self._descriptors.items()):
            if path not in paths or not os.fstat(descriptor).st_nlink:
                os.close(self._descriptors.pop(path))
        added = {}
        with ExitStack() as opened:
            for path in sorted(set(paths) - self._descriptors.keys()):
                added[path] = os.open(path, _FLAGS, 0o600)
                opened.callback(os.close, added[path])
                try:
                    fcntl.flock(added[path], self._operation)
                except BlockingIOError:
                    return False
            opened.pop_all()
        self._descriptors |= added
        return True

    def close(self) -> None:
        self.take(())


def any_locked(paths: Collection[Path]) -> bool:
    """Return whether any of the files is locked. Raises ``OSError`` as ``FileLocks.take`` does."""
    with closing(FileLocks()) as probe:
        return not probe.take(paths)
