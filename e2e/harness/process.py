"""A child process with a log, that cannot outlive the tests."""

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path


def cpu_seconds_of(pid: int) -> float:
    """Return the CPU time of all threads of a process so far.

    The clock's id is Linux's result of ``clock_getcpuclockid``. /proc counts only in steps of 10 ms.
    """
    return time.clock_gettime(~pid << 3 | 2)


class Process:
    """One command. Output is appended to ``log``; the kernel kills it if the test process dies.

    ``env`` replaces the environment; without it the child has ours.
    """

    def __init__(self, command: Sequence[str], log: Path, *, env: Mapping[str, str] | None = None) -> None:
        self.log = log
        with log.open("ab") as out:
            self._popen = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *command],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=subprocess.STDOUT,
                env=env,
                start_new_session=True,
            )

    @property
    def pid(self) -> int:
        return self._popen.pid

    @property
    def exit_code(self) -> int | None:
        """None while it runs; minus the signal's number if a signal ended it."""
        return self._popen.poll()

    @property
    def cpu_ms(self) -> float:
        return 1000 * cpu_seconds_of(self.pid)

    def signal(self, number: signal.Signals) -> None:
        self._popen.send_signal(number)

    def kill(self) -> None:
        """Kill the process and its whole process group with SIGKILL."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        self._popen.wait()

    def stop(self, *, limit_seconds: float = 10.0) -> int:
        """Send SIGTERM, and SIGKILL after the limit. Return the exit code."""
        self._popen.terminate()
        try:
            code = self._popen.wait(limit_seconds)
        except subprocess.TimeoutExpired:
            self.kill()
            code = self._popen.wait()
        self.kill()
        return code
