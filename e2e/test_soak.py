"""Pods come and go for as long as ``NUMAPLACE_E2E_SOAK`` says, in seconds: the daemon stays as it is.

Its memory, descriptors and threads, and how long decisions take, are reported twelve times: there it is seen
what grows slowly. The first sixth does not count: caches fill then.
"""

import json
import os
import statistics
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.daemon import Daemon
from harness.equipped import EquippedNode, equipped_node
from harness.flows import wait_settled
from harness.hardware import NVIDIA, VF
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.report import Report

SECONDS = int(os.environ.get("NUMAPLACE_E2E_SOAK", "0"))
PERIODS = 12
PODS_PER_SECOND = 5
MOST_GROWTH_MIB = 5.0
MOST_SLOWDOWN = 1.5

pytestmark = pytest.mark.skipif(not SECONDS, reason="NUMAPLACE_E2E_SOAK is not set")


@pytest.fixture
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    with equipped_node(tools, scratch, numa_nodes=4, options=KubeletOptions(), logs=logs) as site:
        yield site


@dataclass(frozen=True)
class Period:
    """The daemon's process during a part of the time: medians and largest values."""

    seconds: float
    memory_mib: float
    descriptors: int
    threads: int
    durations_ms: list[float]

    def percentile_ms(self, percent: int) -> float:
        return statistics.quantiles(self.durations_ms, n=100)[percent - 1]

    def __str__(self) -> str:
        # Two decisions for each pod.
        return (
            f"{len(self.durations_ms) / 2 / self.seconds:.1f} pods/s, {self.memory_mib:.1f} MiB, "
            f"{self.descriptors} descriptors, {self.threads} threads, "
            f"decisions p50 {self.percentile_ms(50):.1f} ms, p99 {self.percentile_ms(99):.1f} ms, "
            f"load {os.getloadavg()[1]:.1f}"
        )


class Log:
    """The decisions in the daemon's log, each read once."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._read = 0

    def durations_ms(self) -> list[float]:
        with self._path.open("rb") as file:
            file.seek(self._read)
            new = file.read()
        whole = new[: new.rfind(b"\n") + 1]
        self._read += len(whole)
        lines = (json.loads(line) for line in whole.splitlines() if line.startswith(b"{"))
        return [line["duration_ms"] for line in lines if line["event"] == "decision"]


def process_of(pid: int) -> tuple[float, int, int]:
    """Return a process's own memory in MiB, and its numbers of descriptors and threads.

    Pages of files do not count: the kernel may take them back, which would hide growth.
    """
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return (
        int(status["RssAnon"].split()[0]) / 1024,
        len(os.listdir(f"/proc/{pid}/fd")),
        int(status["Threads"]),
    )


def run_for(site: EquippedNode, daemon: Daemon, log: Log, alive: deque[list[Pod]], seconds: int) -> Period:
    """Each second new pods come, and those before go; after a slow second the next ones come at once."""
    started = time.monotonic()
    samples = []
    for second in range(1, seconds + 1):
        pods = [Pod.of(unique("soak"), {VF: 1, NVIDIA: 1}) for _ in range(PODS_PER_SECOND)]
        for pod in pods:
            site.node.create(pod)
        assert wait_settled(site.node, pods) == ()
        alive.append(pods)
        if len(alive) > 1:
            for pod in alive.popleft():
                site.node.delete(pod.name)
        samples.append(process_of(daemon.pid))
        time.sleep(max(0.0, started + second - time.monotonic()))
    memory, descriptors, threads = zip(*samples, strict=True)
    return Period(
        time.monotonic() - started,
        statistics.median(memory),
        max(descriptors),
        max(threads),
        log.durations_ms(),
    )


@pytest.mark.timeout(2 * SECONDS + 300)
def test_the_daemon_does_not_grow(site: EquippedNode, report: Report) -> None:
    report.lines.append(f"soak of {SECONDS} s:")
    periods: list[Period] = []
    with site.daemon("least-allocated") as daemon:
        log, alive = Log(daemon.log), deque[list[Pod]]()
        for _ in range(PERIODS):
            periods.append(run_for(site, daemon, log, alive, SECONDS // PERIODS))
            report.lines.append(f"    {periods[-1]}")
            print(periods[-1], flush=True)
    steady = periods[PERIODS // 6 :]
    third = len(steady) // 3
    first, last = steady[:third], steady[-third:]
    growth = statistics.median(one.memory_mib for one in last) - statistics.median(
        one.memory_mib for one in first
    )
    assert growth < MOST_GROWTH_MIB
    assert max(one.descriptors for one in last) <= max(one.descriptors for one in first) + 2
    assert max(one.threads for one in last) <= max(one.threads for one in first) + 1
    before, after = (statistics.median(one.percentile_ms(99) for one in part) for part in (first, last))
    assert after <= MOST_SLOWDOWN * before
