"""A faster ``running_daemon``: a server imports the daemon once, which takes a second, and forks per test.

Tests of the start itself (imports, the demo, errors) use the real ``running_daemon``.
"""

import asyncio
import atexit
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import cache
from pathlib import Path

from numaplace.demo.process import DaemonProcess


class _Process:
    """The part of ``asyncio.subprocess.Process`` that ``DaemonProcess`` uses."""

    def __init__(self, pid: int, stderr: asyncio.StreamReader, status: asyncio.StreamReader) -> None:
        self.pid, self.stderr, self.returncode = pid, stderr, None
        self._exit = asyncio.create_task(self._read_exit_code(status))

    async def _read_exit_code(self, status: asyncio.StreamReader) -> int:
        self.returncode = int(await status.readline())
        return self.returncode

    def send_signal(self, number: int) -> None:
        with suppress(ProcessLookupError):
            os.kill(self.pid, number)

    async def wait(self) -> int:
        return await asyncio.shield(self._exit)


@cache
def _server() -> socket.socket:
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        process = subprocess.Popen([sys.executable, __file__], stdin=theirs)
    atexit.register(process.wait)
    atexit.register(ours.close)
    return ours


@asynccontextmanager
async def _connection() -> AsyncIterator[tuple[asyncio.StreamReader, socket.socket]]:
    ours, theirs = socket.socketpair()
    reader, writer = await asyncio.open_unix_connection(sock=ours)
    try:
        with theirs:
            yield reader, theirs
    finally:
        writer.close()


@asynccontextmanager
async def forked_daemon(config: Path) -> AsyncIterator[DaemonProcess]:
    """Run ``numaplace run`` with this process's current environment and umask."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("NUMAPLACE_")}
    umask = int(Path("/proc/self/status").read_text().partition("Umask:")[2].split()[0], 8)  # noqa: ASYNC240
    request = json.dumps([str(config), environment, umask]).encode()
    async with _connection() as (stderr, their_stderr), _connection() as (status, their_status):
        with their_stderr, their_status:
            socket.send_fds(_server(), [request], [their_stderr.fileno(), their_status.fileno()])
        daemon = DaemonProcess(_Process(int(await status.readline()), stderr, status))
        reading = asyncio.create_task(daemon.read_log())
        try:
            yield daemon
        finally:
            await daemon.stop()
            await reading


def _serve() -> None:
    """Fork a supervisor for each request, until the test process closes the connection."""
    for module in ("cli.main", "cli.servers.run", "daemon.app"):
        __import__(f"numaplace.{module}")
    with socket.socket(fileno=os.dup(0)) as requests:
        while (received := socket.recv_fds(requests, 1 << 20, 2))[0]:
            request, (stderr, status), *_ = received
            if not os.fork():
                _supervise(status)
                _run_daemon(*json.loads(request), stderr=stderr)
            os.close(stderr)
            os.close(status)
    # Waiting makes the daemons' CPU time count towards the test run's.
    with suppress(ChildProcessError):
        while True:
            os.wait()


def _supervise(status: int) -> None:
    """Return in a new child. The parent reports its pid and exit code, and kills it if the test is gone."""
    if not (pid := os.fork()):
        os.close(status)
        return

    def kill_with_test() -> None:
        os.read(status, 1)
        os.kill(pid, signal.SIGKILL)

    try:
        threading.Thread(target=kill_with_test, daemon=True).start()
        os.write(status, b"%d\n" % pid)
        os.write(status, b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        os._exit(0)


def _run_daemon(config: str, environment: dict[str, str], umask: int, *, stderr: int) -> None:
    os.dup2(stderr, 2)
    os.close(stderr)
    os.environ.clear()
    os.environ.update(environment)
    os.umask(umask)
    sys.argv[1:] = ["run", "--config", config]
    runpy.run_module("numaplace", run_name="__main__")
    sys.exit()


if __name__ == "__main__":
    _serve()
