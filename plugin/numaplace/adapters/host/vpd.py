"""Reads a PCI function's Vital Product Data (VPD). Never raises.

The firmware serves it slowly, four bytes at a time, so callers keep the result and stay out of admissions.
Read only the VPD of known devices, because that makes some firmware hang. The kernel lets root read it
without any capability (``vpd_read`` in ``drivers/pci/vpd.c``).
"""

from pathlib import Path

MELLANOX = "0x15b3"

_MAX_BYTES = 1 << 15
_LARGE, _READ_ONLY = 0x80, 0x90
"""The bit of a tag whose section has a length of two bytes, and the tag of the read-only fields."""


def read_vpd(function: Path) -> bytes:
    """Return the VPD of the function with this directory in sysfs; empty if it cannot be read."""
    # Do not read through ``adapters.host.files``. That module records its reads, and each scan would then
    # repeat this slow read to check for changes.
    try:
        with (function / "vpd").open("rb") as file:
            return file.read(_MAX_BYTES)
    except OSError:
        return b""


def read_only_field(vpd: bytes, keyword: bytes) -> bytes:
    """Return a field's value; empty if it is missing or cut off.

    The VPD is a series of sections, each with a tag and a length, up to a small tag that ends it. Each field
    of a section has a keyword of two letters, a length of one byte, and its value.
    """
    start = 0
    while start < len(vpd) and vpd[start] & _LARGE:
        end = start + 3 + int.from_bytes(vpd[start + 1 : start + 3], "little")
        fields = vpd[start + 3 : end] if vpd[start] == _READ_ONLY else b""
        while len(fields) >= 3 and len(fields) >= (size := 3 + fields[2]):
            if fields[:2] == keyword:
                return fields[3:size]
            fields = fields[size:]
        start = end
    return b""
