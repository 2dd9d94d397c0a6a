"""One start of a resource's device-plugin server, on a socket of its own."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from numaplace.adapters.kubelet.channel import new_server, start_server, to_the_end, unix_target
from numaplace.adapters.kubelet.constants import OWN_FOLDER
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
"""Time for the streams to end by themselves, once no call is in flight."""


def socket_path(directory: Path, resource: ResourceName) -> Path:
    """Return a path for a new start; ``InputError`` when the directory's path leaves no room for it."""
    path = directory / socket_name(resource, secrets.token_hex(_TOKEN_BYTES))
    unix_target(_staging_path(path))
    return path


def _staging_path(path: Path) -> Path:
    return path.parent / OWN_FOLDER / path.name


class PluginServer:
    """Serves from ``start`` to ``stop``, once; at ``path`` from ``publish`` on.

    Until then its socket is where a kubelet that starts does not remove it. ``on_streams`` is called when a
    stream opens or ends. ``in_front`` is that of ``DevicePluginService``.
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
        """Whether the socket file is no longer there (a starting kubelet removes all sockets)."""
        found = socket_identity(self.path)
        return found is None or found != self._socket

    def why_outdated(self, directory: Path) -> str:
        """Return why the kubelet in this directory needs another server; empty if it does not."""
        if self.path.parent != directory:
            return "the kubelet's directory changed"
        return "the options changed" if self.options != self._handler.options else ""

    async def start(self) -> None:
        """Serve; ``PeerError`` (code ``UNAVAILABLE``) when the socket cannot be made."""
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
        """Give the socket its name beside the kubelet's; ``PeerError`` if that cannot be."""
        try:
            _staging_path(self.path).rename(self.path)
        except OSError as error:
            raise PeerError(f"{self.path}: {error.strerror or error}", code="UNAVAILABLE") from error

    async def idle(self, timeout_seconds: float) -> None:
        """Return when no call is in flight, after the time limit at last."""
        await self._service.idle(timeout_seconds)

    def end_streams(self) -> None:
        self._service.drain()

    async def disconnect_between_calls(
        self, timeout_seconds: float, divert: Callable[[], Awaitable[bool]]
    ) -> None:
        """End the streams when the kubelet is unlikely to call (``drain_between_calls``)."""
        await self._service.drain_between_calls(timeout_seconds, divert)
        # The kubelet calls here until it has seen the stream's end: a stopped server would fail those calls.
        await self.idle(STREAMS_SECONDS)
        await self._server.stop(STREAMS_SECONDS)

    async def close_between_calls(self, timeout_seconds: float) -> None:
        """Close the connection, so that the kubelet dials again for its next call.

        grpcio cancels a call that arrives just as the server stops. While pods arrive, the stop therefore
        begins during an Allocate: the kubelet makes no other call then, and still gets the response.
        """
        stopping: list[asyncio.Task[None]] = []

        async def begin_to_stop() -> bool:
            stopping.append(asyncio.create_task(self._server.stop(timeout_seconds)))
            await asyncio.sleep(QUIET_SECONDS)
            return False

        await self._service.drain_between_calls(timeout_seconds, begin_to_stop)
        await asyncio.gather(*stopping)
        # The streams have ended, so only a call can delay this. A starved daemon needs long to respond.
        await self._server.stop(timeout_seconds)

    async def stop(self, grace_seconds: float) -> None:
        """Let calls in flight finish, end the streams without a message, remove the socket.

        A cancellation takes effect afterwards, so at most ``grace_seconds`` later.
        """
        try:
            await to_the_end(self._finish_calls_and_stop(grace_seconds))
        finally:
            for path in (self.path, _staging_path(self.path)):
                with suppress(OSError):
                    path.unlink()

    async def _finish_calls_and_stop(self, grace_seconds: float) -> None:
        # The streams end last: when one does, the kubelet closes the connection, and with it every call. And
        # grpcio cancels calls that have arrived and were not given to us yet.
        await self.idle(grace_seconds)
        self._service.drain()
        await self._server.stop(min(grace_seconds, STREAMS_SECONDS))

    def _set_stream_count(self, streams: int) -> None:
        self.streams = streams
        self.had_stream = self.had_stream or streams > 0
        self._on_streams()
