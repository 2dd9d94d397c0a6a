"""Delays attaching if the daemon has crashed several times in a row.

To *attach* is to register as a newer endpoint of a vendor plugin's resource (``attacher``). The kubelet's
calls then go through the daemon, so each crash fails the pods that are being admitted.

A killed daemon cannot record its crash. So each daemon increments a count before it first attaches, and
clears the count when it exits normally or has proved stable. After three OOM kills in a row, for example, the
fourth daemon finds a count of 3, and waits 10 minutes before it attaches. If attaching is the cause of the
crashes, the fifth daemon finds a count of 4 and waits as well.

The count is the length of a sparse file, so it cannot be malformed, and needs no free disk blocks.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

RECORD = "attached-crashes"
CRASHES_IN_A_LOOP = 3
STABLE_SECONDS = 600.0
"""How long a daemon must run to count as stable. The kubelet resets restart back-offs after the same time."""


class CrashLoop:
    """Keeps the count of crashes in the file ``record``.

    Create this object only after the previous daemon has detached from the plugins.
    """

    def __init__(self, record: Path, clock: Callable[[], float]) -> None:
        self._record = record
        self._clock = clock
        self._started_at = clock()
        self._attached_at: float | None = None
        self.crashes = 0
        with suppress(OSError):
            self.crashes = record.lstat().st_size

    @property
    def must_wait(self) -> bool:
        return self.crashes >= CRASHES_IN_A_LOOP and self._clock() - self._started_at < STABLE_SECONDS

    def attaching(self) -> None:
        """Count this run as a crash, until ``clear`` is called."""
        if self._attached_at is not None:
            return
        self._attached_at = self._clock()
        # An error can be ignored. numaplace creates its socket in the same directory, so the registration
        # with the kubelet would fail too.
        with suppress(OSError):
            self._record.parent.mkdir(mode=0o700, exist_ok=True)
            descriptor = os.open(
                self._record, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600
            )
            try:
                os.ftruncate(descriptor, self.crashes + 1)
            finally:
                os.close(descriptor)

    def clear_if_stable(self) -> None:
        if self._attached_at is not None and self._clock() - self._attached_at >= STABLE_SECONDS:
            self.clear()

    def clear(self) -> None:
        with suppress(OSError):
            self._record.unlink()
