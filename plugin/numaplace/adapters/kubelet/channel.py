"""gRPC channels and servers on Unix sockets. Every gRPC option of this package is set here.

- ``grpc.default_authority``: grpcio sends the percent-encoded socket path as ``:authority``, which some
  servers reject (grpc/grpc #34305).
- Receive limit: a PodResources List of a full node, and a GetPreferredAllocation request with many ids,
  exceed gRPC's default of 4 MiB.
- A private subchannel pool: after a socket was replaced, the new channel must not inherit the back-off of the
  old channel.
- Short reconnect back-off: a kubelet restarts in a second or two, but gRPC's default back-off grows to two
  minutes. Despite its name, ``min_reconnect_backoff_ms`` is the timeout of one attempt to connect. That
  timeout is long, because the handshake over a Unix socket can take hundreds of milliseconds on a busy
  machine. If the peer exits meanwhile, the attempt fails at once.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

import grpc
from grpc import aio

from numaplace.adapters.kubelet.sockets import MAX_SOCKET_PATH_BYTES
from numaplace.util.cancelling import being_cancelled
from numaplace.util.errors import InputError, PeerError

RECEIVE_LIMIT_BYTES = 16 * 1024 * 1024

_Options = tuple[tuple[str, int | str], ...]
_CLIENT: _Options = (
    ("grpc.default_authority", "localhost"),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
)


def unix_target(path: str | os.PathLike[str]) -> str:
    """Return the gRPC target of a socket path; raise ``InputError`` if the path is too long for Linux."""
    size_bytes = len(os.fsencode(path))
    if size_bytes > MAX_SOCKET_PATH_BYTES:
        raise InputError(
            f"socket path {os.fspath(path)!r} has {size_bytes} bytes; Linux allows {MAX_SOCKET_PATH_BYTES}: "
            f"choose a shorter directory"
        )
    return f"unix:{quote(os.fsencode(Path(path).absolute()))}"


def open_channel(
    path: str | os.PathLike[str],
    *,
    receive_limit_bytes: int = RECEIVE_LIMIT_BYTES,
    connect_seconds: float = 2.0,
) -> aio.Channel:
    """Return a channel that connects at its first call; raise ``InputError`` if the path is too long."""
    attempt = "grpc.min_reconnect_backoff_ms", round(1000 * connect_seconds)
    return aio.insecure_channel(unix_target(path), options=(*_CLIENT, attempt, *_limits(receive_limit_bytes)))


def new_server(*, streams_per_connection: int | None = None) -> aio.Server:
    """Return a server that runs at most ``streams_per_connection`` calls of one client at a time.

    Further calls wait in the client.
    """
    options = _limits(RECEIVE_LIMIT_BYTES)
    if streams_per_connection is not None:
        options = (*options, ("grpc.max_concurrent_streams", streams_per_connection))
    return aio.server(options=options)


def _limits(receive_limit_bytes: int) -> _Options:
    return (("grpc.max_receive_message_length", receive_limit_bytes),)


async def start_server(server: aio.Server) -> None:
    """Start a server. If the calling task is cancelled, that takes effect only after the server has started.

    The delay is short, because starting does not wait for any other process. The caller must stop the server
    even if this call is cancelled. If grpcio's start were cancelled half-way, every later ``stop`` would
    fail, and the server would print an error when it is garbage collected after its event loop has closed.
    """
    await to_the_end(server.start())


async def stop_server(server: aio.Server, grace_seconds: float | None) -> None:
    """Stop a server, and give its pending calls ``grace_seconds`` to finish.

    If the calling task is cancelled meanwhile, the cancellation takes effect after the server has stopped.
    If grpcio's stop were cancelled half-way, the pending calls would keep running.
    """
    await to_the_end(server.stop(grace_seconds))


async def to_the_end(operation: Coroutine[Any, Any, None]) -> None:
    """Run an operation to its end. If the caller is cancelled, that takes effect only afterwards."""
    task = asyncio.create_task(operation)
    try:
        await asyncio.wait({task})
    finally:
        if not task.done():
            await asyncio.wait({task})
    task.result()


@asynccontextmanager
async def serving(server: aio.Server) -> AsyncIterator[None]:
    """Serve while the context is open. Calls that are still in flight when it closes are aborted."""
    try:
        await start_server(server)
        yield
    finally:
        await stop_server(server, None)


async def response_of[T](call: Awaitable[T], *, what: str) -> T:
    """Await a gRPC call, and turn any failure into a ``PeerError`` with the name of the gRPC code.

    That includes two special cases of grpcio. If the call's channel is closed, it raises ``CancelledError``
    although the waiting task was not cancelled. If the response cannot be parsed, it returns ``None``.
    """
    try:
        answer = await call
    except aio.AioRpcError as error:
        raise PeerError(f"{what}: {error.details() or 'no details'}", code=error.code().name) from error
    except (aio.BaseError, grpc.RpcError) as error:
        raise PeerError(f"{what}: {error}", code="INTERNAL") from error
    except asyncio.CancelledError:
        if being_cancelled():
            raise
        raise PeerError(f"{what}: the channel was closed", code="CANCELLED") from None
    if answer is None:
        raise PeerError(f"{what}: the response has an unexpected type", code="DECODE")
    return answer
