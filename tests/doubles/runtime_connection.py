"""The fake runtime's connection to one plugin: its registration, and calls to it."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from numaplace.adapters.nri.answers import PLUGIN_SERVICE
from numaplace.adapters.nri.api import nri_pb2 as pb
from numaplace.adapters.nri.mux import PLUGIN_STREAM, RUNTIME_STREAM, Receiver, Sender, read_frames
from numaplace.adapters.nri.plugin import Identity
from numaplace.adapters.nri.ttrpc import Call, Client, Server
from numaplace.adapters.nri.values import Runtime
from numaplace.util.errors import PeerError

from .strict_stream import StrictStream

CONTAINERD = Runtime("containerd", "v2.4.2", "v0.12.3")


@dataclass(frozen=True, slots=True)
class Behaviour:
    """What differs between runtimes.

    ``own_calls``: each event has a call of its own (since NRI v0.12), not ``StateChange``. ``per_message`` is
    how many pods, and how many containers, one ``Synchronize`` lists.
    """

    runtime: Runtime = CONTAINERD
    registration_timeout_seconds: float = 5.0
    request_timeout_seconds: float = 2.0
    own_calls: bool = True
    per_message: int = 1000


class PluginConnection:
    """One plugin's connection. When it closes, the future ``ended`` fails with ``PeerError``."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        behaviour: Behaviour,
        *,
        on_update: Callable[[Iterable[pb.ContainerUpdate]], Awaitable[None]],
    ) -> None:
        loop = asyncio.get_running_loop()
        self.ended: asyncio.Future[None] = loop.create_future()
        self.events = 0
        """The mask of the events to which the plugin has subscribed."""
        self._behaviour = behaviour
        self._on_update = on_update
        self._registered: asyncio.Future[Identity] = loop.create_future()
        self._configured = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._client = Client(Sender(writer, PLUGIN_STREAM))
        server = Server(Sender(writer, RUNTIME_STREAM), self._handle_call, spawn=self._spawn)
        streams = {
            PLUGIN_STREAM: StrictStream(self._client.receive, self.end),
            RUNTIME_STREAM: StrictStream(server.receive, self.end),
        }
        self._spawn(self._read(reader, {number: stream.take for number, stream in streams.items()}))

    def end(self, reason: str) -> None:
        if not self.ended.done():
            self.ended.set_exception(PeerError(reason, code="UNAVAILABLE"))
            self.ended.exception()  # Otherwise asyncio warns if the future is never awaited.

    def close(self) -> None:
        self.end("closed")
        for task in self._tasks:
            task.cancel()

    async def introduced(self) -> Identity:
        """Wait for the plugin to register, and configure it."""
        identity = await self._unless_ended(self._registered, self._behaviour.registration_timeout_seconds)
        runtime = self._behaviour.runtime
        request = pb.ConfigureRequest(
            runtime_name=runtime.name, runtime_version=runtime.version, NRI_version=runtime.nri_version
        )
        response = await self.call("Configure", request.SerializeToString())
        self.events = pb.ConfigureResponse.FromString(response).events or -1
        self._configured.set()
        return identity

    async def call(self, method: str, payload: bytes) -> bytes:
        limit = self._behaviour.request_timeout_seconds
        call = self._client.call(PLUGIN_SERVICE, method, payload, timeout_seconds=limit)
        return await self._unless_ended(asyncio.ensure_future(call), 2 * limit)

    async def _unless_ended[T](self, future: asyncio.Future[T], timeout_seconds: float) -> T:
        waiting: set[asyncio.Future[Any]] = {future, self.ended}
        await asyncio.wait(waiting, timeout=timeout_seconds, return_when=asyncio.FIRST_COMPLETED)
        if future.done():
            return future.result()
        future.cancel()
        if self.ended.done():
            self.ended.result()
        raise PeerError(f"no answer in {timeout_seconds:g} s", code="DEADLINE_EXCEEDED")

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _read(self, reader: asyncio.StreamReader, receivers: Mapping[int, Receiver]) -> None:
        try:
            await read_frames(reader, receivers)
            self.end("the plugin has closed the connection")
        except PeerError as error:
            self.end(str(error))

    async def _handle_call(self, call: Call) -> bytes:
        """Handle the plugin's call. RegisterPlugin returns as late as a runtime may: after Configure."""
        if call.method == "RegisterPlugin":
            request = pb.RegisterPluginRequest.FromString(call.payload)
            self._registered.set_result(Identity(request.plugin_name, request.plugin_idx))
            await self._configured.wait()
        elif call.method == "UpdateContainers":
            await self._on_update(pb.UpdateContainersRequest.FromString(call.payload).update)
        return b""
