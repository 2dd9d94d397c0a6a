"""Unary gRPC calls to a kubelet API that has its own socket, such as PodResources or the Pods API.

Responses reach the decoder as raw bytes, so that the decoder can skip the parts that are the same as in the
previous response.

The client reconnects when a restarted kubelet replaces the socket file. Left alone, gRPC would keep a
connection to a process that no longer owns the path, or would wait until its back-off has passed.
"""

import asyncio
from collections.abc import Callable, Collection, Generator, Mapping

from google.protobuf.message import DecodeError, Message
from grpc import aio

from numaplace.adapters.kubelet.channel import open_channel, response_of, unix_target
from numaplace.adapters.kubelet.entries import MAX_FIELDS, has_too_many_fields
from numaplace.adapters.kubelet.sockets import SocketIdentity, socket_identity
from numaplace.util.errors import PeerError
from numaplace.util.heap import give_back
from numaplace.util.slices import in_slices
from numaplace.util.supervise import end_tasks

CallObserver = Callable[[str, str], None]
"""Receives the method and the result code of each call.

The code is ``OK``, the name of a gRPC code, ``TOO_LARGE``, or ``DECODE`` if the response is not a message of
the expected type.
"""

TOO_LARGE = "TOO_LARGE"
"""The ``PeerError.code`` of a response that is larger than any real node would send."""

MAX_PODS = 4096

LARGE_BYTES = 1 << 20
"""A response above this size is unusually large. A typical node's response has about 100 KiB."""

GIVE_BACK_SECONDS = 3.0

_RETIRED_GRACE_SECONDS = 5.0


class SocketCalls:
    """A client for the given ``methods`` of one gRPC ``service``. ``api`` is its name in error messages.

    The constructor raises ``InputError`` if the path is too long for a socket. It connects at the first call.
    """

    def __init__(
        self, path: str, *, api: str, service: str, methods: Collection[str], observe: CallObserver
    ) -> None:
        unix_target(path)
        self._path = path
        self._api = api
        self._paths = {method: f"/{service}/{method}" for method in methods}
        self._observe = observe
        self._channel: aio.Channel | None = None
        self._calls: dict[str, aio.UnaryUnaryMultiCallable[Message, bytes]] = {}
        self._socket: SocketIdentity | None = None
        self._closing: set[asyncio.Task[None]] = set()
        self._decoding = asyncio.Lock()
        self._largest_bytes = 0

    async def call[T](
        self,
        method: str,
        request: Message,
        decode: Callable[[bytes], Generator[None, None, T]],
        *,
        timeout_seconds: float,
    ) -> T:
        """Return the decoded response. Every failure raises a ``PeerError``, whose ``code`` gives the cause.

        ``decode`` is a generator that yields wherever other tasks may run, so that a large response does not
        delay a placement decision. Only one response is decoded at a time.
        """
        what = f"{self._api} {method} at {self._path}"
        try:
            call = self._calls_on_current_socket()[method](request, timeout=timeout_seconds)
            reply = await response_of(call, what=what)
            self._largest_bytes = max(self._largest_bytes, len(reply))
            async with self._decoding:
                result = await in_slices(decode(reply))
            if self._largest_bytes > LARGE_BYTES > 2 * len(reply):
                self._largest_bytes = 0
                # Responses are small again after a large one, so return the freed memory to the operating
                # system. Wait a moment first, because other objects still refer to the large response's
                # content.
                asyncio.get_running_loop().call_later(GIVE_BACK_SECONDS, give_back)
        except PeerError as error:
            self._observe(method, error.code)
            raise
        self._observe(method, "OK")
        return result

    async def close(self) -> None:
        await end_tasks(self._closing)
        if self._channel is not None:
            await self._channel.close()
            self._channel = None

    def _calls_on_current_socket(self) -> Mapping[str, aio.UnaryUnaryMultiCallable[Message, bytes]]:
        socket = socket_identity(self._path)
        if self._channel is None or (socket is not None and socket != self._socket):
            self._close_channel_later()
            self._socket = socket
            self._channel = channel = open_channel(self._path)
            self._calls = {
                method: channel.unary_unary(path, request_serializer=serialise)
                for method, path in self._paths.items()
            }
        return self._calls

    def _close_channel_later(self) -> None:
        if self._channel is not None:
            task = asyncio.create_task(self._channel.close(_RETIRED_GRACE_SECONDS))
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)


def parsed[M: Message](message: M, raw: bytes, *, what: str = "the kubelet's response") -> M:
    """Parse the bytes into ``message``; raise ``PeerError`` if they are invalid or have too many fields."""
    if has_too_many_fields(raw, type(message)):
        raise too_large(f"more than {MAX_FIELDS} fields", what=what)
    try:
        message.ParseFromString(raw)
    except DecodeError as error:
        raise PeerError(
            f"{what} of {len(raw)} bytes is not a {type(message).__name__}: {error}",
            code="DECODE",
        ) from error
    return message


def too_large(has: str, *, what: str = "the kubelet's response") -> PeerError:
    return PeerError(f"{what} has {has}", code=TOO_LARGE)


def serialise(message: Message) -> bytes:
    return message.SerializeToString()
