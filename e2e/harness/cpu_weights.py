"""The CPU cgroups of a Kubernetes node, with jobs that use all their cores.

    the node
    ├── system        the kubelet; the default weight, as system.slice has
    └── kubepods      1024 shares for each core
        ├── besteffort     2 shares; NVIDIA's plugin, if that is not in system
        └── burstable      the sum of its pods' requests
            ├── job-N      a pod for each core: 1024 shares, and a busy loop
            ├── plugin     the SR-IOV plugin, if that is not in system
            └── podUID     the daemon's pod
                └── numaplace

Other programs on the machine compete with the whole node, so they do not change the proportions within it.
"""

import contextlib
import os
from collections.abc import Collection, Iterator
from pathlib import Path

from harness.pods import unique
from harness.process import Process, cpu_seconds_of
from harness.waiters import until

_MOUNT = Path("/sys/fs/cgroup")
IS_V2 = (_MOUNT / "cgroup.controllers").exists()
_ROOT = _MOUNT if IS_V2 else _MOUNT / "cpu"
_NODE_WEIGHT = 8
"""The node's weight on each of its cores, in ordinary processes. This pushes other tests to other cores."""

SYSTEM, _BURSTABLE = "system", "kubepods/burstable"
DAEMON_POD = f"{_BURSTABLE}/pod00000000-0000-4000-8000-000000000000"
DAEMON = f"{DAEMON_POD}/numaplace"
PLUGINS = ("kubepods/besteffort", f"{_BURSTABLE}/plugin")


def millicores(quantity: object) -> int:
    text = str(quantity)
    return int(text.removesuffix("m")) if text.endswith("m") else round(float(text) * 1000)


def shares(request_millicores: int) -> int:
    """Convert a request as the kubelet's ``MilliCPUToShares`` does."""
    return max(2, request_millicores * 1024 // 1000)


def weight(request_millicores: int) -> int:
    """Convert it for cgroup v2 as the kubelet's ``getCPUWeight`` does: 20m is 1, and a core is 39.

    Newer runtimes use another formula, but only for containers, which compete within their pod.
    """
    return 1 + (shares(request_millicores) - 2) * 9999 // 262142


class WeightedNode:
    """The cgroups. The node's processes run on ``cores`` only."""

    def __init__(self, directory: Path, cores: Collection[int]) -> None:
        self._directory = directory
        self._cores = cores

    def move(self, pid: int, group: str) -> None:
        """Move a running process and its children into a group."""
        (self._directory / group / "cgroup.procs").write_text(str(pid))
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(ProcessLookupError, FileNotFoundError):  # The thread has exited.
                os.sched_setaffinity(int(thread.name), self._cores)
                for child in (thread / "children").read_text().split():
                    self.move(int(child), group)

    def entering(self, group: str) -> list[str]:
        """Return the prefix of a command that is in a group from its start."""
        script, procs = 'echo $$ >"$0" && exec "$@"', self._directory / group / "cgroup.procs"
        return ["taskset", "--cpu-list", ",".join(map(str, self._cores)), "sh", "-c", script, str(procs)]

    def request(self, group: str, request_millicores: int) -> None:
        name, convert = ("cpu.weight", weight) if IS_V2 else ("cpu.shares", shares)
        (self._directory / group / name).write_text(str(convert(request_millicores)))

    def request_as_with_v2(self, group: str, request_millicores: int) -> None:
        """Set a request with cgroup v2's ratio to a job's weight, which favours small requests over v1."""
        self.request(
            group, request_millicores if IS_V2 else 1000 * weight(request_millicores) // weight(1000)
        )

    def cpu_seconds(self, group: str) -> float:
        """Return the CPU time that the group's present processes have used."""
        pids = map(int, (self._directory / group / "cgroup.procs").read_text().split())
        return sum(map(cpu_seconds_of, pids))

    @contextlib.contextmanager
    def saturated(self) -> Iterator[None]:
        """Run the jobs until the block ends, or this process dies."""
        with contextlib.ExitStack() as stack:
            for core in self._cores:
                job = Process(["sh", "-c", "while :; do :; done"], Path(os.devnull))
                stack.callback(job.kill)
                self.move(job.pid, _job(core))
                # Otherwise two jobs may share a core for a while, and leave the other one to the daemon.
                os.sched_setaffinity(job.pid, {core})
            yield


def _job(core: int) -> str:
    return f"{_BURSTABLE}/job-{core}"


@contextlib.contextmanager
def weighted_node(cores: Collection[int]) -> Iterator[WeightedNode]:
    """Create the cgroups, and remove them after the block. Their processes must have been killed by then."""
    directory = _ROOT / unique(f"numaplace-e2e-{os.getpid()}")
    with contextlib.ExitStack() as stack:
        for group in ("", SYSTEM, "kubepods", _BURSTABLE, DAEMON_POD, DAEMON, *PLUGINS, *map(_job, cores)):
            path = directory / group
            if IS_V2:
                (path.parent / "cgroup.subtree_control").write_text("+cpu")
            path.mkdir()
            stack.callback(until, lambda path=path: _removed(path), f"{path} to be empty")
        own = directory / ("cpu.weight" if IS_V2 else "cpu.shares")
        own.write_text(str(int(own.read_text()) * _NODE_WEIGHT * len(cores)))
        node = WeightedNode(directory, cores)
        for group in ("kubepods", _BURSTABLE):
            node.request(group, 1000 * len(cores))
        for core in cores:
            node.request(_job(core), 1000)
        yield node


def _removed(group: Path) -> bool:
    with contextlib.suppress(OSError):
        group.rmdir()
    return not group.exists()


@contextlib.contextmanager
def throttled(pid: int, limit_millicores: int) -> Iterator[None]:
    """Starve one process during the block, with a CPU limit instead of busy jobs."""
    group = _ROOT / unique(f"numaplace-throttled-{pid}")
    group.mkdir()
    try:
        # The default period is 100,000 microseconds.
        (group / ("cpu.max" if IS_V2 else "cpu.cfs_quota_us")).write_text(str(100 * limit_millicores))
        (group / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        for member in (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (_ROOT / "cgroup.procs").write_text(member)
        group.rmdir()
