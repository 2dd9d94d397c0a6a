"""A CPU limit for a running process of the cluster, like a container's ``limits.cpu``."""

import contextlib
from collections.abc import Iterator

from cluster.builds import built

_PERIOD_MICROSECONDS = 100_000
"""The default of the kernel and of the kubelet."""


@contextlib.contextmanager
def cpu_limit(pid: int, millicores: int) -> Iterator[None]:
    """Keep the process in a cgroup of its own during the block. machine.sh has mounted the hierarchies."""
    mounts = built("scratch") / "cgroup"
    if (mounts / "cgroup.controllers").exists():
        root, home, quota = mounts, mounts / "own", "cpu.max"
    else:
        quota = "cpu.cfs_quota_us"
        root = home = next(mounts.glob(f"*/{quota}")).parent
    group = root / f"limited-{pid}"
    group.mkdir()
    (group / quota).write_text(str(_PERIOD_MICROSECONDS * millicores // 1000))
    (group / "cgroup.procs").write_text(str(pid))
    try:
        yield
    finally:
        (home / "cgroup.procs").write_text(str(pid))
        group.rmdir()
