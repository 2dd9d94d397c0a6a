"""Keeps writes to standard error from blocking when its reader stops reading.

C libraries write to standard error from any thread, including the event loop's thread. If the pipe were full,
such a write would stall the event loop.
"""

import faulthandler
import io
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TextIO

_READ_BYTES = 4096
_STDERR = 2


@contextmanager
def own_stderr(on_line: Callable[[str], None]) -> Iterator[TextIO]:
    """Redirect standard error to ``on_line``, and yield a private stream to its original destination.

    ``on_line`` is called in a thread, with each line that other code writes to standard error. Those writes
    go to a non-blocking pipe, so they are lost when the pipe is full.
    """
    sys.stderr.flush()
    # Use no buffer, because closing a buffered stream would wait for a thread that is blocked in a write.
    raw = io.FileIO(os.dup(_STDERR), "w")
    with io.TextIOWrapper(raw, encoding="utf-8", errors="backslashreplace", write_through=True) as ours:
        reading, writing = os.pipe2(os.O_CLOEXEC)
        os.set_blocking(writing, False)
        os.dup2(writing, _STDERR)
        os.close(writing)
        faulthandler.enable(ours)
        thread = threading.Thread(target=_forward_lines, args=(reading, on_line), name="stderr", daemon=True)
        thread.start()
        try:
            yield ours
        finally:
            faulthandler.disable()
            # This closes the pipe's last write end, so the reading thread gets end-of-file and exits.
            os.dup2(ours.fileno(), _STDERR)


def _forward_lines(reading: int, on_line: Callable[[str], None]) -> None:
    with os.fdopen(reading, "rb", buffering=0) as pipe:
        unfinished = b""
        while data := pipe.read(_READ_BYTES):
            *lines, unfinished = (unfinished + data).split(b"\n")
            # A very long line is passed on in pieces, without waiting for its end.
            lines, unfinished = (
                ([*lines, unfinished], b"") if len(unfinished) > _READ_BYTES else (lines, unfinished)
            )
            for line in filter(None, lines):
                on_line(line.decode(errors="replace"))
