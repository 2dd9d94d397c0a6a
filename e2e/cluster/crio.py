"""CRI-O with runc in the namespaces of a node. Its pods run on the host's network."""

import contextlib
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster.nodes import Space
from cluster.runtime import RUNC, SANDBOX_IMAGE
from harness.process import Process
from harness.waiters import until

_STORAGE = Path("/var/lib/containers/storage")
_STATE = Path("/run/containers/storage")
_DRIVERS = {"overlayfs": "overlay", "native": "vfs"}
"""CRI-O's storage driver for each of containerd's snapshotters."""

_CONFIGURATION = """
[crio]
root = "{storage}"
runroot = "{state}"
storage_driver = "{driver}"
log_dir = "/var/log/crio/pods"
version_file = "/run/crio/version"
clean_shutdown_file = ""

[crio.api]
listen = "{socket}"
stream_port = "0"

[crio.runtime]
default_runtime = "runc"
cgroup_manager = "cgroupfs"
conmon_cgroup = "pod"
pinns_path = "{pinns}"
apparmor_profile = "unconfined"
hooks_dir = []

[crio.runtime.runtimes.runc]
runtime_path = "{oci_runtime}"
runtime_type = "oci"
runtime_root = "/run/runc"
monitor_path = "/usr/bin/conmon"
monitor_cgroup = "pod"

[crio.image]
pause_image = "{sandbox}"
pause_command = "/pause"
signature_policy = "{folder}/policy.json"

[crio.network]
network_dir = "{folder}/net"
plugin_dirs = ["/usr/lib/cni"]

[crio.nri]
enable_nri = true
"""


class Crio:
    """A running CRI-O; ``socket`` is its address inside the node."""

    socket = Path("/run/crio/crio.sock")

    def __init__(self, program: Path, space: Space) -> None:
        self._program = program
        self._space = space
        self._process: Process | None = None

    def start(self) -> None:
        """Start CRI-O, or restart it after ``end``. Containers keep running in between."""
        folder = self._space.folder / "crio"
        socket = self._space.socket(self.socket)
        socket.unlink(missing_ok=True)
        command = [str(self._program), "--config", str(folder / "crio.conf"), "--config-dir", ""]
        process = self._process = Process(self._space.command(*command), folder / "crio.log")

        def listens() -> bool:
            assert process.exit_code is None, f"CRI-O ended: {process.log.read_text()[-3000:]}"
            return socket.exists()

        until(listens, "CRI-O to listen", limit_seconds=60)

    @property
    def process(self) -> Process:
        assert self._process is not None
        return self._process

    def end(self) -> None:
        """Kill the process."""
        if self._process is not None:
            self._process.kill()


def _import(space: Space, archive: Path, *, driver: str) -> None:
    storage = [f"--root={_STORAGE}", f"--runroot={_STATE}", f"--storage-driver={driver}"]
    command = space.command("buildah", *storage, "pull", "--quiet", f"docker-archive:{archive}")
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, f"{archive}: {done.stdout}{done.stderr}"


@contextlib.contextmanager
def crio(
    program: Path, pinns: Path, space: Space, *, images: Sequence[Path], oci_runtime: Path = RUNC
) -> Iterator[Crio]:
    """Run a node's CRI-O until the block ends, with these images in it."""
    folder = space.folder / "crio"
    (folder / "net").mkdir(parents=True)
    (folder / "policy.json").write_text('{"default": [{"type": "insecureAcceptAnything"}]}')
    driver = _DRIVERS[os.environ.get("NUMAPLACE_CLUSTER_SNAPSHOTTER", "overlayfs")]
    (folder / "crio.conf").write_text(
        _CONFIGURATION.format(
            folder=folder,
            storage=_STORAGE,
            state=_STATE,
            driver=driver,
            socket=Crio.socket,
            pinns=pinns,
            oci_runtime=oci_runtime,
            sandbox=SANDBOX_IMAGE,
        )
    )
    for archive in images:
        _import(space, archive, driver=driver)
    runtime = Crio(program, space)
    try:
        runtime.start()
        yield runtime
    finally:
        runtime.end()
