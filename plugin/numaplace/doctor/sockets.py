"""Examines sockets and their directories without sending anything to the listeners.

Some vendors' plugins stop sending health events to the kubelet if a second client calls ListAndWatch. A call
of Register would change the kubelet's state. So doctor only connects to a socket and closes it again. That
shows whether there is a listener, and ``SO_PEERCRED`` names the process that called ``listen``.
"""

import os
import socket
import stat
import struct
from pathlib import Path

from numaplace.adapters.host.files import read_text
from numaplace.doctor.facts import DirectoryFact, PathKind, SocketFact

_CONNECT_SECONDS = 2.0
_PEER = struct.Struct("3i")


def probe_socket(path: Path, *, procfs: Path) -> SocketFact:
    """Return whether a process listens at the path, and the name of that process.

    ``procfs`` must be the procfs of this process's PID namespace.
    """
    kind = kind_of(path)
    if kind is not PathKind.SOCKET:
        return SocketFact(path, kind, denied=kind is PathKind.DENIED)
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.settimeout(_CONNECT_SECONDS)
        try:
            probe.connect(os.fspath(path))
        except OSError as error:
            denied = isinstance(error, PermissionError)
            return SocketFact(path, kind, error=error.strerror or str(error), denied=denied)
        pid, _, _ = _PEER.unpack(probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER.size))
    return SocketFact(path, kind, process=read_text(procfs / str(pid) / "comm") if pid else "")


def probe_directory(path: Path, *, procfs: Path) -> DirectoryFact:
    """Return the directory and the sockets in it, without those in subdirectories."""
    kind = kind_of(path)
    if kind is not PathKind.DIRECTORY:
        return DirectoryFact(path, kind)
    try:
        names = sorted(os.listdir(path))
        read_only = bool(os.statvfs(path).f_flag & os.ST_RDONLY)
    except OSError:
        return DirectoryFact(path, PathKind.DENIED)
    found = (probe_socket(path / name, procfs=procfs) for name in names)
    return DirectoryFact(
        path,
        kind,
        writable=os.access(path, os.W_OK | os.X_OK),
        read_only=read_only,
        sockets=tuple(one for one in found if one.kind is PathKind.SOCKET),
    )


def kind_of(path: Path) -> PathKind:
    try:
        mode = os.stat(path).st_mode
    except PermissionError:
        return PathKind.DENIED
    except OSError:
        return PathKind.MISSING
    if stat.S_ISSOCK(mode):
        return PathKind.SOCKET
    return PathKind.DIRECTORY if stat.S_ISDIR(mode) else PathKind.OTHER
