"""The files that let another process hand a resource back after the daemon was killed (see ``hand_back``).

The daemon writes a record before it registers in front of a plugin, and holds a lock on the file until it
has handed the resource back. A record without a lock is *abandoned*. Records are not synced to the disk,
because they mean nothing after a restart of the kubelet.

Other releases read these files after an upgrade or a rollback, so a new field needs a default.
"""

from __future__ import annotations

import os
from contextlib import suppress
from itertools import islice
from pathlib import Path

import msgspec

from numaplace.adapters.kubelet.constants import ATTACH_RECORDS, KUBELET_SOCKET, OWN_FOLDER
from numaplace.adapters.kubelet.sockets import (
    SocketIdentity,
    foreign_listener,
    socket_identity,
    socket_prefix,
    some_listener,
)
from numaplace.config.yamlfile.files import read_regular
from numaplace.core.model.names import Ids, ResourceName
from numaplace.util.file_lock import FileLocks

MAX_BYTES = 8 << 20
"""Twice the size of the largest device list."""
MAX_RECORDS = 256


class AttachRecord(msgspec.Struct, frozen=True, rename="camel"):
    """The node just before numaplace attached. Paths are relative to the kubelet's plugin directory."""

    resource: ResourceName
    socket: str
    plugin: SocketIdentity | None
    kubelet: SocketIdentity
    device_ids: Ids
    """The plugin's healthy devices."""
    socket_names: frozenset[str]
    """Those of all plugins."""
    daemon: str
    """The writer's ``process_name``."""

    def plugin_socket(self, directory: Path) -> Path:
        return Path(os.path.normpath(directory / self.socket))

    def has_same_kubelet(self, directory: Path) -> bool:
        return socket_identity(directory / KUBELET_SOCKET) == self.kubelet

    def has_same_peers(self, directory: Path) -> bool:
        """Return whether kubelet and plugin still run. After a restart, the plugin registers itself."""
        socket = self.plugin_socket(directory)
        is_same = self.has_same_kubelet(directory) and socket_identity(socket) == self.plugin
        return is_same and not foreign_listener(socket)

    def is_pending(self, directory: Path) -> bool:
        """Return whether the resource still has to be handed back, and no numaplace serves it."""
        own_sockets = f"{socket_prefix(self.resource)}*.sock"
        return not some_listener(directory, own_sockets) and self.has_same_peers(directory)


def process_name(pid: int) -> str:
    """Return a name for a process of our PID namespace. Daemons in two containers have the same PID."""
    try:
        return f"{Path('/proc/self/ns/pid').readlink()} {pid}"
    except OSError:
        return str(pid)


class RecordFile:
    """The file of one resource's record. Only the holder of its lock changes it."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = FileLocks()
        self._locked = False

    @classmethod
    def of(cls, directory: Path, resource: ResourceName) -> RecordFile:
        return cls(directory / OWN_FOLDER / ATTACH_RECORDS / f"{socket_prefix(resource)}record.json")

    def exists(self) -> bool:
        return os.path.lexists(self._path)

    def read(self) -> AttachRecord | None:
        """Return the record; ``None`` if it is unreadable, such as after a kill while it was written."""
        try:
            content = read_regular(self._path, max_bytes=MAX_BYTES, follow=False)
            return msgspec.json.decode(content, type=AttachRecord)
        except (OSError, ValueError, RecursionError):
            return None

    def write(self, record: AttachRecord) -> bool:
        """Lock and write the file; return False if it has another holder. Raises ``OSError``."""
        for directory in (self._path.parent.parent, self._path.parent):
            directory.mkdir(mode=0o700, exist_ok=True)
        if not self.lock():
            return False
        try:
            self._path.write_bytes(msgspec.json.encode(record))
        except OSError:
            self.remove()
            raise
        return True

    def lock(self) -> bool:
        """Return False if the file has another holder. Raises ``OSError``."""
        self._locked = self._lock.take([self._path])
        return self._locked

    def unlock(self) -> None:
        self._lock.close()
        self._locked = False

    def remove(self) -> None:
        if self._locked:
            with suppress(OSError):
                self._path.unlink()
        self.unlock()


def record_files(directory: Path) -> list[RecordFile]:
    """Return the records' files; none if their directory cannot be read."""
    try:
        with os.scandir(directory / OWN_FOLDER / ATTACH_RECORDS) as entries:
            return [RecordFile(Path(entry.path)) for entry in islice(entries, MAX_RECORDS)]
    except OSError:
        return []


def pending_records(directory: Path) -> list[AttachRecord]:
    """Return the records of the resources that no process has handed back yet. This changes nothing."""
    records = (file.read() for file in record_files(directory))
    return [record for record in records if record is not None and record.is_pending(directory)]
