"""The real daemon and its watchdog: as a plain process, and as PID 1 of a PID namespace (a container)."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import freezing
import pytest
from daemon_site import VF, Site, fetch, free_port, samples, total, until
from numaplace.daemon.watchdog.program import KILLED, Activity, stalled_seconds
from waiting import has_exited

LIMIT_SECONDS = 1.5
UNSHARE = ("unshare", "--map-root-user", "--pid", "--mount-proc", "--kill-child")


@pytest.fixture(params=[(), UNSHARE], ids=["process", "container"])
def launcher(request: pytest.FixtureRequest) -> Sequence[str]:
    if request.param and subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("this user cannot create a PID namespace")
    return request.param


def child_of(pid: int) -> int:
    [child] = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return int(child)


@dataclass
class Watched:
    """``main`` is the process that a runtime or systemd would signal; ``killed`` its code after SIGKILL."""

    process: subprocess.Popen
    log: Path
    port: int
    main: int
    daemon: int
    watchdog: int
    killed: int

    async def exit_code(self) -> int:
        await until(lambda: self.process.poll() is not None, "the daemon to exit")
        await until(lambda: has_exited(self.watchdog), "the watchdog to exit")
        return self.process.returncode

    async def logs(self, text: str) -> None:
        await until(lambda: text in self.log.read_text() or self.process.poll() is not None, text)
        assert text in self.log.read_text()

    async def last_kill(self) -> float:
        _, text = await fetch(self.port, "/metrics")
        return total(samples(text), "numaplace_watchdog_last_kill_timestamp_seconds")

    @property
    def kills(self) -> list[dict]:
        return [json.loads(line) for line in self.log.read_text().splitlines() if KILLED in line]


@asynccontextmanager
async def watched(
    site: Site, launcher: Sequence[str] = (), *, fault: str = "blocked_loop", stderr: int | None = None
) -> AsyncIterator[Watched]:
    site.resources, port, log = (VF,), free_port(), site.root / "daemon.log"
    config = site.write(site.document(http={"address": f"127.0.0.1:{port}"}))
    command = [
        *launcher,
        sys.executable,
        freezing.__file__,
        fault,
        str(LIMIT_SECONDS),
        "run",
        "--config",
        config,
    ]

    async def is_ready() -> bool:
        assert process.poll() is None, log.read_text()
        with suppress(OSError):
            return (await fetch(port, "/readyz"))[0] == 200
        return False

    with log.open("w") as out:
        process = subprocess.Popen(command, stdout=out, stderr=stderr or out, process_group=0)  # noqa: ASYNC220
    try:
        await until(is_ready, "the daemon to be ready")
        child = child_of(process.pid)
        if launcher:
            yield Watched(process, log, port, main=child, daemon=child_of(child), watchdog=child, killed=137)
        else:
            yield Watched(process, log, port, main=process.pid, daemon=process.pid, watchdog=child, killed=-9)
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.parametrize("fault", ["blocked_loop", "endless_loop", "held_gil"])
async def test_a_frozen_daemon_is_killed_and_its_stacks_are_logged(site, launcher, fault):
    async with watched(site, launcher, fault=fault) as run:
        os.kill(run.daemon, signal.SIGUSR1)
        assert await run.exit_code() == run.killed
    [line] = run.kills
    assert (line["level"], line["stopped"]) == ("error", False)
    assert f" in {fault}" in line["stacks"]


async def test_a_stopped_daemon_is_killed_and_the_next_one_reports_it(site, launcher):
    async with watched(site, launcher) as run:
        assert await run.last_kill() == 0
        before = run.log.stat().st_mtime
        os.kill(run.daemon, signal.SIGSTOP)
        assert await run.exit_code() == run.killed
    assert [(line["stopped"], line["stacks"]) for line in run.kills] == [(True, "")]
    async with watched(site, launcher) as run:
        assert before < await run.last_kill() < run.log.stat().st_mtime


async def test_a_watchdog_that_is_stopped_with_its_daemon_still_kills_it(site, launcher):
    record = site.kubelet.device_plugins_dir / "numaplace/watchdog-kill"
    async with watched(site, launcher) as run:
        record.touch()
        os.utime(record, (1, 1))
        os.kill(run.watchdog, signal.SIGSTOP)
        os.kill(run.daemon, signal.SIGSTOP)
        assert await run.exit_code() == run.killed
    assert record.stat().st_mtime > 1


async def test_a_full_log_does_not_prevent_the_kill(site):
    reading, writing = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(reading), os.fdopen(writing, "w"):
        with suppress(BlockingIOError):
            while True:
                os.write(writing, bytes(4096))
        os.set_blocking(writing, True)
        async with watched(site, stderr=writing) as run:
            os.kill(run.daemon, signal.SIGSTOP)
            assert await run.exit_code() == run.killed


async def test_a_daemon_that_waits_is_not_killed_and_signals_reach_it(site, launcher):
    async with watched(site, launcher, fault="waiting") as run:
        os.kill(run.daemon, signal.SIGUSR1)
        await run.logs("survived")
        os.kill(run.main, signal.SIGHUP)
        await run.logs('"reloaded"')
        os.kill(run.main, signal.SIGTERM)
        assert await run.exit_code() == 0
    assert not run.kills


async def test_a_starved_daemon_is_not_killed(site):
    async with watched(site, fault="starved") as run:
        with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as busy:  # noqa: ASYNC220
            try:
                os.sched_setaffinity(busy.pid, {min(os.sched_getaffinity(0))})
                os.kill(run.daemon, signal.SIGUSR1)
                await run.logs("survived")
            finally:
                busy.kill()
    assert not run.kills


async def test_the_watchdog_exits_with_a_daemon_that_something_else_kills(site, launcher):
    async with watched(site, launcher) as run:
        os.kill(run.daemon, signal.SIGKILL)
        assert await run.exit_code() == run.killed
    assert not run.kills


async def test_a_daemon_that_freezes_while_its_unit_is_stopped_is_killed(site):
    """systemd sends SIGTERM to all processes of a unit."""
    async with watched(site) as run:
        os.kill(run.watchdog, signal.SIGTERM)
        os.kill(run.daemon, signal.SIGSTOP)
        assert await run.exit_code() == run.killed


async def test_the_daemon_serves_on_without_its_watchdog(site):
    async with watched(site) as run:
        os.kill(run.watchdog, signal.SIGKILL)
        await run.logs("the watchdog has exited")
        await site.registered()
        await site.admit("later", {VF: 1})
        os.kill(run.main, signal.SIGINT)
        assert await run.exit_code() == 0


def test_an_invalid_configuration_keeps_its_exit_code(launcher, tmp_path):
    command = [*launcher, sys.executable, "-m", "numaplace", "run", "--config", tmp_path / "missing"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert "the configuration is invalid" in done.stderr


@pytest.mark.parametrize(
    ("states", "cpu_seconds", "faults", "counted"),
    [
        pytest.param("SS", 0, 0, 1, id="blocked"),
        pytest.param("DS", 0, 0, 1, id="blocked in the kernel"),
        pytest.param("tR", 0, 0, 1, id="stopped by a debugger"),
        pytest.param("RR", 2, 0, 1, id="computing on two CPUs"),
        pytest.param("RS", 0.02, 0, 0.02, id="starved"),
        pytest.param("SR", 0.02, 0, 0.02, id="a starved thread has the GIL"),
        pytest.param("DS", 0.02, 5, 0.02, id="reading evicted pages"),
    ],
)
def test_what_counts_of_a_silent_second(tmp_path, states, cpu_seconds, faults, counted):
    before, ticks = Activity(str(tmp_path)), round(cpu_seconds * os.sysconf("SC_CLK_TCK") / 2)
    for directory, state in zip((".", "task/7", "task/8"), states[0] + states, strict=True):
        (tmp_path / directory).mkdir(parents=True, exist_ok=True)
        (tmp_path / directory / "stat").write_text(
            f"7 (a) b) {state} 1 7 7 0 -1 0 9 9 {faults} 9 {ticks} {ticks} 9"
        )
    assert stalled_seconds(before, Activity(str(tmp_path)), interval_seconds=1) == counted


def test_a_sigterm_before_the_watchdog_runs_is_not_lost(launcher: Sequence[str]) -> None:
    script = """
import signal, sys
from numaplace.cli import main
from numaplace.cli.servers import run

def during_the_start():
    signal.raise_signal(signal.SIGTERM)
    sys.exit(0)

run.parser = during_the_start
main.main(["run"])
"""
    done = subprocess.run([*launcher, sys.executable, "-c", script], check=False)
    assert done.returncode == (128 + signal.SIGTERM if launcher else -signal.SIGTERM)
