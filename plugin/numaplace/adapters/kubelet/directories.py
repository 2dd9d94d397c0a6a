"""Notifies callbacks of changes in directories. All callbacks share one inotify instance.

A notification is only a hint. inotify may have reached its limits (``fs.inotify.max_user_instances``,
``max_user_watches``), and some file systems send no events (sysfs, network file systems). Callers must
therefore also scan their directories periodically, so that late, repeated or lost events do no harm.
"""

import asyncio
import os
import stat
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from asyncinotify import Event, Inotify, Mask, Watch

_MASK = (
    Mask.CREATE | Mask.DELETE | Mask.MOVE | Mask.CLOSE_WRITE
    | Mask.DELETE_SELF | Mask.MOVE_SELF | Mask.ONLYDIR
)  # fmt: skip
_GONE = Mask.DELETE_SELF | Mask.MOVE_SELF | Mask.IGNORED | Mask.UNMOUNT

RETRY_SECONDS = 60.0
"""The time until the next attempt, after an inotify instance could not be created or has failed."""

Changed = Callable[[str], None]
"""Receives the name of the changed file.

The name is empty if the directory itself has changed, or if the changed file is unknown.
"""


@dataclass(slots=True)
class _Watched:
    """An inotify watch on one directory. Several ``paths`` may lead to that directory."""

    watch: Watch
    paths: set[Path] = field(default_factory=set)


class DirectoryWatch:
    """Calls the registered callbacks while ``run`` is running.

    If inotify fails, ``on_degraded`` is called once with the reason. ``on_restored`` is called when all
    directories are watched again.
    """

    def __init__(
        self,
        *,
        on_degraded: Callable[[str], None],
        on_restored: Callable[[], None] = lambda: None,
        inotify: Callable[[], Inotify] = Inotify,
    ) -> None:
        self._on_degraded = on_degraded
        self._on_restored = on_restored
        self._degraded = False
        self._new_inotify = inotify
        self._inotify: Inotify | None = None
        self._followers: dict[Path, set[Changed]] = {}
        self._watched: dict[int, _Watched] = {}

    def follow(self, directory: Path, changed: Changed) -> None:
        """Register a callback for a directory.

        Call this again periodically, because the directory may be created later, or be replaced.
        """
        self._followers.setdefault(directory, set()).add(changed)
        if self._inotify is not None:
            self._add_watch(self._inotify, directory)

    def unfollow(self, directory: Path, changed: Changed) -> None:
        """Remove a callback, and stop watching the directory if no callback is left for it."""
        followers = self._followers.get(directory, set())
        followers.discard(changed)
        if not followers:
            self._followers.pop(directory, None)
            for number, one in tuple(self._watched.items()):
                one.paths.discard(directory)
                if not one.paths:
                    self._remove_watch(number)

    async def run(self) -> None:
        """Deliver events to the callbacks until cancelled."""
        while True:
            try:
                with self._new_inotify() as self._inotify:
                    degraded, self._degraded = self._degraded, False
                    for directory in tuple(self._followers):
                        self._add_watch(self._inotify, directory)
                    if degraded and not self._degraded:
                        self._on_restored()
                    self._notify(self._followers, "")
                    while True:
                        self._handle_event(await self._inotify.get())
            except OSError as error:
                self._report_degraded(f"inotify: {error.strerror or error}")
            finally:
                self._inotify = None
                self._watched.clear()
            await asyncio.sleep(RETRY_SECONDS)

    def _add_watch(self, inotify: Inotify, directory: Path) -> None:
        if any(directory in one.paths for one in self._watched.values()):
            return
        try:
            watch = inotify.add_watch(directory, _MASK)
        except FileNotFoundError, NotADirectoryError:
            return
        except OSError as error:
            self._report_degraded(f"inotify on {directory}: {error.strerror or error}")
            return
        self._watched.setdefault(watch.wd, _Watched(watch)).paths.add(directory)

    def _handle_event(self, event: Event) -> None:
        if event.watch is None:
            # The kernel's queue has overflowed, so any directory may have changed.
            self._notify(self._followers, "")
            return
        number = event.watch.wd
        if (one := self._watched.get(number)) is None:
            return
        if gone := event.mask & _GONE:
            self._remove_watch(number)
        if event.mask & Mask.CLOSE_WRITE and any(_is_special(path, event) for path in one.paths):
            return
        self._notify(one.paths, "" if gone or event.name is None else event.name.name)

    def _remove_watch(self, number: int) -> None:
        """Remove a watch. If its directory was moved, the watch would otherwise follow it to the new path."""
        one = self._watched.pop(number)
        if self._inotify is not None:
            with suppress(OSError):
                self._inotify.rm_watch(one.watch)

    def _notify(self, directories: Iterable[Path], name: str) -> None:
        for directory in tuple(directories):
            for changed in tuple(self._followers.get(directory, ())):
                changed(name)

    def _report_degraded(self, reason: str) -> None:
        if not self._degraded:
            self._degraded = True
            self._on_degraded(reason)


def _is_special(directory: Path, event: Event) -> bool:
    """Return whether the event concerns a file that is not regular, such as a device, pipe or socket.

    A write does not change such a file. ``/dev/null`` is an example.
    """
    try:
        mode = os.lstat(directory / (event.name or "")).st_mode
    except OSError:
        return False
    return not stat.S_ISREG(mode)
