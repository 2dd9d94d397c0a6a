"""Makes Ctrl-C, SIGTERM and SIGHUP raise ``KeyboardInterrupt``, wherever the main thread waits."""

from __future__ import annotations

import os
import signal
import threading
import time

_WAKE_SECONDS = 0.1


def interrupt_on_signals() -> None:
    """Install the handlers for the rest of the process's life. Call this in the main thread."""
    for number in signal.Signals:
        # nohup ignores SIGHUP, and Windows lacks it.
        if number.name in ("SIGTERM", "SIGHUP") and signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    if hasattr(signal, "pthread_kill"):
        _wake_main_thread_after_a_signal()


def _wake_main_thread_after_a_signal() -> None:
    """Start a thread that interrupts the main thread's system calls once a signal has arrived.

    Python only notes a signal, and runs its handler when the main thread continues. If the signal arrives
    just before that thread blocks, or reaches another thread, nothing ends the wait. For example,
    ``logs --follow`` would keep waiting for kubectl.

    The thread sends SIGURG, because a second SIGINT would interrupt the cleanup. That signal can be missed in
    the same way, so it is repeated.
    """
    main_thread = threading.get_ident()
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    signal.signal(signal.SIGURG, lambda *_: None)

    def wake() -> None:
        os.read(reader, 1)
        while True:
            time.sleep(_WAKE_SECONDS)
            signal.pthread_kill(main_thread, signal.SIGURG)

    threading.Thread(target=wake, daemon=True).start()
