"""A ttrpc client and server for unary calls, which are the only kind that NRI uses.

ttrpc is containerd's lightweight variant of gRPC, and has the same status codes. ttrpc has no message that
cancels a call, so a response that arrives after its caller has given up is dropped.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass

from google.protobuf.message import DecodeError

from numaplace.adapters.nri.api import ttrpc_pb2 as pb
from numaplace.adapters.nri.messages import MAX_DATA_BYTES, REQUEST, RESPONSE, Assembler, Message
from numaplace.adapters.nri.mux import Sender
from numaplace.util.errors import PeerError

INVALID_ARGUMENT, RESOURCE_EXHAUSTED, FAILED_PRECONDITION, UNIMPLEMENTED = 3, 8, 9, 12
_NANO = 10**9

MAX_CALLS = 64
"""The most calls that the runtime may have in flight.

A working runtime stays far below this limit. Except for a few kinds of event, it waits for each response
before it makes the next call.
"""


class Client:
    """Calls the peer. The bytes that arrive on the client's stream must be passed to ``receive``."""

    def __init__(self, sender: Sender) -> None:
        self._sender = sender
        self._assembler = Assembler()
        self._next_call = 1
        self._waiting: dict[int, asyncio.Future[Message]] = {}

    def receive(self, piece: bytes) -> None:
        for message in self._assembler.feed(piece):
            waiting = self._waiting.get(message.call)
            if message.type == RESPONSE and waiting is not None and not waiting.done():
                waiting.set_result(message)

    async def call(self, service: str, method: str, payload: bytes, *, timeout_seconds: float) -> bytes:
        """Return the response's payload.

        A failure raises ``PeerError``, with the response's status code, or with ``DEADLINE_EXCEEDED`` after
        the timeout.
        """
        request = pb.Request(
            service=service, method=method, payload=payload, timeout_nano=int(timeout_seconds * _NANO)
        )
        call = self._next_call
        self._next_call += 2
        self._waiting[call] = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.timeout(timeout_seconds):
                await self._sender.send(*Message(call, REQUEST, request.SerializeToString()).payloads())
                answer = await self._waiting[call]
        except TimeoutError as error:
            raise PeerError(
                f"{method}: no response in {timeout_seconds:g} s", code="DEADLINE_EXCEEDED"
            ) from error
        finally:
            del self._waiting[call]
        return _payload_of(answer, method)


def _payload_of(answer: Message, method: str) -> bytes:
    if answer.data is None:
        raise PeerError(
            f"{method}: the response is longer than {MAX_DATA_BYTES} bytes", code=str(RESOURCE_EXHAUSTED)
        )
    try:
        response = pb.Response.FromString(answer.data)
    except DecodeError as error:
        raise PeerError(f"{method}: invalid ttrpc response", code="DECODE") from error
    if response.status.code:
        raise PeerError(f"{method}: {response.status.message}", code=str(response.status.code))
    return response.payload


@dataclass(frozen=True, slots=True)
class Call:
    """A call from the peer.

    ``timeout_seconds`` is how long the peer waits for the response, counted from when it sent the call. 0
    means no limit.
    """

    service: str
    method: str
    payload: bytes
    timeout_seconds: float


class StatusError(Exception):
    """Raised by a handler to respond with this error status instead of a payload."""

    def __init__(self, code: int, message: str) -> None:
        self.code = code
        super().__init__(message)


class Server:
    """Responds to the peer's calls. Each call runs ``handle`` in a task that ``spawn`` creates."""

    def __init__(
        self,
        sender: Sender,
        handle: Callable[[Call], Awaitable[bytes]],
        *,
        spawn: Callable[[Coroutine[None, None, None]], object],
    ) -> None:
        self._sender = sender
        self._handle = handle
        self._spawn = spawn
        self._assembler = Assembler()
        self._calls = 0

    def receive(self, piece: bytes) -> None:
        """Process bytes from the stream; raise ``PeerError`` if the peer has too many calls in flight."""
        for message in self._assembler.feed(piece):
            if message.type == REQUEST:
                if self._calls >= MAX_CALLS:
                    raise PeerError(f"more than {MAX_CALLS} calls at a time", code="PROTOCOL")
                self._calls += 1
                self._spawn(self._respond_and_count(message))

    async def _respond_and_count(self, message: Message) -> None:
        try:
            await self._respond(message)
        finally:
            self._calls -= 1

    async def _respond(self, message: Message) -> None:
        try:
            response = pb.Response(payload=await self._handle(_call_of(message)))
        except StatusError as error:
            response = pb.Response(status=pb.Status(code=error.code, message=str(error)))
        await self._sender.send(*Message(message.call, RESPONSE, response.SerializeToString()).payloads())


def _call_of(message: Message) -> Call:
    if message.data is None:
        raise StatusError(RESOURCE_EXHAUSTED, f"the request is longer than {MAX_DATA_BYTES} bytes")
    try:
        request = pb.Request.FromString(message.data)
    except DecodeError as error:
        raise StatusError(INVALID_ARGUMENT, "not a ttrpc request") from error
    return Call(request.service, request.method, request.payload, max(request.timeout_nano, 0) / _NANO)
