"""The daemon's side of the watchdog: starts the process, and sends it heartbeats.

The *watchdog* (``program``) kills the daemon if the heartbeats stop. Usually it is the daemon's child. But a
process cannot kill PID 1 of its own PID namespace. So in a container, the watchdog becomes PID 1,
and the daemon continues as its child:

    systemd, a shell:   daemon ──> watchdog
    a container:        watchdog (PID 1; forwards signals and the exit code) ──> daemon
"""

import asyncio
import faulthandler
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from numaplace.daemon.watchdog import program
from numaplace.util.logs import EventLog

LIMIT_SECONDS = 8.0
"""How long the event loop may stall before the watchdog kills the daemon.

The limit is a hundred times the loop's longest iteration in the benchmarks.
"""

RECORD = "watchdog-kill"
"""The name of the empty file that the watchdog touches when it kills a daemon."""


class Watchdog:
    """A handle on the running watchdog process. The watchdog kills nothing before ``watch`` is called."""

    def __init__(self, beats: socket.socket, *, limit_seconds: float) -> None:
        self._beats = beats
        self._interval_seconds = limit_seconds / program.BEATS_PER_LIMIT
        self._next: asyncio.TimerHandle | None = None

    def watch(self, record: Path, log: EventLog) -> None:
        """Send heartbeats for as long as the event loop runs.

        ``record`` is the path of the file that the watchdog touches when it kills the daemon. Call this
        method again to change the path.
        """
        if self._next is not None:
            self._next.cancel()
        try:
            self._beats.send(bytes(record), socket.MSG_DONTWAIT)
        except ConnectionError:
            log.warning("the watchdog has exited; the daemon runs without it until its next start")
            return
        except OSError:
            pass  # The buffer is full of unread heartbeats, or the kernel is short of memory.
        self._next = asyncio.get_running_loop().call_later(self._interval_seconds, self.watch, record, log)


def last_kill_seconds(record: Path) -> float:
    """Return the Unix time at which a watchdog last killed a daemon on this node; 0 if none has."""
    try:
        return record.lstat().st_mtime
    except OSError:
        return 0.0


@contextmanager
def running_watchdog(*, limit_seconds: float = LIMIT_SECONDS) -> Iterator[Watchdog]:
    """Run a watchdog for this process while the context is open.

    If this process is PID 1, it forks. So call this function before any thread or event loop exists.
    """
    with ExitStack() as stack:
        beats, their_beats = socket.socketpair(type=socket.SOCK_SEQPACKET)
        stack.enter_context(beats)
        their_stacks, stacks = os.pipe()
        stack.callback(os.close, stacks)
        inherited = (their_beats.detach(), their_stacks)
        # Block the daemon's signals. The watchdog inherits the signal mask, so a signal that arrives while
        # the watchdog starts is not lost, and does not kill the watchdog.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, program.DAEMON_SIGNALS)
        try:
            if os.getpid() == 1:
                _continue_as_child(inherited, limit_seconds=limit_seconds)
            else:
                command = _command(os.getpid(), inherited, limit_seconds=limit_seconds)
                child = stack.enter_context(subprocess.Popen(command, pass_fds=inherited))  # noqa: S603 - our own file
                stack.callback(child.kill)
        finally:
            for descriptor in inherited:
                os.close(descriptor)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        # This handler is written in C, and does not need the GIL.
        faulthandler.register(program.STACKS_SIGNAL, stacks)
        stack.callback(faulthandler.unregister, program.STACKS_SIGNAL)
        yield Watchdog(beats, limit_seconds=limit_seconds)


def _continue_as_child(inherited: Sequence[int], *, limit_seconds: float) -> None:
    """Fork, and return only in the child, which continues as the daemon. PID 1 becomes the watchdog."""
    if pid := os.fork():
        for descriptor in inherited:
            os.set_inheritable(descriptor, True)  # noqa: FBT003 - it takes no keywords
        os.execv(sys.executable, _command(pid, inherited, limit_seconds=limit_seconds))  # noqa: S606
    # Ignore SIGHUP until the daemon installs its handler, as the kernel would for PID 1.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)


def _command(pid: int, inherited: Sequence[int], *, limit_seconds: float) -> list[str]:
    # The interpreter ignores the environment (-I) and installed packages (-S), and writes no files (-B).
    return [sys.executable, "-ISB", program.__file__, *map(str, (pid, *inherited, limit_seconds))]
