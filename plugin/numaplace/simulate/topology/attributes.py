"""Reads the attributes of XML elements, for lstopo's and NCCL's formats."""

import re
from xml.etree.ElementTree import Element

from numaplace.config.yamlfile.kinds import Kind
from numaplace.config.yamlfile.names import MAX_CPU
from numaplace.simulate.topology.hardware import invalid

_WORD_BITS = 32
_WORD = re.compile(r"(?:0x)?([0-9a-f]{0,8})")
_NAMING = ("type", "os_index", "pci_busid", "numaid", "busid")
"""The parser keeps no line numbers, so these attributes identify an element in messages."""


def _parse_mask(text: str) -> frozenset[int]:
    """Return the positions of the bits that are set in a mask.

    The mask is a list of hexadecimal 32-bit words, with the most significant word first. hwloc leaves a word
    of zeros empty: ``0x1,,0x3`` has the bits 0, 1 and 64.
    """
    bits: set[int] = set()
    for number, word in enumerate(reversed(text.lower().split(","))):
        match = _WORD.fullmatch(word.strip())
        if match is None:
            raise ValueError(f"not a hexadecimal word: {word!r}")
        if value := int(match[1] or "0", 16):
            first = number * _WORD_BITS
            if first > MAX_CPU:
                raise ValueError(f"has a bit above {MAX_CPU}")
            bits.update(first + bit for bit in range(_WORD_BITS) if value >> bit & 1)
    return frozenset(bits)


MASK = Kind(f"a hexadecimal mask of at most {MAX_CPU + 1} bits, such as 0000ffff,ffffffff", _parse_mask)


def attribute[T](element: Element, name: str, kind: Kind[T], *, source: str, default: str = "") -> T:
    """Return an attribute's value, parsed as ``kind``. Raises ``TopologyError`` if the value is invalid.

    If the attribute is missing, the text ``default`` is parsed instead.
    """
    text = element.get(name, default).strip()
    try:
        return kind.parse(text)
    except ValueError:
        naming = "".join(
            f' {key}="{element.get(key)}"' for key in _NAMING if key != name and element.get(key)
        )
        raise invalid(f"{source}: <{element.tag}{naming}>: {name}", text, expected=kind.allowed) from None
