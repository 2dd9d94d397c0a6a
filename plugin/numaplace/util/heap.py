"""What the C library does with freed memory. Other libraries than glibc keep to their own rules.

By default glibc returns what is free at the end of the heap beyond 128 KiB at once. A reply of the kubelet's
Pods API has about 1 MiB and is copied three times, so its pages would be returned and faulted in again with
each decision: three quarters of the processor time that reading it takes.
"""

from __future__ import annotations

import ctypes
import gc
from collections.abc import Iterator
from contextlib import contextmanager, suppress

KEPT_BYTES = 4 << 20

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -3, -8


def keep_freed() -> None:
    """Keep up to ``KEPT_BYTES`` of freed memory at the end of one heap for all threads from now on."""
    with suppress(AttributeError):
        libc = ctypes.CDLL(None)
        libc.mallopt(_M_TRIM_THRESHOLD, KEPT_BYTES)
        # Larger blocks have pages of their own, which go back with them.
        libc.mallopt(_M_MMAP_THRESHOLD, KEPT_BYTES)
        # Otherwise each thread keeps freed memory in a heap of its own.
        libc.mallopt(_M_ARENA_MAX, 1)


@contextmanager
def importing() -> Iterator[None]:
    """Keep the garbage collector from searching the block's modules, now and later: they stay to the end."""
    gc.disable()
    try:
        yield
        gc.freeze()
    finally:
        gc.enable()


def give_back() -> None:
    """Return all freed memory to the system: it takes some 10 ms, so only when there was unusually much."""
    gc.collect()
    with suppress(AttributeError):
        ctypes.CDLL(None).malloc_trim(0)
