"""Multiplexes several streams over one connection, as NRI's ``pkg/net/multiplex`` does.

A frame consists of the stream's id, the payload's length (32 bits each, big-endian) and the payload. No
message opens or closes a stream.

The container runtime queues 256 frames for each stream, and closes the connection if there are more. A read
in the runtime fails unless it consumes a whole frame. A writer must therefore split its data into frames that
match the runtime's reads (``messages.Message.payloads``).
"""

import asyncio
import struct
from collections.abc import Callable, Mapping

from numaplace.util.errors import PeerError

HEADER = struct.Struct(">II")
MAX_PAYLOAD_BYTES = 10 + (4 << 20)
"""The size of the largest ttrpc message with its header.

Runtimes send frames up to this size. They accept frames of this size from NRI v0.12.5 on.
"""

PLUGIN_STREAM = 1
"""The stream on which the runtime calls the plugin."""
RUNTIME_STREAM = 2
"""The stream on which the plugin calls the runtime."""

Receiver = Callable[[bytes], None]


def frame(stream: int, payload: bytes) -> bytes:
    return HEADER.pack(stream, len(payload)) + payload


class Sender:
    """Writes to one stream of a connection."""

    def __init__(self, writer: asyncio.StreamWriter, stream: int) -> None:
        self._writer = writer
        self._stream = stream

    async def send(self, *payloads: bytes) -> None:
        """Send each payload as a frame, without frames of other calls between them.

        Raises ``PeerError`` if the connection is lost.
        """
        try:
            self._writer.write(b"".join(frame(self._stream, payload) for payload in payloads if payload))
            await self._writer.drain()
        except OSError as error:
            raise PeerError(f"the connection is lost: {error}", code="UNAVAILABLE") from error


async def read_frames(reader: asyncio.StreamReader, receivers: Mapping[int, Receiver]) -> None:
    """Pass each payload to the receiver of its stream, until the peer closes the connection.

    Frames of unknown streams are dropped, as in the runtime. Raises ``PeerError`` if a frame is too long or
    incomplete, or if the connection is lost.
    """
    try:
        while True:
            stream, length = HEADER.unpack(await reader.readexactly(HEADER.size))
            if length > MAX_PAYLOAD_BYTES:
                raise PeerError(
                    f"a frame of {length} bytes: the limit is {MAX_PAYLOAD_BYTES}", code="PROTOCOL"
                )
            payload = await reader.readexactly(length)
            if (receive := receivers.get(stream)) is not None:
                receive(payload)
    except asyncio.IncompleteReadError as error:
        if error.partial:
            raise PeerError("the connection ended within a frame", code="UNAVAILABLE") from error
    except OSError as error:
        raise PeerError(f"the connection is lost: {error}", code="UNAVAILABLE") from error
