"""A real kubelet without an API server, on a simulated node.

It runs in its own mount namespace, in which simulated files are mounted over the machine's: the NUMA
topology, the memory, the kernel tunables that a kubelet sets, and ``/var/lib`` and ``/var/log``, where it
writes. The rest of the machine is read-only there, because a kubelet runs as root, and creates and deletes
any file that its configuration and runtime suggest is its own. Its sockets are visible from outside, in the
scratch directory. The namespace and all its mounts disappear when the kubelet exits.
"""

import functools
import json
import socket
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc
import yaml
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.adapters.kubelet.versions import minor_number

from harness import podresources
from harness.ports import free_ports
from harness.process import Process
from harness.topology import KERNEL_TUNABLES, SimulatedTopology
from harness.waiters import until

NODE_NAME = "n1"
RESERVED_CPUS = "0"

_HOSTS = f"127.0.0.1 localhost {NODE_NAME}\n"
"""Without an API server, the kubelet resolves its node's name for each admission (``NodeAddress``).

Each DNS query that the machine's name server drops would stop all admissions for five seconds.
"""

# Arguments: the scratch directory, pairs of source and target up to "--", then the command.
_MOUNT_AND_EXEC = """
set -e
mount --bind "$1" "$1"
shift
while [ "$1" != -- ]; do mount --bind "$1" "$2"; shift 2; done
shift
# As on a host, where systemd shares all mounts. Otherwise the kubelet bind-mounts its folder over itself at
# its start, in a race with its own PodResources socket, which is renamed there ("invalid cross-device link").
mkdir -p /var/lib/kubelet
mount --bind /var/lib/kubelet /var/lib/kubelet
mount --make-rshared /var/lib/kubelet
for point in / /dev /run /etc /home /root /usr /var; do
    if mountpoint --quiet "$point"; then mount --options remount,bind,ro "$point"; fi
done
exec "$@"
"""


@dataclass(frozen=True, slots=True)
class KubeletOptions:
    """The settings that matter for placement; ``extra`` are further KubeletConfiguration keys.

    ``flags`` are further arguments of the kubelet.
    """

    topology_manager_policy: str = "none"
    topology_manager_scope: str = "container"
    static_cpu_manager: bool = False
    static_memory_manager: bool = False
    extra: Mapping[str, object] = field(default_factory=dict)
    flags: tuple[str, ...] = ()

    def configuration(self) -> dict[str, object]:
        settings: dict[str, object] = {
            "topologyManagerPolicy": self.topology_manager_policy,
            "topologyManagerScope": self.topology_manager_scope,
            "cpuManagerPolicy": "static" if self.static_cpu_manager else "none",
            "reservedSystemCPUs": RESERVED_CPUS,
        }
        if self.static_memory_manager:
            # The kubelet refuses to start unless this is system reserved + hard eviction threshold.
            settings |= {
                "memoryManagerPolicy": "Static",
                "systemReserved": {"memory": "1Gi"},
                "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1124Mi"}}],
            }
        return settings | dict(self.extra)


