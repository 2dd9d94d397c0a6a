"""The machine itself as a node: a standalone kubelet and containerd, inside the namespaces of machine.sh."""

import contextlib
import fcntl
import json
import os
import re
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cri_pb2
import yaml
from cluster.kubelet import DEVICE_PLUGINS, POD_RESOURCES, Kubelet, kubelet
from cluster.nodes import NodeSpec, Space
from cluster.runtime import Containerd, containerd, write_sandbox_image
from gpu import driver
from harness import podresources
from harness.cri_client import CriClient
from harness.daemon import Daemon
from harness.flows import run_one_by_one
from harness.image import one_program_image
from harness.pods import IMAGE, Container, Pod, StaticPodFolder, unique
from harness.process import Process
from harness.rejections import Rejected
from harness.topology import KERNEL_TUNABLES
from harness.waiters import until
from numaplace.adapters.kubelet.constants import OWN_DIRECTORY
from numaplace.daemon.features.relay.attach.crash_loop import RECORD

GPU = "nvidia.com/gpu"
KIT = Path(os.environ["NUMAPLACE_E2E_KIT"])
SCRATCH = Path(os.environ["NUMAPLACE_E2E_SCRATCH"])
CDI = Path("/run/cdi")
HERE = Path(__file__).resolve().parent
NODE = NodeSpec("n1", 1, numa_nodes=0, kubelet=KIT / "bin/kubelet")

ATTACHED = {"relay": {"attach": True}}
INJECTIONS = {
    "cdi": ["--device-list-strategy=cdi-cri"],
    "device-specs": ["--pass-device-specs"],
    "legacy-hook": ["--device-list-strategy=envvar", "--device-list-strategy=cdi-cri"],
}
"""The arguments of NVIDIA's plugin for each way in which a GPU gets into a container."""
OWN_SOURCE = {"resources": [{"name": GPU, "gpu": {"vendor": "nvidia"}}]}

_SIOCSIFFLAGS, _SIOCSIFADDR, _IFF_UP = 0x8914, 0x8916, 1
_GLIBC = ("libdl.so.2", "libm.so.6", "libpthread.so.0", "librt.so.1", "libutil.so.1")


class Here(Space):
    """The tests already run in the node's namespaces."""

    def command(self, *arguments: str) -> list[str]:
        return list(arguments)

    def outside(self, path: Path) -> Path:
        return path


@dataclass(frozen=True, slots=True)
class Workload(Pod):
    """A pod that can run workload.py. Without ``mounts_driver``, only CDI brings the driver's libraries."""

    mounts_driver: bool = False

    def manifest(self) -> dict[str, Any]:
        manifest = super().manifest()
        paths = {"python": KIT / "python", "lane": HERE}
        env = {"CUDA_DEVICE_ORDER": "PCI_BUS_ID"}
        if self.mounts_driver:
            paths["driver"], env["LD_LIBRARY_PATH"] = driver.libraries(), "/driver"
        manifest["spec"]["volumes"] = [{"name": k, "hostPath": {"path": str(v)}} for k, v in paths.items()]
        manifest["spec"]["containers"][0] |= {
            "volumeMounts": [{"name": name, "mountPath": f"/{name}", "readOnly": True} for name in paths],
            "env": [{"name": name, "value": value} for name, value in env.items()],
        }
        return manifest


