"""Reads the kubelet's connections to device plugins from the kernel's table of Unix sockets.

An *endpoint* is the socket of a registered device plugin. No API of the kubelet lists a resource's endpoints.
But the kubelet keeps one connection to each endpoint, until that endpoint's ListAndWatch stream ends
(``runClient``).

Linux creates the server's end of a connection in the *client's* network namespace, with the server's address.
So the kubelet's ``/proc/PID/net/unix`` has a row like this one for each plugin, even if the plugin's pod has
its own network::

    Num       RefCount Protocol Flags    Type St Inode Path
    7f6d152d: 00000003 00000000 00000000 0001 03 14847 /var/lib/kubelet/device-plugins/nvidia-gpu.sock

Other clients in that namespace have such rows too. All functions here block.
"""

import os
import re
import socket
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.sockets import reachable_path, trusted_listener
from numaplace.config.yamlfile.files import read_regular

MAX_BYTES = 16 << 20

_ROW = re.compile(rb" 0001 (?P<state>0[13]) +(?P<inode>[1-9][0-9]{0,19}) (?P<address>.+)")
"""A stream socket with an address. A connection has the inode 0 until the server accepts it."""
_CONNECTED = b"03"


@dataclass(frozen=True, slots=True)
class Connections:
    """The connections that were read from the file ``table``.

    ``by_address`` maps the address of each server to the inode numbers of its connections.
    """

    table: Path
    by_address: Mapping[bytes, set[int]]

    def to(self, server: Path) -> frozenset[int]:
        """Return the connections to a socket file."""
        return frozenset(self.by_address.get(_address(server), ()))


def kubelet_connections(kubelet_socket: Path, procfs: Path) -> Connections | None:
    """Return the connections in the kubelet's network namespace.

    Return ``None`` if ``procfs`` does not show that namespace.
    """
    # A pod cannot see the kubelet's process, but it can mount the host's /proc/1/net.
    for pid in (trusted_listener(kubelet_socket), 1):
        table = procfs / f"{pid}/net/unix"
        try:
            by_address = _read(table)
        except OSError:
            continue
        if _address(kubelet_socket) in by_address:
            return Connections(table, by_address)
    return None


def closed_connections(table: Path, inodes: frozenset[int]) -> frozenset[int]:
    """Return the ``inodes`` whose connections have been closed.

    The result is empty if the table cannot be read.
    """
    try:
        missing = inodes.difference(*_read(table).values())
        # The kernel returns the table page by page, and can skip a row if another socket closes meanwhile.
        return missing.difference(*_read(table).values()) if missing else missing
    except OSError:
        return frozenset()


def _read(table: Path) -> dict[bytes, set[int]]:
    by_address: dict[bytes, set[int]] = {}
    for row in _ROW.finditer(read_regular(table, max_bytes=MAX_BYTES)):
        connections = by_address.setdefault(row["address"], set())
        if row["state"] == _CONNECTED:
            connections.add(int(row["inode"]))
    return by_address


def _address(server: Path) -> bytes:
    """Return the path that the server bound in its own mount namespace; empty if it does not listen."""
    try:
        with (
            reachable_path(server) as reachable,
            socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe,
        ):
            probe.connect(os.fspath(reachable))
            return os.fsencode(probe.getpeername())
    except OSError:
        return b""
