"""Telling one socket file from another at the same path, and a fresh name for each start of a server."""

from __future__ import annotations

import hashlib
import os
import socket
import stat
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from numaplace.core.model.names import ResourceName

TRUSTED_USERS = frozenset({0})
"""Who may listen where we call, besides our own user."""

MAX_SOCKET_PATH_BYTES = 107
"""``sun_path`` of Linux, less its terminating zero."""

_CREDENTIALS = struct.Struct("iii")
"""``struct ucred``: process, user, group."""


class SocketIdentity(NamedTuple):
    """A socket file: device, inode, and the time it was made, since inode numbers are used again."""

    device: int
    inode: int
    modified_ns: int

    @property
    def age_seconds(self) -> float:
        """Never negative: a node's clock may be set back soon after its boot."""
        return max(time.time() - self.modified_ns / 1e9, 0.0)


def socket_identity(path: str | os.PathLike[str]) -> SocketIdentity | None:
    """Return what is at the path now; ``None`` for nothing, or for anything that is not a socket.

    The change time is left out on purpose: a ``chmod`` or a new SELinux label is no new socket.
    """
    try:
        found = os.stat(path)
    except OSError:
        return None
    if not stat.S_ISSOCK(found.st_mode):
        return None
    return SocketIdentity(found.st_dev, found.st_ino, found.st_mtime_ns)


def socket_prefix(resource: ResourceName) -> str:
    """Return the start of all socket names of the resource; a hash, since the path is short of room."""
    return f"numaplace-{hashlib.sha256(resource.encode()).hexdigest()[:10]}-"


def socket_name(resource: ResourceName, token: str) -> str:
    """Return the name for one start of the resource's server: ``numaplace-<hash>-<token>.sock``."""
    return f"{socket_prefix(resource)}{token}.sock"


def remove_leftovers(own: Path, *, prefix: str) -> None:
    """Remove the sockets beside ``own`` that killed processes left: same prefix, older, nobody listening.

    The age keeps a server that is just starting, bound but not yet listening, out of it.
    """
    ours = socket_identity(own)
    if ours is None:
        return
    for path in own.parent.glob(f"{prefix}*.sock"):
        found = socket_identity(path)
        if found and found.modified_ns < ours.modified_ns and not has_listener(path):
            with suppress(OSError):
                path.unlink()


@contextmanager
def reachable_path(path: Path) -> Iterator[Path]:
    """Yield a path to the socket that Linux can connect to while the context is open, however long it is.

    A peer may have bound the socket by another, shorter path of its own.
    """
    if len(os.fsencode(path)) <= MAX_SOCKET_PATH_BYTES:
        yield path
        return
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield Path(f"/proc/self/fd/{directory}", path.name)
    finally:
        os.close(directory)


def foreign_listener(path: Path) -> str:
    """Return why a socket is not to be talked to: nobody listens, or another user than root or ours."""
    try:
        uid = _listener(path).uid
    except BlockingIOError:
        return "its connection backlog is full"
    except OSError as error:
        return error.strerror or str(error)
    return "" if _is_trusted(uid) else f"user {uid} listens there, not root"


def trusted_listener(path: Path) -> int:
    """Return the process that listens at a socket; 0 if there is none, or it is not root's or ours.

    0 as well for a process that is not visible from here, such as the host's from a container.
    """
    try:
        found = _listener(path)
    except OSError:
        return 0
    return found.pid if _is_trusted(found.uid) else 0


class _Credentials(NamedTuple):
    pid: int
    uid: int
    gid: int


def _listener(path: Path) -> _Credentials:
    with (
        reachable_path(path) as reachable,
        socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe,
    ):
        probe.connect(os.fspath(reachable))
        found = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    return _Credentials._make(_CREDENTIALS.unpack(found))


def _is_trusted(uid: int) -> bool:
    return uid in TRUSTED_USERS or uid == os.geteuid()


def some_listener(directory: Path, pattern: str, *, but: Path | None = None) -> bool:
    """Return whether a socket whose name matches the glob pattern can be connected to."""
    try:
        return any(has_listener(path) for path in directory.glob(pattern) if path != but)
    except OSError:
        return False


def is_served_by_numaplace(directory: Path, resource: ResourceName) -> bool:
    """Return whether any daemon listens for the resource in the kubelet's directory."""
    return some_listener(directory, f"{socket_prefix(resource)}*.sock")


def has_listener(path: Path) -> bool:
    """Return whether a socket can be connected to: it is bound before its process listens."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        try:
            probe.connect(os.fspath(path))
        except ConnectionRefusedError:
            return False
        except OSError:
            return True
    return True
