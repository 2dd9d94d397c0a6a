"""Escapes unprintable characters in text that comes from tenants or from vendors' device plugins."""

import zlib

from numaplace.core.model.names import MAX_DEVICE_ID_LENGTH


def escaped(text: str) -> str:
    """Return the text with each unprintable character as a Python escape sequence."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


def printable_id(device: str) -> str:
    """Return a short, printable form of a device id. An escaped or shortened id ends in a checksum.

    The checksum keeps different ids distinct.
    """
    if device.isprintable() and len(device) <= MAX_DEVICE_ID_LENGTH:
        return device
    checksum = f"~{zlib.crc32(ascii(device).encode()):08x}"
    return escaped(device)[: MAX_DEVICE_ID_LENGTH - len(checksum)] + checksum
