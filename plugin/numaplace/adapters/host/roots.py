"""Where the host's file systems are mounted, as seen by this process."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class HostRoots:
    """The directories through which the host is read.

    These paths are never passed to containers. The device nodes and mounts of a container always use the
    paths that are valid on the host, such as ``/dev/...``.

    ``cdi`` are the directories of CDI specifications, by default those that the runtimes use.
    ``topology_file`` is an NCCL topology file, which overrides the PCI tree in ``sysfs``
    (``adapters.host.topology_file``).
    """

    sysfs: Path = Path("/sys")
    devfs: Path = Path("/dev")
    procfs: Path = Path("/proc")
    cdi: tuple[Path, ...] = (Path("/etc/cdi"), Path("/var/run/cdi"))
    topology_file: Path | None = None