class GpuNode:
    """A ``harness.backend.Backend``, without ``given``."""

    def __init__(self, running: Kubelet) -> None:
        self.kubelet = running
        self._cri = CriClient(Containerd.socket, image=IMAGE)
        self._pods = StaticPodFolder(SCRATCH / "manifests")
        self._stack = contextlib.ExitStack()
        self.folder = SCRATCH

    @contextlib.contextmanager
    def for_test(self, name: str) -> Iterator[None]:
        self.folder = SCRATCH / "tests" / re.sub(r"\W+", "_", name)
        self.folder.mkdir(parents=True)
        with self._stack:
            try:
                yield
            finally:
                self.clear()
        # After three crashes in a row, the daemon would not attach.
        (DEVICE_PLUGINS / OWN_DIRECTORY / RECORD).unlink(missing_ok=True)
        for spec in CDI.iterdir():
            spec.move(self.folder / f"{spec.name}.log")
        until(lambda: not self.allocatable(), "the kubelet to lose the GPUs")

    def plugin(self, *arguments: str, replicas: int = 1) -> Process:
        """Start NVIDIA's plugin, and wait for its devices."""
        config = self.folder / "plugin.yaml"
        sharing = {"sharing": {"timeSlicing": {"resources": [{"name": GPU, "replicas": replicas}]}}}
        config.write_text(yaml.safe_dump({"version": "v1"} | (sharing if replicas > 1 else {})))
        command = [
            "nvidia-device-plugin", f"--config-file={config}", "--device-discovery-strategy=nvml",
            f"--driver-root={driver.root()}", f"--driver-root-ctr-path={driver.root()}", "--dev-root=/",
            f"--nvidia-ctk-path={KIT}/bin/nvidia-ctk", *arguments,
        ]  # fmt: skip
        process = Process(command, self.folder / "plugin.log")
        self._stack.callback(process.stop)

        def serves() -> bool:
            assert process.exit_code is None, process.log.read_text()[-3000:]
            return len(self.allocatable()) == replicas * len(driver.gpus())

        until(serves, "the plugin's devices", detail=lambda: process.log.read_text()[-3000:])
        return process

    def generate_cdi(self) -> None:
        """Write the CDI specification as an administrator would."""
        ctk = KIT / "bin/nvidia-ctk"
        arguments = (f"--driver-root={driver.root()}", "--dev-root=/", f"--nvidia-cdi-hook-path={ctk}")
        command = [ctk, "cdi", "generate", "--mode=nvml", *arguments, f"--output={CDI}/nvidia.yaml"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr

    def inject_by_hook(self, hook: str) -> None:
        """Make the plugin's CDI devices add only NVIDIA's prestart hook, as its legacy runtime does."""
        [file] = CDI.glob("*-gpu.json")
        spec = json.loads(file.read_text())
        edits = {"hooks": [{"hookName": "prestart", "path": hook, "args": [hook, "prestart"]}]}
        spec["devices"] = [{"name": one["name"], "containerEdits": edits} for one in spec["devices"]]
        spec["containerEdits"] = {"env": ["NVIDIA_DRIVER_CAPABILITIES=compute,utility"]}
        file.write_text(json.dumps(spec))

    def move(self, pod: str, *, node: int) -> None:
        """Bind a container's CPUs and memory to a NUMA node."""
        cpus = ",".join(map(str, sorted(driver.cpus_by_node()[node])))
        resources = cri_pb2.LinuxContainerResources(cpuset_cpus=cpus, cpuset_mems=str(node))
        container = self._cri.running()[f"{pod}-n1", "main"]
        request = cri_pb2.UpdateContainerResourcesRequest(container_id=container, linux=resources)
        self._cri._runtime.UpdateContainerResources(request, timeout=60)

    def daemon(self, config: Mapping[str, object], *, strategy: str = "most-allocated") -> Daemon:
        """Start numaplace with its default paths, and wait until the kubelet calls it."""
        daemon = Daemon(self.folder, {"strategy": strategy, "variables": True, **config})
        self._stack.callback(lambda: daemon.alive and daemon.terminate())
        daemon.start()
        daemon.wait_ready()
        wanted = [f'numaplace_vendor_attached{{resource="{GPU}"}} 1'] * ("relay" in config)
        wanted += ["numaplace_nri_connected 1"] * ("nri" in config)
        until(lambda: all(map(daemon.metrics().__contains__, wanted)), str(wanted), detail=daemon.tail)
        until(self.allocatable, "GPUs at the kubelet", detail=daemon.tail)
        return daemon

    def run(self, limits: Mapping[str, str | int], **options: Any) -> str:
        """Run a pod, and return its name."""
        pod = Workload(unique("pod"), (Container(limits=limits),), **options)
        try:
            run_one_by_one(self, [pod])
        except AssertionError as error:
            error.add_note(str(self.kubelet.pods().get(f"{pod.name}-n1")))
            raise
        return pod.name

    def execute(self, pod: str, *command: str) -> str:
        container = self._cri.running()[f"{pod}-n1", "main"]
        request = cri_pb2.ExecSyncRequest(container_id=container, cmd=command, timeout=90)
        done = self._cri._runtime.ExecSync(request, timeout=100)
        assert done.exit_code == 0, done.stderr.decode()
        return done.stdout.decode()

    def workload(self, pod: str, *arguments: str) -> dict[str, Any]:
        return json.loads(self.execute(pod, "/python/bin/python3", "-IB", "/lane/workload.py", *arguments))

    def devices(self, pod: str) -> frozenset[str]:
        return podresources.list_pods(POD_RESOURCES)[f"{pod}-n1"]["main"].devices.get(GPU, frozenset())

    def allocatable(self) -> frozenset[str]:
        return podresources.allocatable_devices(POD_RESOURCES).get(GPU, frozenset())

    def create(self, pod: Pod) -> None:
        self._pods.create(pod)

    def delete(self, name: str) -> None:
        self._pods.delete(name)

    def running(self, name: str) -> frozenset[str]:
        return frozenset(container for pod, container in self._cri.running() if pod == f"{name}-n1")

    def rejected(self, name: str) -> Rejected | None:
        return Rejected.of(self.kubelet.pods().get(f"{name}-n1", {}))

    def clear(self) -> None:
        for file in self._pods.path.glob("*.json"):
            file.unlink()
        until(
            lambda: not (self._cri.running() or podresources.list_pods(POD_RESOURCES)),
            "the kubelet to forget all pods",
        )


def _prepare() -> None:
    """Give the node its address and device nodes, and keep the kubelet from setting kernel tunables."""
    with socket.socket() as control:
        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
        address = struct.pack("16sH2x4s16x", b"lo:1", socket.AF_INET, socket.inet_aton(NODE.address))
        fcntl.ioctl(control, _SIOCSIFADDR, address)
    for name, value in KERNEL_TUNABLES.items():
        if (target := Path("/proc/sys", name)).exists():
            (file := SCRATCH / name.replace("/", ".")).write_text(f"{value}\n")
            subprocess.run(["mount", "--bind", file, target], check=True)
    # If the driver root has a directory dev, even an empty one, NVIDIA's plugin looks only there for devices.
    if driver.root() != Path("/") and (devices := driver.root() / "dev").is_dir():
        subprocess.run(["mount", "--bind", "/dev", devices], check=True)
    # The images have a few megabytes, and so need no overlayfs.
    os.environ["NUMAPLACE_CLUSTER_SNAPSHOTTER"] = "native"


def _images() -> Sequence[Path]:
    """Write the sandbox's image, and the workload's: this machine's glibc, and nothing of the driver."""
    listed = subprocess.check_output(["ldd", sys.executable], text=True)
    loaded = [Path(one) for one in re.findall(r"(/\S+) \(0x", listed) if not one.startswith(str(KIT))]
    [libc] = [one for one in loaded if one.name == "libc.so.6"]
    libraries = {*loaded, *map(libc.with_name, _GLIBC)}
    sandbox, workload, pause = SCRATCH / "sandbox.tar", SCRATCH / "workload.tar", KIT / "bin/pause"
    write_sandbox_image(sandbox, pause)
    workload.write_bytes(one_program_image(IMAGE, pause, entrypoint=("/pause",), libraries=libraries))
    return sandbox, workload


@contextlib.contextmanager
def gpu_node() -> Iterator[GpuNode]:
    _prepare()
    space = Here(NODE, SCRATCH, os.getpid())
    (SCRATCH / "manifests").mkdir()
    with (
        containerd(KIT / "bin", space, images=_images(), oci_runtime=KIT / "bin/runc") as runtime,
        kubelet(space, runtime_socket=runtime.socket) as running,
    ):
        node = GpuNode(running)
        # If no pod can start, all tests fail now, and not each after its own time limit.
        node.workload(node.run({}))
        node.clear()
        yield node
