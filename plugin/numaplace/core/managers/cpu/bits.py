"""Represents sets of CPUs as integers, in which bit *n* stands for CPU *n*.

The CPU manager works on these integers, and converts them to sets of CPU ids only for its callers.
"""

from collections.abc import Iterable, Iterator


def bits_of(cpus: Iterable[int]) -> int:
    """Return the bits of the CPU ids; ``ValueError`` for a negative id."""
    bits = 0
    for cpu in cpus:
        bits |= 1 << cpu
    return bits


def ascending(bits: int) -> Iterator[int]:
    while bits:
        low = bits & -bits
        yield low.bit_length() - 1
        bits ^= low


def cpus_of(bits: int) -> frozenset[int]:
    return frozenset(ascending(bits))


def cpu_list(bits: int) -> str:
    """Return the CPU ids in the kernel's list format: ``0-3,8``."""
    parts = []
    while bits:
        low = bits & -bits
        # Adding the lowest set bit carries through its run of ones, and sets the first bit above that run.
        behind = (bits + low) & ~bits
        first, last = low.bit_length() - 1, behind.bit_length() - 2
        parts.append(f"{first}-{last}" if last > first else str(first))
        bits &= -behind
    return ",".join(parts)
