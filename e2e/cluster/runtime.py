"""containerd with runc in the namespaces of a node, and a bridge for its pods."""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster.nodes import Space
from harness.image import one_program_image
from harness.process import Process
from harness.waiters import until

_STATE = Path("/run/containerd")
SANDBOX_IMAGE = "localhost/pause:e2e"
RUNC = Path("/usr/sbin/runc")

_CONFIGURATION = """
version = 4
root = "{folder}/root"
state = "{state}"

[timeouts]
  # On a busy machine, a shim can need more than the default of two seconds. ctr would then fail.
  'io.containerd.timeout.task.state' = "30s"

[plugins.'io.containerd.cri.v1.images']
  snapshotter = "{snapshotter}"
  [plugins.'io.containerd.cri.v1.images'.pinned_images]
    sandbox = "{sandbox}"

[plugins.'io.containerd.cri.v1.runtime']
  # Only a process with CAP_SYS_RESOURCE may lower its OOM score.
  restrict_oom_score_adj = true
  [plugins.'io.containerd.cri.v1.runtime'.cni]
    bin_dirs = ["/usr/lib/cni"]
    conf_dir = "{folder}/net"
  [plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    runtime_path = "{shim}"
    [plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc.options]
      BinaryName = "{oci_runtime}"
      SystemdCgroup = false
"""

DEBIANS_VERSION = os.environ.get("NUMAPLACE_E2E_CONTAINERD", "")
"""The older containerd that replaces the built one (debian_containerd.sh), or an empty string."""

_OLDER_CONFIGURATION = """
version = 2
root = "{folder}/root"
state = "{state}"

[timeouts]
  'io.containerd.timeout.task.state' = "30s"

[plugins.'io.containerd.nri.v1.nri']
  disable = false

[plugins.'io.containerd.grpc.v1.cri']
  sandbox_image = "{sandbox}"
  restrict_oom_score_adj = true
  enable_cdi = true
  [plugins.'io.containerd.grpc.v1.cri'.cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "{folder}/net"
  [plugins.'io.containerd.grpc.v1.cri'.containerd]
    snapshotter = "{snapshotter}"
  [plugins.'io.containerd.grpc.v1.cri'.containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    runtime_path = "{shim}"
    [plugins.'io.containerd.grpc.v1.cri'.containerd.runtimes.runc.options]
      BinaryName = "{oci_runtime}"
      SystemdCgroup = false
"""


def pod_network(subnet: str) -> dict[str, object]:
    """Return the CNI configuration of a node's bridge."""
    address = {"type": "host-local", "ranges": [[{"subnet": subnet}]], "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "ipam": address}
    return {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}


class Containerd:
    """A running containerd; ``socket`` is its address inside the node."""

    socket = _STATE / "containerd.sock"

    def __init__(self, binaries: Path, space: Space) -> None:
        self._binaries = binaries
        self._space = space
        self._process: Process | None = None

    def start(self) -> None:
        """Start containerd, or restart it after ``end``. Containers keep running in between."""
        folder = self._space.folder / "containerd"
        command = [str(self._binaries / "containerd"), "--config", str(folder / "config.toml")]
        self._process = Process(self._space.command(*command), folder / "containerd.log")
        until(self.answers, "containerd to answer", limit_seconds=60)

    @property
    def process(self) -> Process:
        assert self._process is not None
        return self._process

    def end(self) -> None:
        """Kill the process."""
        if self._process is not None:
            self._process.kill()

    def answers(self) -> bool:
        return self._ctr("version").returncode == 0

    def import_image(self, archive: Path) -> None:
        done = self._ctr("images", "import", str(archive))
        assert done.returncode == 0, f"{archive}: {done.stdout}{done.stderr}"

    def tag_image(self, image: str, name: str) -> None:
        done = self._ctr("images", "tag", "--force", image, name)
        assert done.returncode == 0, f"{image}: {done.stdout}{done.stderr}"

    def kill(self, container: str, number: signal.Signals = signal.SIGKILL) -> None:
        """Signal the process of a container or sandbox."""
        done = self._ctr("tasks", "kill", "--signal", number.name, container)
        assert done.returncode == 0, f"{container}: {done.stdout}{done.stderr}"

    def validate_required_plugins(self) -> None:
        """Restart it with NRI's default validator."""
        with (self._space.folder / "containerd/config.toml").open("a") as configuration:
            configuration.write("[plugins.'io.containerd.nri.v1.nri'.default_validator]\n  enable = true\n")
        self.end()
        self.start()

    def _ctr(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        ctr = str(self._binaries / "ctr")
        command = self._space.command(ctr, f"--address={self.socket}", "--namespace=k8s.io", *arguments)
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


@contextlib.contextmanager
def containerd(
    binaries: Path, space: Space, *, images: Sequence[Path], oci_runtime: Path = RUNC
) -> Iterator[Containerd]:
    """Run a node's containerd until the block ends, with these images in it."""
    folder = space.folder / "containerd"
    (folder / "net").mkdir(parents=True)
    (folder / "net/10-pods.conflist").write_text(json.dumps(pod_network(space.spec.pod_subnet)))
    (folder / "config.toml").write_text(
        (_OLDER_CONFIGURATION if DEBIANS_VERSION else _CONFIGURATION).format(
            folder=folder,
            state=_STATE,
            snapshotter=os.environ.get("NUMAPLACE_CLUSTER_SNAPSHOTTER", "overlayfs"),
            sandbox=SANDBOX_IMAGE,
            shim=binaries / "containerd-shim-runc-v2",
            oci_runtime=oci_runtime,
        )
    )
    runtime = Containerd(binaries, space)
    try:
        runtime.start()
        for archive in images:
            runtime.import_image(archive)
        yield runtime
    finally:
        runtime.end()


def write_sandbox_image(archive: Path, program: Path) -> None:
    """Write the image of a pod's sandbox, which contains one static program."""
    archive.write_bytes(one_program_image(SANDBOX_IMAGE, program, entrypoint=("/pause",)))
