"""The far end of a port's cable, for a machine that is ``wired``."""

import socket
from typing import BinaryIO

from guest.boot import Guest
from guest.machine import wire_name

_OWN_ADDRESS = bytes.fromhex("020000000001")
_EXPERIMENTAL_TYPE = bytes.fromhex("88b5")
_PAYLOAD_BYTES = 46
_LENGTH_BYTES = 4
"""QEMU's stream has the length of each Ethernet frame before it."""


def reflected(guest: Guest, port: tuple[int, int], mac: str, *, count: int, limit_seconds: float) -> int:
    """Send frames to a MAC address behind a port, and return how many come back with swapped addresses.

    It stops when all are back, or when the port has been silent for ``limit_seconds``.
    """
    far = bytes.fromhex(mac.replace(":", ""))
    bodies = [_EXPERIMENTAL_TYPE + number.to_bytes(_PAYLOAD_BYTES) for number in range(count)]
    missing = {_OWN_ADDRESS + far + body for body in bodies}
    with socket.socket(socket.AF_UNIX) as wire:
        wire.settimeout(limit_seconds)
        wire.connect(str(guest.folder / wire_name(*port)))
        for body in bodies:
            frame = far + _OWN_ADDRESS + body
            wire.sendall(len(frame).to_bytes(_LENGTH_BYTES) + frame)
        with wire.makefile("rb") as stream:
            while missing and (frame := _receive(stream)):
                missing.discard(frame)
    return count - len(missing)


def _receive(stream: BinaryIO) -> bytes:
    try:
        return stream.read(int.from_bytes(stream.read(_LENGTH_BYTES)))
    except TimeoutError:
        return b""
