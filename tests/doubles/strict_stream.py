"""Gives the fake runtime the limits with which the Go library reads a stream, beyond the protocol's.

The library queues at most 256 frames (nri ``pkg/net/multiplex``), and reads through a buffer of 4096 bytes. A
frame must fit into that buffer or, in the middle of a message's data, into the rest of the data.
"""

import asyncio
from collections import deque
from collections.abc import Callable

from numaplace.adapters.nri.messages import HEADER, Assembler
from numaplace.adapters.nri.mux import Receiver

QUEUED_FRAMES = 256
BUFFER_BYTES = 4096


class _CountingAssembler(Assembler):
    @property
    def missing_bytes(self) -> int:
        """The number of bytes that have yet to arrive for a message whose header has been received."""
        if len(self._buffer) < HEADER.size:
            return self._left_to_drop
        return HEADER.size + int(HEADER.unpack_from(self._buffer)[0]) - len(self._buffer)


class StrictStream:
    """Passes frames to ``receive``. If one exceeds a limit, calls ``broken`` once with the reason."""

    def __init__(self, receive: Receiver, broken: Callable[[str], None]) -> None:
        self._receive = receive
        self._broken = broken
        self._queue: deque[bytes] = deque()
        self._assembler = _CountingAssembler()
        self._over = False

    def take(self, frame: bytes) -> None:
        if len(self._queue) >= QUEUED_FRAMES:
            self._break("failed to queue payload for reading")
            return
        self._queue.append(frame)
        asyncio.get_running_loop().call_soon(self._read)

    def _read(self) -> None:
        if self._over:
            return
        frame = self._queue.popleft()
        if len(frame) > max(BUFFER_BYTES, self._assembler.missing_bytes):
            self._break("cannot allocate memory")
            return
        for _ in self._assembler.feed(frame):
            pass
        self._receive(frame)

    def _break(self, reason: str) -> None:
        if not self._over:
            self._over = True
            self._broken(reason)
