"""The sockets of the device plugins that have registered with numaplace for one resource."""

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
    """The socket of a plugin that could supply the resource.

    - ``identity`` identifies the socket file. It is read when the plugin registers, and again each time
      numaplace connects.
    - ``devices`` is the plugin's device list as the previous numaplace daemon saved it. It is ``None`` if
      that daemon was not connected to this plugin.
    - ``untried`` is true if the socket has not been dialled since the plugin registered.
    - ``shared`` is true if the socket is in the kubelet's directory. The plugin's next process may then
      register with the kubelet instead, under the same socket name.
    """

    socket: Path
    options: pb.DevicePluginOptions
    identity: SocketIdentity | None
    at_seconds: float
    devices: tuple[Device, ...] | None = None
    untried: bool = True
    shared: bool = False

    def present(self) -> SocketIdentity | None:
        """Return the identity of the socket file, or ``None`` if the file is missing or must not be dialled.

        A shared socket that was replaced must not be dialled, because the new plugin process may have
        registered with the kubelet instead of numaplace.
        """
        found = socket_identity(self.socket)
        return None if self.shared and self.identity not in (None, found) else found


class Candidates:
    """The most recently registered candidates, one for each socket path."""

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
