"""Scans protobuf wire data without decoding it, to reject oversized messages.

An empty nested message takes two bytes on the wire, but about a hundred bytes of memory once it is parsed.
The fields of a large message are therefore counted before it is parsed.
"""

from collections.abc import Mapping
from functools import cache
from typing import cast

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message

MAX_FIELDS = 1 << 17
"""The most fields that a message may have. A list of 16,384 devices with their NUMA nodes has fewer."""

_MAX_VARINT_BITS = 70
"""A varint has at most 10 bytes of 7 bits."""

_PACKED_BYTES_PER_FIELD = 8
"""A packed list of numbers counts as one field for every 8 bytes on the wire.

The list must be counted, because each byte on the wire may encode a whole number. Once it is parsed, that
number takes up to 8 bytes of memory.
"""

_VARINT, _EIGHT_BYTES, _DELIMITED, _GROUP_START, _GROUP_END, _FOUR_BYTES = range(6)


class _MalformedError(Exception):
    """A varint is truncated or too long."""


def has_too_many_fields(raw: bytes, kind: type[Message]) -> bool:
    """Return whether the message has more than ``MAX_FIELDS``, including those of nested messages.

    Return False for malformed input: the parser rejects it at the same position.
    """
    if len(raw) <= 2 * MAX_FIELDS:
        return False
    try:
        return _left_after(raw, 0, len(raw), cast(Descriptor, kind.DESCRIPTOR), MAX_FIELDS) < 0
    except _MalformedError:
        return False


def _left_after(raw: bytes, position: int, end: int, kind: Descriptor, left: int) -> int:
    """Count the fields from ``position`` to ``end``, and subtract their number from the allowance ``left``.

    Return the remaining allowance, which is negative if there are too many fields.
    """
    messages, packed = _messages_in(kind), _packed_in(kind)
    open_groups = 0
    while position < end and left >= 0:
        left -= 1
        tag, position = _varint_at(raw, position)
        form = tag & 7
        if form == _DELIMITED:
            length, position = _varint_at(raw, position)
            # The parser skips groups, because none of our messages has one. The field numbers inside a group
            # therefore do not refer to this message's fields.
            if not open_groups and (inner := messages.get(tag >> 3)) is not None:
                left = _left_after(raw, position, min(position + length, end), inner, left)
            elif not open_groups and tag >> 3 in packed:
                left -= min(length, end - position) // _PACKED_BYTES_PER_FIELD
            position += length
        elif form == _VARINT:
            _, position = _varint_at(raw, position)
        else:
            position += {_EIGHT_BYTES: 8, _FOUR_BYTES: 4}.get(form, 0)
            open_groups += (form == _GROUP_START) - (form == _GROUP_END)
    return left


@cache
def _messages_in(kind: Descriptor) -> Mapping[int, Descriptor]:
    return {field.number: field.message_type for field in kind.fields if field.message_type is not None}


@cache
def _packed_in(kind: Descriptor) -> frozenset[int]:
    return frozenset(field.number for field in kind.fields if field.is_packed)


def _varint_at(raw: bytes, position: int) -> tuple[int, int]:
    """Return the value of the varint at ``position``, and the position after that varint.

    Raises ``_MalformedError`` if the varint is truncated or too long.
    """
    number = shift = 0
    while shift < _MAX_VARINT_BITS and position < len(raw):
        byte = raw[position]
        position += 1
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number, position
        shift += 7
    raise _MalformedError
