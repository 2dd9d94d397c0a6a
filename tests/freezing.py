"""``python freezing.py FAULT LIMIT_SECONDS run ...``: the daemon, with a fault on SIGUSR1."""

import asyncio
import ctypes
import os
import signal
import sys
import threading
import time
from functools import partial

from numaplace.cli.main import main
from numaplace.daemon.watchdog import link


def blocked_loop() -> None:
    os.write(1, b"the loop is blocked\n")
    threading.Event().wait()


def endless_loop() -> None:
    while True:
        pass


def held_gil() -> None:
    """Functions of a ``PyDLL`` keep the GIL."""

    def held_gil_thread() -> None:
        ctypes.PyDLL(None).pause()

    threading.Thread(target=held_gil_thread, daemon=True).start()


def starved() -> None:
    """Compute for three times the limit, with the lowest priority on the lowest CPU."""
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    os.nice(19)
    until = time.monotonic() + 3 * LIMIT_SECONDS
    while time.monotonic() < until:
        pass
    os.write(1, b"survived\n")


def waiting() -> None:
    """Leave the event loop idle for three times the limit, as a slow plugin does."""
    asyncio.get_running_loop().call_later(3 * LIMIT_SECONDS, os.write, 1, b"survived\n")


if __name__ == "__main__":
    FAULT, LIMIT_SECONDS = globals()[sys.argv[1]], float(sys.argv[2])
    link.running_watchdog = partial(link.running_watchdog, limit_seconds=LIMIT_SECONDS)
    signal.signal(signal.SIGUSR1, lambda *_: asyncio.get_running_loop().call_soon_threadsafe(FAULT))
    sys.exit(main(sys.argv[3:]))
