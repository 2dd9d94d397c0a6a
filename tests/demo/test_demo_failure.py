"""The demo when its daemon fails, its reader exits, or it is killed."""

import asyncio
import os
import signal
import subprocess
import sys
from pathlib import Path

from in_memory import PLACE
from numaplace.adapters.kubelet.sockets import trusted_listener
from numaplace.demo.run import MAX_TMPDIR_BYTES
from waiting import has_exited, until

ENV = {**os.environ, "TMPDIR": PLACE}

# More settings than run at a time: those that wait for their turn start just when the first one has failed.
FAILING = """
import asyncio
from numaplace.util.errors import PeerError
from numaplace.demo.run import RUNS_AT_A_TIME, run_demo
from numaplace.demo.story import DemoSetting

async def main():
    async for run in run_demo([DemoSetting("bogus")] * (RUNS_AT_A_TIME + 1)):
        print(run)

try:
    asyncio.run(main())
except PeerError as error:
    print(error)
"""


def test_nothing_but_the_message() -> None:
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", FAILING],
        capture_output=True,
        text=True,
        check=True,
        env=ENV,
    )
    assert done.stdout.startswith("the daemon exited: ")
    assert 'strategy: invalid value "bogus"' in done.stdout
    assert done.stderr == ""


def test_a_reader_that_goes_away_ends_it_quietly() -> None:
    with subprocess.Popen(
        [sys.executable, "-W", "error", "-m", "numaplace", "demo"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=ENV,
    ) as demo:
        assert demo.stdout is not None
        demo.stdout.readline()
        demo.stdout.close()
        assert demo.stderr is not None
        assert demo.stderr.read() == ""


# Stops where the first pod would be admitted, and prints the directory of the daemon's sockets.
STUCK = """
import asyncio
from numaplace.demo.emulator import KubeletEmulator
from numaplace.demo.run import SETTINGS, run_demo

async def admit(kubelet, *_, **__):
    print(kubelet.device_plugins_dir, flush=True)
    await asyncio.Event().wait()

async def main():
    await anext(run_demo(SETTINGS[:1]))

KubeletEmulator.admit = admit
asyncio.run(main())
"""


def test_the_daemon_of_a_killed_demo_exits(root: Path) -> None:
    """Its TMPDIR is the longest that the demo uses."""
    tmpdir = f"{root}/".ljust(MAX_TMPDIR_BYTES, "x")
    os.mkdir(tmpdir)
    env = {**os.environ, "TMPDIR": tmpdir}
    with subprocess.Popen([sys.executable, "-c", STUCK], stdout=subprocess.PIPE, text=True, env=env) as demo:
        try:
            sockets = Path(demo.stdout.readline().strip())
            daemon = trusted_listener(next(sockets.glob("numaplace-*.sock")))
        finally:
            demo.kill()
    try:
        asyncio.run(until(lambda: has_exited(daemon), "the daemon's exit"))
    except AssertionError:
        os.kill(daemon, signal.SIGKILL)
        raise
    assert sockets.is_relative_to(tmpdir)
