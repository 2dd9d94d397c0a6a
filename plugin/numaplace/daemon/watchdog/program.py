"""The watchdog: ``python program.py PID BEATS STACKS LIMIT_SECONDS``.

The watchdog kills the daemon, the process ``PID``, if the daemon's event loop stalls for ``LIMIT_SECONDS``.

``BEATS`` is the descriptor of a socket on which the daemon's event loop sends heartbeats. Each heartbeat
holds the path of the *record*, an empty file whose modification time tells the next daemon when the last kill
happened. ``STACKS`` is the descriptor of a pipe to which the daemon writes its threads' stacks on
``STACKS_SIGNAL``.

If the daemon was attached to a vendor's device plugin (``core.attaching``) when it was killed or crashed, the
watchdog runs the module ``recover``. That module makes sure that the kubelet has the plugin's current
devices.

This file runs in an interpreter of its own on every node. To stay small, it imports nothing of numaplace, and
little of the standard library: ``json`` and ``threading`` alone would add 0.5 MiB.
"""

import _thread
import ctypes
import os
import select
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress

BEATS_PER_LIMIT = 8
"""The number of heartbeats that the daemon sends in ``LIMIT_SECONDS``.

While heartbeats are missing, the watchdog reads the daemon's ``Activity`` at the same interval.
"""

DAEMON_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""The signals that the daemon handles. The watchdog starts with them blocked."""

STACKS_SIGNAL = signal.SIGRTMIN
KILLED = "the event loop has stopped; the watchdog kills the daemon"

ATTACH_RECORDS = b"attached"
"""The name of the directory in which the daemon records the plugins that it is attached to.

The directory is beside the file that records a kill. The name is a copy of the kubelet adapter's constant,
which this file cannot import.
"""

_REPORT_SECONDS = 3.0
"""How long writing the log line and the record may delay a kill."""
_STACKS_SECONDS = 1.0
"""The stacks have no end marker: they count as complete after a pause of this length."""
_STACKS_BYTES = 10_000
"""The size limit of the logged stacks. Container runtimes split log lines above 16 KiB."""
_PATH_BYTES = 4096
_CONTINUE_SECONDS = 2
_EXIT_POLL_SECONDS = 0.01

_STATE, _MAJOR_FAULTS, _USER_TICKS, _SYSTEM_TICKS = 0, 9, 11, 12
"""The fields of ``/proc/PID/stat``, counted from the first one after the command's name."""


class Activity:
    """A process's CPU use and state, read from procfs. A process that cannot be read counts as sleeping."""

    def __init__(self, directory: str) -> None:
        self.cpu_seconds, self.major_faults = 0.0, 0
        self.stopped = self.runnable = False
        with suppress(OSError):
            fields = _stat(directory)
            ticks = int(fields[_USER_TICKS]) + int(fields[_SYSTEM_TICKS])
            self.cpu_seconds = ticks / os.sysconf("SC_CLK_TCK")
            self.major_faults = int(fields[_MAJOR_FAULTS])
            self.stopped = fields[_STATE] in (b"T", b"t")
            for thread in os.listdir(f"{directory}/task"):
                with suppress(OSError):  # The thread has exited.
                    self.runnable |= _stat(f"{directory}/task/{thread}")[_STATE] == b"R"


def _stat(directory: str) -> list[bytes]:
    with open(f"{directory}/stat", "rb") as file:
        return file.read().rpartition(b")")[2].split()


def stalled_seconds(before: Activity, after: Activity, *, interval_seconds: float) -> float:
    """Return how much of an interval without a heartbeat counts towards the limit.

    A daemon that waits for a CPU, or for memory pages to be read from disk, is only slow, and a restart would
    make it slower. For such a daemon, only the CPU time that it got counts. For example, if it gets 2 % of a
    core, 0.02 s of each second count. An endless loop still reaches the limit that way. The daemon counts as
    waiting for a CPU if any one of its threads does, because that thread may hold the GIL.
    """
    is_working = after.runnable or after.major_faults > before.major_faults
    if after.stopped or not is_working:
        return interval_seconds
    return min(after.cpu_seconds - before.cpu_seconds, interval_seconds)


