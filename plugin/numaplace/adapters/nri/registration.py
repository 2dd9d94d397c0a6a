"""Registers a plugin with the container runtime, and serves the runtime's calls on that connection."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import NoReturn

from numaplace.adapters.nri.api import nri_pb2 as pb
from numaplace.adapters.nri.mux import PLUGIN_STREAM, RUNTIME_STREAM, Receiver, Sender, read_frames
from numaplace.adapters.nri.plugin import Identity
from numaplace.adapters.nri.ttrpc import Call, Client, Server
from numaplace.util.errors import PeerError

RUNTIME_SERVICE = "nri.pkg.api.v1alpha1.Runtime"
REGISTRATION_TIMEOUT_SECONDS = 30.0
"""This timeout is long because the runtime registers plugins one at a time, and each may take up to 5 s."""


@asynccontextmanager
async def registered(
    streams: tuple[asyncio.StreamReader, asyncio.StreamWriter],
    identity: Identity,
    *,
    answer: Callable[[Call], Awaitable[bytes]],
) -> AsyncIterator[tuple[Client, asyncio.TaskGroup]]:
    """Yield the client for calls to the runtime, and the task group of the connection.

    The connection is closed after the block. If it fails earlier, the block is cancelled, and this raises an
    exception group with ``PeerError``.
    """
    reader, writer = streams
    try:
        async with asyncio.TaskGroup() as group:
            client = Client(Sender(writer, RUNTIME_STREAM))
            server = Server(Sender(writer, PLUGIN_STREAM), answer, spawn=group.create_task)
            # Start reading from the socket before registering, because the runtime may send its first call
            # before it responds to RegisterPlugin.
            receivers = {PLUGIN_STREAM: server.receive, RUNTIME_STREAM: client.receive}
            reading = group.create_task(_read(reader, receivers))
            request = pb.RegisterPluginRequest(plugin_name=identity.name, plugin_idx=identity.index)
            await client.call(
                RUNTIME_SERVICE,
                "RegisterPlugin",
                request.SerializeToString(),
                timeout_seconds=REGISTRATION_TIMEOUT_SECONDS,
            )
            yield client, group
            reading.cancel()
    finally:
        writer.close()


async def _read(reader: asyncio.StreamReader, receivers: Mapping[int, Receiver]) -> NoReturn:
    await read_frames(reader, receivers)
    raise PeerError("the runtime has closed the connection", code="UNAVAILABLE")
