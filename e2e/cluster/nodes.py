"""Simulated nodes, each in namespaces of its own (node.sh), with its container runtime and kubelet."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.process import Process
from harness.waiters import until

# Joins the node's cgroups, which entering its namespaces does not do, and then executes the command.
_JOIN = 'while read -r file; do echo 0 >"$file"; done </run/groups; exec "$@"'


@dataclass(frozen=True, slots=True)
class NodeSpec:
    """The description of a node. ``number`` is unique, starts at 1, and is part of the node's addresses.

    ``cpus_each`` is the number of CPUs that each NUMA node appears to have. The kernel rejects a container's
    cpuset if the machine lacks those CPUs.
    """

    name: str
    number: int
    numa_nodes: int
    cpus_each: int = 1
    kubelet: Path = Path()

    @property
    def address(self) -> str:
        return f"10.88.0.1{self.number}"

    @property
    def pod_subnet(self) -> str:
        return f"10.88.{self.number}.0/24"


@dataclass(frozen=True, slots=True)
class Space:
    """A node's namespaces, held by the process ``pid``. ``folder`` has its files, as seen from outside."""

    spec: NodeSpec
    folder: Path
    pid: int

    def command(self, *arguments: str) -> list[str]:
        """Return a command line that runs ``arguments`` inside the node.

        The cgroup namespace comes last. systemd mounts cgroup v2 with ``nsdelegate``, under which a process
        cannot leave a cgroup that is outside its namespace.
        """
        enter = ("nsenter", f"--target={self.pid}")
        join = (*enter, "--mount", "--net", "--ipc", "--uts", "--", "sh", "-ec", _JOIN, "join")
        return [*join, *enter, "--cgroup", "--", *arguments]

    def socket(self, path: Path) -> Path:
        """Return the path from outside of a socket in the node's ``/run``."""
        return Path(f"/proc/{self.pid}/root") / path.relative_to("/")

    def outside(self, path: Path) -> Path:
        """Return the path from outside of a file in the node's ``/var/lib`` or ``/var/log``."""
        return self.folder / path.relative_to("/var")


@contextlib.contextmanager
def space(spec: NodeSpec, scratch: Path) -> Iterator[Space]:
    """Create a node's namespaces and simulated host files. Nothing runs in them yet."""
    folder = scratch / spec.name
    folder.mkdir()
    script = Path(__file__).with_name("node.sh")
    shape = (spec.number, spec.numa_nodes, spec.cpus_each)
    command = [str(script), str(scratch), spec.name, *map(str, shape)]
    log = folder / "node.log"
    process = Process(command, log)
    try:

        def ready() -> bool:
            assert process.exit_code is None, f"node {spec.name}: {log.read_text()}"
            return (folder / "ready").exists()

        until(ready, f"the namespaces of {spec.name}", limit_seconds=30)
        yield Space(spec, folder, process.pid)
    finally:
        process.kill()
