"""The gRPC server of one resource. Each registration with the kubelet gets a new server and socket."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from numaplace.adapters.kubelet.channel import new_server, start_server, to_the_end, unix_target
from numaplace.adapters.kubelet.constants import OWN_DIRECTORY
from numaplace.adapters.kubelet.plugin.service import (
    QUIET_SECONDS,
    DevicePluginService,
    ErrorCallback,
    PluginHandler,
)
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity, socket_name
from numaplace.core.model.names import ResourceName
from numaplace.util.errors import PeerError

_TOKEN_BYTES = 4

STREAMS_SECONDS = 0.5
"""How long a stopping server waits for its streams to end, after the last call has finished."""


def socket_path(directory: Path, resource: ResourceName) -> Path:
    """Return a new socket path. Raises ``InputError`` if the directory's path is too long for it."""
    path = directory / socket_name(resource, secrets.token_hex(_TOKEN_BYTES))
    unix_target(_staging_path(path))
    return path


def _staging_path(path: Path) -> Path:
    """Return the socket's path in numaplace's subdirectory, which a starting kubelet does not clear."""
    return path.parent / OWN_DIRECTORY / path.name


class PluginServer:
    """Serves from ``start`` to ``stop``, and cannot be started again.

    The socket is created in a subdirectory, where a starting kubelet does not delete it. ``publish`` then
    moves the socket to ``path``. ``on_streams`` is called when a ListAndWatch stream opens or ends.
    ``in_front`` is passed to ``DevicePluginService``, which explains it.
    """

    def __init__(
        self,
        handler: PluginHandler,
        directory: Path,
        *,
        on_error: ErrorCallback,
        on_streams: Callable[[], None],
        in_front: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._handler = handler
        self.path = socket_path(directory, handler.resource)
        self.options = handler.options
        self.streams = 0
        self.had_stream = False
        self._on_streams = on_streams
        self._service = DevicePluginService(
            handler, on_error=on_error, on_streams=self._set_stream_count, in_front=in_front
        )
        self._server = new_server()
        self._socket: SocketIdentity | None = None

    @property
    def socket_lost(self) -> bool:
        """Whether the socket file was removed or replaced. A starting kubelet removes all sockets."""
        found = socket_identity(self.path)
        return found is None or found != self._socket

    def why_outdated(self, directory: Path) -> str:
        """Return why this server must be replaced, or an empty string if it need not be.

        ``directory`` is the kubelet's current device plugin directory.
        """
        if self.path.parent != directory:
            return "the kubelet's directory changed"
        return "the options changed" if self.options != self._handler.options else ""

    async def start(self) -> None:
        """Start serving.

        Raises ``PeerError`` with the code ``UNAVAILABLE`` if the socket cannot be created.
        """
        self._service.add_to(self._server)
        staging = _staging_path(self.path)
        try:
            staging.parent.mkdir(mode=0o700, exist_ok=True)
            self._server.add_insecure_port(unix_target(staging))
        except (OSError, RuntimeError) as error:
            raise PeerError(f"{self.path}: {error}", code="UNAVAILABLE") from error
        await start_server(self._server)
        self._socket = socket_identity(staging)

    def publish(self) -> None:
        """Move the socket into the kubelet's directory. Raises ``PeerError`` if that fails."""
        try:
            _staging_path(self.path).rename(self.path)
        except OSError as error:
            raise PeerError(f"{self.path}: {error.strerror or error}", code="UNAVAILABLE") from error

    async def idle(self, timeout_seconds: float) -> None:
        """Wait until no call is open, or until the time limit."""
        await self._service.idle(timeout_seconds)

    def end_streams(self) -> None:
        self._service.drain()

    async def disconnect_between_calls(
        self, timeout_seconds: float, divert: Callable[[], Awaitable[bool]]
    ) -> None:
        """End the streams when the kubelet is unlikely to call, and then stop the server.

        ``DevicePluginService.drain_between_calls`` explains the arguments.
        """
        await self._service.drain_between_calls(timeout_seconds, divert)
        # The kubelet keeps calling until it has seen the stream's end. A stopped server would fail those
        # calls.
        await self.idle(STREAMS_SECONDS)
        await self._server.stop(STREAMS_SECONDS)

    async def close_between_calls(self, timeout_seconds: float) -> None:
        """Close the connection, so that the kubelet dials again for its next call.

        grpcio cancels a call that arrives just as the server stops. So while the kubelet is admitting pods,
        the server begins to stop during an Allocate call. The kubelet makes no other call at that time, and
        it still gets the response to that Allocate.
        """
        stopping: list[asyncio.Task[None]] = []

        async def begin_to_stop() -> bool:
            stopping.append(asyncio.create_task(self._server.stop(timeout_seconds)))
            await asyncio.sleep(QUIET_SECONDS)
            return False

        await self._service.drain_between_calls(timeout_seconds, begin_to_stop)
        await asyncio.gather(*stopping)
        # The streams have ended, so only a pending call can delay the stop. That call gets the whole time
        # limit, because a daemon that has to wait for a CPU responds slowly.
        await self._server.stop(timeout_seconds)

    async def stop(self, grace_seconds: float) -> None:
        """Let pending calls finish, end the streams without another message, and remove the socket.

        If the task is cancelled, these steps are still completed, which takes at most ``grace_seconds``.
        """
        try:
            await to_the_end(self._finish_calls_and_stop(grace_seconds))
        finally:
            for path in (self.path, _staging_path(self.path)):
                with suppress(OSError):
                    path.unlink()

    async def _finish_calls_and_stop(self, grace_seconds: float) -> None:
        # Wait for the calls first. When a stream ends, the kubelet closes the connection, which cancels its
        # calls. A stopping grpcio server also cancels the calls that it has not yet passed to the service.
        await self.idle(grace_seconds)
        self._service.drain()
        await self._server.stop(min(grace_seconds, STREAMS_SECONDS))

    def _set_stream_count(self, streams: int) -> None:
        self.streams = streams
        self.had_stream = self.had_stream or streams > 0
        self._on_streams()
