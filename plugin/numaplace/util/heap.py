"""Tunes when glibc returns freed memory to the system. Other C libraries keep their own behaviour.

By default, glibc returns memory as soon as more than 128 KiB is free at the end of the heap. A response of
the kubelet's Pods API has about 1 MiB and is copied three times, and the daemon reads such a response for
each placement decision. With the default, the memory would be returned and faulted in again each time. Those
page faults would take three quarters of the CPU time that reading the response needs.
"""

import ctypes
import gc
from collections.abc import Iterator
from contextlib import contextmanager, suppress

KEPT_BYTES = 4 << 20

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -3, -8


def keep_freed() -> None:
    """Make all threads share one heap, and keep up to ``KEPT_BYTES`` of freed memory at its end."""
    with suppress(AttributeError):
        libc = ctypes.CDLL(None)
        libc.mallopt(_M_TRIM_THRESHOLD, KEPT_BYTES)
        # A block above this threshold is mapped separately, and its pages are returned when it is freed.
        libc.mallopt(_M_MMAP_THRESHOLD, KEPT_BYTES)
        # Otherwise each thread would keep freed memory in its own heap.
        libc.mallopt(_M_ARENA_MAX, 1)


@contextmanager
def importing() -> Iterator[None]:
    """Pause the garbage collector during imports, and exclude the imported objects from later collections.

    Modules live until the process exits, so scanning them would be wasted time.
    """
    gc.disable()
    try:
        yield
        gc.freeze()
    finally:
        gc.enable()


def give_back() -> None:
    """Return all freed memory to the system. This takes about 10 ms, so use it only after an unusual peak."""
    gc.collect()
    with suppress(AttributeError):
        ctypes.CDLL(None).malloc_trim(0)
