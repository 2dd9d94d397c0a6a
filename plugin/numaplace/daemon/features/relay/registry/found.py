"""Finds the plugin sockets in a directory and its subdirectories, with bounded work."""

import os
import stat
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from numaplace.adapters.kubelet.sockets import SocketIdentity

MAX_ENTRIES = 1024
"""The most directory entries that a scan reads.

Further entries are skipped. A directory listing has no order, so it is unpredictable which entries those are.
"""
MAX_DIRECTORIES = 32
"""The most directories that a scan reads. Each needs an inotify watch."""


class PluginSocket(NamedTuple):
    """A socket file. ``name`` is its path relative to the scanned directory, escaped for the log."""

    path: Path
    name: str
    identity: SocketIdentity


@dataclass(slots=True)
class Found:
    """The result of a scan. ``troubles`` has one warning for each kind of entry that was ignored."""

    directories: list[Path]
    sockets: list[PluginSocket] = field(default_factory=list)
    troubles: dict[str, str] = field(default_factory=dict)


def scan_directory(directory: Path) -> Found:
    """Scan the directory. Raises ``OSError`` if the directory itself cannot be read.

    As in the kubelet (``pluginmanager/pluginwatcher``), subdirectories are searched, and names that begin
    with a dot are ignored. Unlike the kubelet, this does not follow symbolic links: their targets are paths
    in the plugin's container.
    """
    found = Found([directory])
    entries_left = MAX_ENTRIES
    for current in found.directories:
        try:
            for entry in _entries(current):
                if not entries_left:
                    found.troubles["entries"] = f"more than {MAX_ENTRIES} files: the others are ignored"
                    return found
                entries_left -= 1
                _add_entry(entry, directory, found)
        except OSError as error:
            if current == directory:
                raise
            if not isinstance(error, FileNotFoundError):
                found.troubles["folder"] = f"{name_within(directory, current)}: {error.strerror or error}"
    return found


def _entries(directory: Path) -> Iterator[os.DirEntry[str]]:
    with os.scandir(directory) as listing:
        yield from listing


def _add_entry(entry: os.DirEntry[str], directory: Path, found: Found) -> None:
    if entry.name.startswith("."):
        return
    try:
        status = entry.stat(follow_symlinks=False)
    except FileNotFoundError:
        return
    path = Path(entry.path)
    if stat.S_ISSOCK(status.st_mode):
        found.sockets.append(PluginSocket(path, name_within(directory, path), identity_of(status)))
    elif stat.S_ISLNK(status.st_mode):
        found.troubles["link"] = f"{name_within(directory, path)} is a symbolic link: links are not followed"
    elif stat.S_ISDIR(status.st_mode):
        if len(found.directories) < MAX_DIRECTORIES:
            found.directories.append(path)
        else:
            found.troubles["folders"] = f"more than {MAX_DIRECTORIES} directories: the others are ignored"


def identity_of(status: os.stat_result) -> SocketIdentity:
    return SocketIdentity(status.st_dev, status.st_ino, status.st_mtime_ns)


def name_within(directory: Path, path: Path) -> str:
    name = str(path.relative_to(directory))
    return name if name.isprintable() else ascii(name)
