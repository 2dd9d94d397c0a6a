"""Identifies Unix socket files and the processes that listen at them, and names numaplace's own sockets."""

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
"""The users whose sockets numaplace calls, in addition to its own user."""

MAX_SOCKET_PATH_BYTES = 107
"""The size of ``sun_path`` on Linux, without the terminating zero."""

_CREDENTIALS = struct.Struct("iii")
"""``struct ucred``: process, user, group."""


class SocketIdentity(NamedTuple):
    """Distinguishes socket files that have had the same path.

    The modification time is included because inode numbers are reused. A socket's modification time is the
    time of its creation.
    """

    device: int
    inode: int
    modified_ns: int

    @property
    def age_seconds(self) -> float:
        """The time since the socket was created.

        The result is never negative, although a node's clock may be set back soon after its boot.
        """
        return max(time.time() - self.modified_ns / 1e9, 0.0)


def socket_identity(path: str | os.PathLike[str]) -> SocketIdentity | None:
    """Return the identity of the socket at the path; ``None`` if the path is missing or is not a socket.

    The change time (ctime) is left out on purpose, because ``chmod`` or a new SELinux label changes it
    although the socket stays the same.
    """
    try:
        found = os.stat(path)
    except OSError:
        return None
    if not stat.S_ISSOCK(found.st_mode):
        return None
    return SocketIdentity(found.st_dev, found.st_ino, found.st_mtime_ns)


def socket_prefix(resource: ResourceName) -> str:
    """Return the prefix of all socket names of the resource.

    It contains a hash instead of the resource's name, because socket paths must be short.
    """
    return f"numaplace-{hashlib.sha256(resource.encode()).hexdigest()[:10]}-"


def socket_name(resource: ResourceName, token: str) -> str:
    """Return the name for one start of the resource's server: ``numaplace-<hash>-<token>.sock``."""
    return f"{socket_prefix(resource)}{token}.sock"


def remove_leftovers(own: Path, *, prefix: str) -> None:
    """Remove the sockets that killed processes have left in the directory of ``own``.

    These are the sockets that have the prefix, are older than ``own``, and have no listener. Checking the age
    protects a server that is just starting, whose socket is bound but not yet listening.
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
    """Yield a path by which the socket can be reached, even if ``path`` is too long for Linux to connect to.

    Such a socket can exist because its server may have bound it by another, shorter path. The yielded path is
    valid while the context is open.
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
    """Return why the socket must not be called, or an empty string if it may be.

    The socket must accept connections, and its listener must run as root or as numaplace's user.
    """
    try:
        uid = _listener(path).uid
    except BlockingIOError:
        return "its connection backlog is full"
    except OSError as error:
        return error.strerror or str(error)
    return "" if _is_trusted(uid) else f"user {uid} listens there, not root"


def trusted_listener(path: Path) -> int:
    """Return the pid of the process that listens at a socket, if it runs as root or as numaplace's user.

    Otherwise return 0. The result is also 0 if the process is in a PID namespace that is not visible from
    here. For example, a container cannot see the host's processes.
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
    """Return whether a process listens at the socket. A socket file exists before its process listens.

    Only a refused connection counts as no listener. After any other error, the result is true.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        try:
            probe.connect(os.fspath(path))
        except ConnectionRefusedError:
            return False
        except OSError:
            return True
    return True