class _ContinueTimer:
    """A kernel timer that sends SIGCONT to the watchdog unless it is postponed.

    A stop signal for the daemon may reach its whole process group or container, including the watchdog. The
    timer then wakes the watchdog, so that it can still kill the daemon.
    """

    def __init__(self) -> None:
        libc = ctypes.CDLL(None)
        # Before glibc 2.34, timers have their own library.
        self._library = libc if hasattr(libc, "timer_create") else ctypes.CDLL("librt.so.1")
        self._id = ctypes.c_void_p()
        # ``struct sigevent`` has 64 bytes: a pointer, the signal, and then zeros for SIGEV_SIGNAL.
        event = (ctypes.c_int * 16)()
        event[ctypes.sizeof(ctypes.c_void_p) // ctypes.sizeof(ctypes.c_int)] = signal.SIGCONT
        self._exists = self._library.timer_create(time.CLOCK_MONOTONIC, event, ctypes.byref(self._id)) == 0

    def postpone(self) -> None:
        if self._exists:
            # ``struct itimerspec``: the period and the first expiry, each in seconds and nanoseconds.
            once = (ctypes.c_long * 4)(0, 0, _CONTINUE_SECONDS, 0)
            self._library.timer_settime(self._id, 0, once, None)


def _wait_for_stall(pid: int, beats: int, *, limit_seconds: float) -> tuple[bytes, bool]:
    """Wait until the event loop stalls or the daemon exits.

    Return the record's path, and whether the event loop has stalled.

    The function counts intervals instead of reading a clock. So if both processes are suspended, as in a
    frozen cgroup or a paused virtual machine, the whole suspension counts as one interval at most.
    """
    interval_seconds, timer = limit_seconds / BEATS_PER_LIMIT, _ContinueTimer()
    record, stalled = b"", 0.0
    before: Activity | None = None
    while stalled < limit_seconds:
        timer.postpone()
        # A punctual heartbeat comes just after one interval, so wait a little longer before treating it as
        # missing.
        if _is_readable(beats, timeout_seconds=interval_seconds * (1.25 if before is None else 1)):
            if not (beat := os.read(beats, _PATH_BYTES)):
                return record, False
            record, stalled, before = beat, 0.0, None
        elif record:  # Until its first heartbeat, the daemon is starting.
            now = Activity(f"/proc/{pid}")
            stalled += stalled_seconds(before or now, now, interval_seconds=interval_seconds)
            before = now
    return record, True


def _is_readable(descriptor: int, *, timeout_seconds: float) -> bool:
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(timeout_seconds * 1000))


def _kill(pid: int, *, stacks: int, record: bytes) -> None:
    """Write the record and the log line, and then kill the daemon.

    The record and the log line are written in threads, which are abandoned if the disk or the log blocks. The
    writing comes before the kill, because a container or a systemd unit ends with its daemon, and the
    watchdog ends with it.
    """
    until = time.monotonic() + _REPORT_SECONDS
    try:
        reporting = _in_thread(lambda: _touch(record)), _in_thread(lambda: _log(pid, stacks))
        for running in reporting:
            running.acquire(timeout=max(until - time.monotonic(), 0))
    finally:
        _send(pid, signal.SIGKILL)


def _in_thread(function: Callable[[], None]) -> _thread.LockType:
    """Start the function, and return a lock that is held until it returns."""

    def run() -> None:
        function()
        running.release()

    running = _thread.allocate_lock()
    running.acquire()
    _thread.start_new_thread(run, ())
    return running


def _touch(path: bytes) -> None:
    with suppress(OSError):
        with suppress(FileExistsError):
            os.mkdir(os.path.dirname(path), 0o700)
        with suppress(FileExistsError):
            os.close(os.open(path, os.O_CREAT | os.O_EXCL, 0o600))
        os.utime(path, follow_symlinks=False)


