"""A fake host that is built once. Tests reuse its files: writing and removing them takes 13 ms each time."""

import atexit
import os
import pickle
import shutil
import stat
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from doubles.host import FakeHost
from in_memory import PLACE

_Entry = dict[str, "_Entry"] | bytes | str
"""A directory's entries, a file's content, or a link's target."""

_WRITTEN_NS = time.time_ns() - 60 * 10**9
"""The modification time of all restored entries. Any change by a test sets a later one."""


@dataclass
class HostModel:
    """A host and its files. ``copies`` maps each copy's directory to the link of its latest user."""

    host: FakeHost
    entries: _Entry
    copies: dict[str, Path] = field(default_factory=dict)

    @classmethod
    def of(cls, host: FakeHost) -> HostModel:
        return cls(host, _read(host.tree.root))

    def paths(self) -> Iterator[str]:
        """Yield all directories, files and links, relative to the root."""
        return _paths(self.entries, "")

    def linked_at(self, link: Path) -> FakeHost:
        """Point ``link`` at a pristine copy of the host. The caller owns the copy while the link exists."""
        directory = next(self._unused_copies())
        self.copies[directory] = link
        _restore(directory, self.entries)
        empty = FakeHost(Path(directory))
        link.symlink_to(directory)
        made = pickle.loads(pickle.dumps(self.host))  # a fifth of the time of deepcopy
        made.tree, made.roots = empty.tree, empty.roots
        return made

    def _unused_copies(self) -> Iterator[str]:
        yield from (directory for directory, link in self.copies.items() if not link.is_symlink())
        directory = tempfile.mkdtemp(prefix="np-host-", dir=PLACE)
        atexit.register(shutil.rmtree, directory, ignore_errors=True)
        yield directory


def _read(path: Path) -> _Entry:
    if path.is_symlink():
        return os.readlink(path)
    return {child.name: _read(child) for child in path.iterdir()} if path.is_dir() else path.read_bytes()


def _paths(entry: _Entry, prefix: str) -> Iterator[str]:
    for name, child in entry.items() if isinstance(entry, dict) else ():
        yield prefix + name
        yield from _paths(child, f"{prefix}{name}/")


def _restore(path: str, entry: _Entry) -> None:
    """Undo all changes at and below the path. A replaced entry shows in its directory's modification time."""
    found = os.lstat(path)
    if found.st_mtime_ns != _WRITTEN_NS or found.st_mode != _mode(entry):
        _clear(path)
        _write(path, entry)
    elif isinstance(entry, dict):
        for name, child in entry.items():
            if not isinstance(child, str):
                _restore(f"{path}/{name}", child)


def _clear(path: str) -> None:
    """Make a file writable, or a directory empty. The entry stays, so its parent remains unchanged."""
    os.chmod(path, 0o700)
    if os.path.isdir(path):
        for child in list(os.scandir(path)):
            if child.is_dir(follow_symlinks=False):
                _clear(child.path)
                os.rmdir(child)
            else:
                os.unlink(child)


def _write(path: str, entry: _Entry) -> None:
    if isinstance(entry, str):
        os.symlink(entry, path)
        return
    if isinstance(entry, dict):
        os.makedirs(path, exist_ok=True)
        for name, child in entry.items():
            _write(f"{path}/{name}", child)
    else:
        Path(path).write_bytes(entry)
    os.chmod(path, stat.S_IMODE(_mode(entry)))
    os.utime(path, ns=(_WRITTEN_NS, _WRITTEN_NS))


def _mode(entry: _Entry) -> int:
    return stat.S_IFDIR | 0o755 if isinstance(entry, dict) else stat.S_IFREG | 0o644
