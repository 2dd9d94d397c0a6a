"""The real daemon as a child process, with its log read line by line."""

import asyncio
import contextlib
import json
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from numaplace.util.errors import PeerError

LogLine = Mapping[str, object]

STOP_SECONDS = 5.0

_MAIN = """
import os, runpy, signal, threading

def exit_with_parent():
    os.read(0, 1)
    os.kill(os.getpid(), signal.SIGKILL)

threading.Thread(target=exit_with_parent, daemon=True).start()
runpy.run_module("numaplace", run_name="__main__")
"""
"""A program that runs ``python -m numaplace``, and kills itself when its parent exits.

The program notices the exit by reading stdin, which is a pipe from the parent. The kernel closes the parent's
end of the pipe even if the parent is killed with SIGKILL.
"""


class DaemonProcess:
    """A running ``numaplace run``. ``lines`` holds its JSON log so far, and ``noise`` its other output."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self._grown = asyncio.Condition()
        self._ended = False
        self.lines: list[LogLine] = []
        self.noise: list[str] = []

    async def wait_line(
        self, wanted: Callable[[LogLine], bool], *, since: int = 0, timeout_seconds: float | None
    ) -> LogLine:
        """Return the first log line for which ``wanted`` is true. The first ``since`` lines are skipped.

        Raises ``PeerError`` if the daemon exits, or the timeout passes, before such a line is logged.
        """

        async def found() -> LogLine:
            seen = since
            async with self._grown:
                while True:
                    for line in self.lines[seen:]:
                        if wanted(line):
                            return line
                    seen = len(self.lines)
                    if self._ended:
                        raise PeerError("the daemon exited: " + "\n".join(self.noise or ["without output"]))
                    await self._grown.wait()

        try:
            return await asyncio.wait_for(found(), timeout_seconds)
        except TimeoutError:
            raise PeerError(f"the daemon did not log the expected entry within {timeout_seconds} s") from None

    async def read_log(self) -> None:
        stream = self._process.stderr
        while stream is not None and (raw := await stream.readline()):
            text = raw.decode(errors="replace").rstrip("\n")
            async with self._grown:
                with contextlib.suppress(ValueError):
                    self.lines.append(json.loads(text))
                    text = ""
                if text:
                    self.noise.append(text)
                self._grown.notify_all()
        async with self._grown:
            self._ended = True
            self._grown.notify_all()

    def send(self, number: signal.Signals) -> None:
        if self._process.returncode is None:
            self._process.send_signal(number)

    async def stop(self) -> int:
        """Send SIGTERM, and SIGKILL if that takes too long; return the exit code."""
        self.send(signal.SIGTERM)
        try:
            return await asyncio.wait_for(self._process.wait(), STOP_SECONDS)
        except TimeoutError:
            self.send(signal.SIGKILL)
            return await self._process.wait()

    async def ended(self) -> int:
        """Wait for the daemon to exit. Return its exit code, which is negative for a signal."""
        return await self._process.wait()


@asynccontextmanager
async def running_daemon(config: Path) -> AsyncIterator[DaemonProcess]:
    environment = {key: value for key, value in os.environ.items() if not key.startswith("NUMAPLACE_")}
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        _MAIN,
        "run",
        "--config",
        str(config),
        stdin=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env=environment,
    )
    daemon = DaemonProcess(process)
    reading = asyncio.create_task(daemon.read_log())
    try:
        yield daemon
    finally:
        try:
            await daemon.stop()
        finally:
            # The daemon is still running if the call of ``stop`` was cancelled.
            daemon.send(signal.SIGKILL)
            await daemon.ended()
            await reading
