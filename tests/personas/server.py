"""A fake vendor plugin's gRPC server, which can leave its socket file behind as the real plugin would."""

import os
from contextlib import suppress
from pathlib import Path

from numaplace.adapters.kubelet.channel import new_server, start_server, stop_server, unix_target
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity

_GRACE_SECONDS = 1.0


class VendorServer:
    """A gRPC server whose socket is bound through a file descriptor of its directory.

    This has two purposes. The path may exceed Linux's limit for socket addresses, as with Go programs. And
    grpcio, which removes the socket of each server that stops, cannot find the file once the descriptor
    points elsewhere.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.grpc = new_server()
        self.socket: SocketIdentity | None = None
        self._folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)

    @property
    def socket_lost(self) -> bool:
        return socket_identity(self.path) != self.socket

    async def start(self) -> None:
        self.grpc.add_insecure_port(unix_target(f"/proc/self/fd/{self._folder}/{self.path.name}"))
        await start_server(self.grpc)
        self.socket = socket_identity(self.path)

    async def stop(self, *, gently: bool = False, leaves_socket: bool = False) -> None:
        """Stop the server. With ``gently``, calls in progress may finish.

        Unless ``leaves_socket``, the socket file is removed, even if another server has bound it since.
        """
        nothing = os.open(os.devnull, os.O_RDONLY)
        os.dup2(nothing, self._folder, inheritable=False)
        os.close(nothing)
        try:
            await stop_server(self.grpc, _GRACE_SECONDS if gently else None)
        finally:
            os.close(self._folder)
        if not leaves_socket:
            with suppress(FileNotFoundError):
                self.path.unlink()
