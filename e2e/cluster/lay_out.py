"""Writes a simulated node's sysfs, procfs and /dev. node.sh then mounts them over the machine's own.

The arguments are a directory, the number of NUMA nodes, and the number of CPUs of each. The directory's
``dev`` must be a file system that allows device nodes.
"""

import os
import stat
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))
sys.path.insert(0, str(Path(__file__).parents[2] / "tests"))

from cluster.trees import device_nodes, simulate

_NULL = os.makedev(1, 3)
# Every machine has these. The numbers are the kernel's (Documentation/admin-guide/devices.txt).
_OWN_DEVICES = {
    "null": (1, 3),
    "zero": (1, 5),
    "full": (1, 7),
    "random": (1, 8),
    "urandom": (1, 9),
    "tty": (5, 0),
    "kmsg": (1, 11),
}


def _make_device(path: Path, device: int) -> None:
    os.mknod(path, 0o666 | stat.S_IFCHR, device)
    path.chmod(0o666)


def main(root: Path, numa_nodes: int, cpus_each: int) -> None:
    simulate(root, numa_nodes, cpus_each=cpus_each)
    # A container gets a device node only if the node has it. So each of the cards' becomes a null device.
    for name in device_nodes(root):
        path = root / name.removeprefix("/")
        path.unlink()
        _make_device(path, _NULL)
    for name, (major, minor) in _OWN_DEVICES.items():
        _make_device(root / "dev" / name, os.makedev(major, minor))
    # Directories that the kubelet's machine information looks for, or that serve as mount points.
    for name in ("sys/fs/cgroup", "sys/block", "sys/class/net", "dev/pts", "dev/shm", "proc/driver"):
        (root / name).mkdir(parents=True, exist_ok=True)


main(Path(sys.argv[1]), *map(int, sys.argv[2:]))