class Kubelet:
    """A kubelet that can be restarted. ``folder`` holds all files that it reads and writes."""

    def __init__(
        self,
        binary: Path,
        folder: Path,
        *,
        topology: SimulatedTopology,
        runtime_socket: Path,
        options: KubeletOptions,
    ) -> None:
        self._binary = binary
        self._folder = folder
        self.options = options
        self._host = folder / "host"
        self._port = free_ports(1)[0]
        self._process: Process | None = None
        self.log = folder / "kubelet.log"
        self.manifests = folder / "manifests"
        state = folder / "lib/kubelet"
        self.device_plugins = state / "device-plugins"
        self.registration_socket = self.device_plugins / "kubelet.sock"
        self.pod_resources_socket = state / "pod-resources/kubelet.sock"
        self.pods_socket = state / "pods-api/pods-api.sock"
        for path in (state, folder / "log", self.manifests, self._host):
            path.mkdir(parents=True, exist_ok=True)
        topology.write(self._host)
        (folder / "hosts").write_text(_HOSTS)
        self.config_file = folder / "kubelet.yaml"
        self.config_file.write_text(yaml.safe_dump(self._configuration(runtime_socket)))

    def _configuration(self, runtime_socket: Path) -> dict[str, object]:
        return {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": f"unix://{runtime_socket}",
            "staticPodPath": str(self.manifests),
            "podLogsDir": str(self._folder / "podlogs"),
            "volumePluginDir": str(self._folder / "volumeplugins"),
            "registerNode": False,
            "address": "127.0.0.1",
            "port": self._port,
            "readOnlyPort": 0,
            "healthzPort": 0,
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "failCgroupV1": False,
            "failSwapOn": False,
            "cgroupDriver": "cgroupfs",
            "cgroupsPerQOS": False,
            "enforceNodeAllocatable": [],
            "makeIPTablesUtilChains": False,
            "localStorageCapacityIsolation": False,
            "maxPods": 500,
            "fileCheckFrequency": "1s",
            "syncFrequency": "2s",
            "evictionHard": {
                "memory.available": "100Mi",
                "nodefs.available": "0%",
                "nodefs.inodesFree": "0%",
                "imagefs.available": "0%",
            },
            **self.options.configuration(),
        }

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    @property
    def binary(self) -> Path:
        return self._binary

    @property
    def minor(self) -> int:
        return kubelet_minor(self._binary)

    def _mounts(self) -> list[tuple[Path, str]]:
        host = self._host
        return [
            (host / "sys/devices/system/node", "/sys/devices/system/node"),
            (host / "sys/devices/system/cpu", "/sys/devices/system/cpu"),
            (host / "sys/kernel/mm/hugepages", "/sys/kernel/mm/hugepages"),
            (host / "proc/meminfo", "/proc/meminfo"),
            (host / "proc/cpuinfo", "/proc/cpuinfo"),
            *((host / "proc/sys" / name, f"/proc/sys/{name}") for name in KERNEL_TUNABLES),
            (self._folder / "hosts", "/etc/hosts"),
            (self._folder / "log", "/var/log"),
            (self._folder / "lib", "/var/lib"),
        ]

    def start(self) -> None:
        """Start the kubelet, and wait until it accepts registrations and serves PodResources."""
        # The binary may be in a directory that one of the mounts hides.
        binary = self._folder / "kubelet"
        binary.touch()
        mounts = [(self._binary, str(binary)), *self._mounts()]
        pairs = [str(part) for pair in mounts for part in pair]
        enter = [
            "unshare",
            "--mount",
            "bash",
            "-c",
            _MOUNT_AND_EXEC,
            "mounts",
            str(self._folder),
            *pairs,
            "--",
        ]
        flags = {
            "--config": self.config_file,
            "--root-dir": "/var/lib/kubelet",
            "--cert-dir": self._folder / "pki",
            "--hostname-override": NODE_NAME,
            "--v": 4,
        }
        command = [str(binary), *(f"{flag}={value}" for flag, value in flags.items())]
        self._process = Process([*enter, *command, *self.options.flags], self.log)
        until(self._ready, "the kubelet to be ready", limit_seconds=60, detail=self.tail)

    def _ready(self) -> bool:
        assert self._process is not None
        assert self._process.exit_code is None, f"the kubelet ended: {self.tail()}"
        try:
            podresources.list_pods(self.pod_resources_socket)
            self.pods()
        except grpc.RpcError, OSError:
            return False
        return _accepts(self.registration_socket)

    def stop(self) -> None:
        """Stop the kubelet with SIGTERM. Pods keep running."""
        if self._process is not None:
            self._process.stop()
            self._process = None

    def kill(self) -> None:
        """Kill the kubelet with SIGKILL. Pods keep running."""
        if self._process is not None:
            self._process.kill()
            self._process = None

    def replace_binary(self, binary: Path) -> None:
        """Stop it, and install another version. The managers' checkpoints differ between versions."""
        self.stop()
        for manager in ("cpu", "memory"):
            self.device_plugins.with_name(f"{manager}_manager_state").unlink(missing_ok=True)
        self._binary = binary

    def pods(self) -> dict[str, dict[str, object]]:
        """Return pod name -> status, from the kubelet's /pods endpoint."""
        return {item["metadata"]["name"]: item.get("status", {}) for item in self.pod_objects()}

    def pod_objects(self) -> list[dict[str, Any]]:
        """Return the whole Pod objects from the kubelet's /pods endpoint."""
        return json.loads(self._page("pods")).get("items") or []

    def configz(self) -> dict[str, Any]:
        return json.loads(self._page("configz"))["kubeletconfig"]

    def metrics(self) -> str:
        """Return the text of the kubelet's /metrics endpoint."""
        return self._page("metrics").decode()

    def _page(self, name: str) -> bytes:
        return kubelet_page(f"127.0.0.1:{self._port}", name)

    @contextmanager
    def until_logged(self, *messages: str) -> Iterator[None]:
        """After the block, wait until the kubelet has logged any of the messages since the block's start."""

        def count() -> int:
            return sum(map(self.log.read_text().count, messages))

        before = count()
        yield
        until(lambda: count() > before, f"the kubelet to log one of {messages}")

    def until_detached(self) -> AbstractContextManager[None]:
        """After a block that ends an attached daemon, wait until the kubelet has noticed that.

        The kubelet admits pods and notices a closed connection in different goroutines. So a pod that is
        created just after the daemon's end can still fail, like the pod under admission (docs/production.md).
        """
        if self.minor < FALLS_BACK_FROM_MINOR:
            # This kubelet has no endpoint to drop, and logs nothing: its next call follows the link.
            return nullcontext()
        return self.until_logged("Device plugin disconnected")

    def tail(self, lines: int = 15) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])


@functools.cache
def kubelet_version(binary: Path) -> str:
    return subprocess.check_output([binary, "--version"], text=True).split()[-1]


def kubelet_minor(binary: Path) -> int:
    return minor_number(kubelet_version(binary))


def kubelet_page(address: str, name: str) -> bytes:
    """Get an endpoint of the kubelet at ``host:port``. Raises ``OSError`` if it is unavailable."""
    with urllib.request.urlopen(f"https://{address}/{name}", timeout=5, context=_UNVERIFIED) as reply:
        page: bytes = reply.read()
        return page


def _unverified_context() -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


_UNVERIFIED = _unverified_context()


def _accepts(path: Path) -> bool:
    # A socket file that a killed kubelet left refuses connections.
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0
