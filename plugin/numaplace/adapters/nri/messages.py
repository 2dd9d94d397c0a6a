"""The wire format of ttrpc messages (containerd/ttrpc ``PROTOCOL.md``): a 10-byte header, then the data.

The header has the data's length and the call's id (32 bits each), then a type and flags (8 bits each). The
numbers are big-endian.
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass

HEADER = struct.Struct(">IIBB")
MAX_DATA_BYTES = 4 << 20

REQUEST, RESPONSE = 1, 2


@dataclass(frozen=True, slots=True)
class Message:
    """One message. ``data`` is ``None`` if it exceeded ``MAX_DATA_BYTES`` and was discarded."""

    call: int
    type: int
    data: bytes | None

    def payloads(self) -> tuple[bytes, bytes]:
        """Return the header and the data, which must be sent as two separate frames (see ``mux``).

        The runtime reads the header through a buffer of 4096 bytes, and fails if the header's frame is longer
        than the buffer. The runtime then reads all of the data at once, so the data must be in a single
        frame.
        """
        data = self.data or b""
        return HEADER.pack(len(data), self.call, self.type, 0), data


class Assembler:
    """Reassembles messages from chunks of bytes, which may be split at any position."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._left_to_drop = 0

    def feed(self, piece: bytes) -> Iterator[Message]:
        self._buffer += piece
        while True:
            dropped = min(self._left_to_drop, len(self._buffer))
            del self._buffer[:dropped]
            self._left_to_drop -= dropped
            if self._left_to_drop or len(self._buffer) < HEADER.size:
                return
            length, call, type_, _ = HEADER.unpack_from(self._buffer)
            if length > MAX_DATA_BYTES:
                self._left_to_drop = HEADER.size + length
                yield Message(call, type_, None)
                continue
            end = HEADER.size + length
            if len(self._buffer) < end:
                return
            data = bytes(self._buffer[HEADER.size : end])
            del self._buffer[:end]
            yield Message(call, type_, data)