def _log(pid: int, stacks: int) -> None:
    """Write one line in the format of ``util.logs``. A stopped process cannot write its stacks."""
    stopped = Activity(f"/proc/{pid}").stopped
    text = "" if stopped else _read_stacks(pid, stacks)
    # ``faulthandler`` writes only printable ASCII and line breaks.
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    now = time.strftime("%Y-%m-%dT%H:%M:%S.000+00:00", time.gmtime())
    line = (
        f'{{"time":"{now}","level":"error","event":"{KILLED}",'
        f'"stopped":{str(stopped).lower()},"stacks":"{escaped}"}}\n'
    )
    with suppress(OSError):
        os.write(sys.stderr.fileno(), line.encode())


def _read_stacks(pid: int, stacks: int) -> str:
    """Return the end of the stack dump, because the event loop's thread comes last."""
    _send(pid, STACKS_SIGNAL)
    text = b""
    while _is_readable(stacks, timeout_seconds=_STACKS_SECONDS) and (more := os.read(stacks, _STACKS_BYTES)):
        text += more
    return text[-_STACKS_BYTES:].decode(errors="replace")


def _send(pid: int, number: int) -> None:
    """Send a signal to the daemon.

    If the daemon was this process's parent and has exited, send nothing, because another process may have its
    id by now.
    """
    if os.getpid() == 1 or os.getppid() == pid:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def recover(plugin_directory: bytes) -> None:
    """Run the module ``recover`` for a device-plugin directory in a new process, and wait until it exits.

    The wait needs no timeout, because each call that the module makes has a deadline.
    """
    # -P keeps the working directory out of the module search path.
    command = [sys.executable, "-Pm", "numaplace.daemon.watchdog.recover", os.fsdecode(plugin_directory)]
    # In PID 1, the handler of SIGCHLD may reap the process first.
    with suppress(OSError):
        os.waitpid(os.posix_spawn(sys.executable, command, os.environ), 0)


def _recover_if_attached(record: bytes) -> None:
    own_directory = os.path.dirname(record)
    with suppress(OSError):
        if record and os.listdir(os.path.join(own_directory, ATTACH_RECORDS)):
            recover(os.path.dirname(own_directory))


class _Init:
    """Does the work of PID 1: forwards signals to the daemon, and reaps it and all orphans."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self.exit_code: int | None = None
        for forwarded in DAEMON_SIGNALS:
            signal.signal(forwarded, lambda number, _: _send(pid, number))
        signal.signal(signal.SIGCHLD, self._reap)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, DAEMON_SIGNALS)
        self._reap()

    def _reap(self, *_: object) -> None:
        with suppress(ChildProcessError):
            while (exited := os.waitpid(-1, os.WNOHANG))[0]:
                if exited[0] == self._pid:
                    code = os.waitstatus_to_exitcode(exited[1])
                    # Container runtimes report a fatal signal in the same way.
                    self.exit_code = code if code >= 0 else 128 - code


def _main() -> None:
    pid, beats, stacks = map(int, sys.argv[1:4])
    init = _Init(pid) if os.getpid() == 1 else None
    with suppress(AttributeError):
        # Return the memory that compiling took. Only glibc has this function.
        ctypes.CDLL(None).malloc_trim(0)
    record, has_stalled = _wait_for_stall(pid, beats, limit_seconds=float(sys.argv[4]))
    if has_stalled:
        _kill(pid, stacks=stacks, record=record)
    # The daemon holds its sockets and locks until it has exited.
    while (init.exit_code is None) if init else (os.getppid() == pid):
        time.sleep(_EXIT_POLL_SECONDS)
    if init is None or init.exit_code:
        _recover_if_attached(record)
    # Exit without cleanup, because a thread that ``_kill`` started may still be blocked.
    os._exit((init and init.exit_code) or 0)


if __name__ == "__main__":
    _main()
