"""The sockets of device plugins that have registered for one resource."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity
from numaplace.core.model.device import Device
from numaplace.util.recent import Recent

MAX_CANDIDATES = 8


@dataclass(slots=True)
class Candidate:
    """A socket, and what was there when its plugin registered, or when it was connected.

    ``devices`` are those of our last run, if it was connected then. ``untried``: since it has registered.
    ``shared``: the socket is in the kubelet's directory, where its successor may register with the kubelet.
    """

    socket: Path
    options: pb.DevicePluginOptions
    identity: SocketIdentity | None
    at_seconds: float
    devices: tuple[Device, ...] | None = None
    untried: bool = True
    shared: bool = False

    def present(self) -> SocketIdentity | None:
        """Return the socket that is there now, unless it may belong to a plugin that serves the kubelet."""
        found = socket_identity(self.socket)
        return None if self.shared and self.identity not in (None, found) else found


class Candidates:
    """The newest ones, by socket."""

    def __init__(self) -> None:
        self._by_socket = Recent[Path, Candidate](limit=MAX_CANDIDATES)

    def __iter__(self) -> Iterator[Candidate]:
        """Iterate from the newest to the oldest."""
        return iter(tuple(reversed(self._by_socket.values())))

    @property
    def sockets(self) -> Collection[Path]:
        return self._by_socket.keys()

    def at(self, socket: Path) -> Candidate | None:
        return self._by_socket.get(socket)

    def add(self, candidate: Candidate) -> None:
        self._by_socket.put(candidate.socket, candidate)

    def keep(self, wanted: Callable[[Candidate], bool]) -> None:
        for candidate in self:
            if not wanted(candidate):
                del self._by_socket[candidate.socket]
