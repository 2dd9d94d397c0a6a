"""Reads the cpuset of the parent cgroup of all pods.

On cgroup v1, a container does not start if its cpuset has a CPU or a NUMA node that the parent's cpuset
lacks.
"""

from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.host.files import names_in, read_text
from numaplace.adapters.host.host import parse_cpulist

_DEPTH = 3
"""The kubelet's ``cgroupRoot`` may put the pods' cgroup this many levels below the root."""


@dataclass(frozen=True, slots=True)
class Cpuset:
    """A set of CPUs, and a set of NUMA nodes for memory. An empty set means that it is unknown."""

    cpus: frozenset[int] = frozenset()
    mems: frozenset[int] = frozenset()


def read_pods_cpuset(sysfs: Path) -> Cpuset:
    """Return the cpuset of the pods' cgroup, or of its nearest parent that has one. Never raises."""
    root, suffix = sysfs / "fs/cgroup", ".effective"
    if names_in(root / "cpuset"):
        root, suffix = root / "cpuset", ""
    group = _pods_group(root).relative_to(root)
    upwards = [root / path for path in (group, *group.parents)]

    def nearest(name: str) -> frozenset[int]:
        lists = (parse_cpulist(read_text(path / f"{name}{suffix}")) for path in upwards)
        return next(filter(None, lists), frozenset())

    return Cpuset(nearest("cpuset.cpus"), nearest("cpuset.mems"))


def _pods_group(root: Path) -> Path:
    """Find ``kubepods`` (cgroupfs driver) or ``[PARENT-]kubepods.slice`` (systemd); else return the root.

    When the kubelet's cgroup driver is changed, the old cgroup stays behind. So if several cgroups match, the
    one with the most pods is chosen.
    """
    level = [root]
    for _ in range(_DEPTH):
        level = [path / name for path in level for name in names_in(path) if _is_group(name)]
        if found := [path for path in level if path.name.removesuffix(".slice").endswith("kubepods")]:
            return max(found, key=_pod_count)
    return root


def _is_group(name: str) -> bool:
    """Return whether an entry may be a parent of pods' cgroups.

    Any name with a dot, other than the dot of ``.slice``, is excluded. Such names belong to the kernel's
    control files, or to systemd's services and scopes.
    """
    return "." not in name.removesuffix(".slice")


def _pod_count(group: Path) -> int:
    parents = [group, *(group / name for name in names_in(group) if _is_group(name))]
    return sum(name.startswith("pod") or "-pod" in name for path in parents for name in names_in(path))
