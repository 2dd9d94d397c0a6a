"""containerd and a kubelet in the guest: a ``Backend`` (harness.backend) for static pods."""

import json
import re
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Any

import grpc
import yaml
from guest.boot import Guest
from guest.client import RemoteProcess
from guest.keeper import log_path
from guest.machine import KUBELET_PORT, POD_RESOURCES_PORT
from harness import podresources
from harness.image import one_program_image
from harness.kubelet import KubeletOptions
from harness.podresources import Held
from harness.pods import Pod
from harness.rejections import Rejected
from harness.waiters import until
from numaplace.adapters.host.host import parse_cpulist

NODE_NAME = "n1"
STATE = "/var/lib/kubelet"
MANIFESTS = "/run/manifests"
CONFIGURATION = "/run/kubelet.yaml"
ASK_SECONDS = 0.5
PATIENCE_SECONDS = 60
WORKLOAD = "localhost/probe:e2e"
_RUNTIME_SOCKET = "/run/containerd/containerd.sock"
_CGROUP = "/sys/fs/cgroup$(cut -d: -f3 /proc/$pid/cgroup)"


def containerd_configuration(sandbox_image: str, *, systemd: bool) -> str:
    return f"""
version = 4
root = "/var/lib/containerd/root"
state = "/run/containerd"

[plugins.'io.containerd.cri.v1.images'.pinned_images]
  sandbox = "{sandbox_image}"
[plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
  [plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc.options]
    BinaryName = "/payload/bin/runc"
    SystemdCgroup = {json.dumps(systemd)}
[plugins.'io.containerd.nri.v1.nri']
  plugin_registration_timeout = "60s"
  plugin_request_timeout = "60s"
"""


@dataclass(frozen=True, slots=True)
class Inside:
    """A container's own view of its environment, devices and cpuset, as agent/probe.go reports it."""

    env: Mapping[str, str]
    devices: tuple[str, ...]
    cpus: str
    memory: str
    vfio: Mapping[str, Mapping[str, Any]]
    opened: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Bound:
    """The kernel's view of a container's process: its allowed CPUs and NUMA nodes, and its memory.

    ``pages`` counts the pages of its anonymous mappings by NUMA node.
    """

    cpus: frozenset[int]
    memory_nodes: frozenset[int]
    pages: Mapping[int, int]


class Runtime:
    """containerd in the guest."""

    def __init__(self, guest: Guest) -> None:
        self._agent = guest.agent
        self._systemd = guest.machine.systemd
        self._process: RemoteProcess | None = None

    def start(self, workload: Path) -> None:
        """Start it; ``workload`` is the program that containers and sandboxes run."""
        agent = self._agent
        agent.write("/etc/containerd.toml", containerd_configuration(WORKLOAD, systemd=self._systemd))
        self._launch()
        self.import_image(one_program_image(WORKLOAD, workload, entrypoint=("/agent", "probe")))

    def import_image(self, archive: bytes) -> None:
        path = "/run/image.tar"
        self._agent.write(path, archive)
        self.ctr("images", "import", path)
        self._agent.run("rm", path)

    def restart(self) -> None:
        """Kill containerd and start it again. Containers keep running."""
        assert self._process is not None
        self._process.kill()
        self._launch()

    def _launch(self) -> None:
        command = ["/payload/bin/containerd", "--config", "/etc/containerd.toml"]
        self._process = self._agent.start(command, log=log_path("containerd"))
        until(
            self._responds,
            "containerd to answer",
            limit_seconds=90,
            every_seconds=0.5,
            detail=self._process.tail,
        )

    def _responds(self) -> bool:
        assert self._process is not None
        assert self._process.exit_code is None, f"containerd ended: {self._process.tail()}"
        # A killed containerd leaves its socket behind, so only a call shows that the new one is ready.
        return self._agent.attempt("ctr", "--address", _RUNTIME_SOCKET, "version").code == 0

    def ctr(self, *arguments: str, seconds: float = 120) -> str:
        command = ("ctr", "--address", _RUNTIME_SOCKET, "--namespace", "k8s.io", *arguments)
        return self._agent.run(*command, seconds=seconds)


@dataclass
class GuestNode:
    """The guest's kubelet, which tests can restart with other options."""

    guest: Guest
    options: KubeletOptions = field(default_factory=KubeletOptions)
    process: RemoteProcess | None = None
    _created: set[str] = field(default_factory=set)
    _statuses: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    _fetched_at: float = -inf

    def start(self, options: KubeletOptions) -> None:
        """Start a kubelet, after removing the checkpoints of the previous one's managers."""
        self.guest.agent.shell(f"rm -f {STATE}/*_manager_state {STATE}/device-plugins/*_checkpoint")
        self.resume(options)

    def resume(self, options: KubeletOptions) -> None:
        """Start a kubelet with the checkpoints that the disk has."""
        agent = self.guest.agent
        agent.shell(f"mkdir -p {MANIFESTS} /run/volumeplugins; rm -f {log_path('kubelet')}")
        self.options = options
        agent.write(
            CONFIGURATION, yaml.safe_dump(_configuration(options, systemd=self.guest.machine.systemd))
        )
        flags = {
            "--config": CONFIGURATION,
            "--hostname-override": NODE_NAME,
            "--node-ip": "10.0.2.15",
            "--v": 2,
        }
        command = ["/payload/bin/kubelet", *(f"{flag}={value}" for flag, value in flags.items())]
        self.process = agent.start(command, log=log_path("kubelet"))
        until(
            self._ready,
            "the kubelet to be ready",
            limit_seconds=120,
            every_seconds=0.5,
            detail=self.process.tail,
        )

    def stop(self) -> None:
        """Stop the kubelet. Call ``clear`` first, so that no pod is left."""
        if self.process is not None:
            self.process.stop()
            self.process = None

    def _ready(self) -> bool:
        assert self.process is not None
        assert self.process.exit_code is None, f"the kubelet ended: {self.process.tail()}"
        try:
            podresources.list_pods(self._pod_resources)
            self._fetch_pods()
        except grpc.RpcError, OSError:
            return False
        return self.guest.agent.attempt("test", "-S", f"{STATE}/device-plugins/kubelet.sock").code == 0

    def create(self, pod: Pod) -> None:
        self.create_manifest(pod.name, probe_manifest(pod))

    def create_manifest(self, name: str, manifest: Mapping[str, object]) -> None:
        """Create a static pod from this manifest, unchanged."""
        self._created.add(name)
        self.guest.agent.write(f"{MANIFESTS}/{name}.json", json.dumps(manifest))

    def delete(self, name: str) -> None:
        self._created.discard(name)
        self.guest.agent.run("rm", "-f", f"{MANIFESTS}/{name}.json")

    def running(self, name: str) -> frozenset[str]:
        status = self._pods().get(f"{name}-{NODE_NAME}", {})
        states = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
        return frozenset(one["name"] for one in states if "running" in one["state"])

    def rejected(self, name: str) -> Rejected | None:
        return Rejected.of(self._pods().get(f"{name}-{NODE_NAME}", {}))

    def _pods(self) -> Mapping[str, Mapping[str, Any]]:
        # Cache the response: ``harness.flows`` polls too often for a kubelet on an emulated CPU.
        now = time.monotonic()
        if now >= self._fetched_at + ASK_SECONDS:
            self._statuses = _with_retries(self._fetch_pods)
            self._fetched_at = now
        return self._statuses

    def _fetch_pods(self) -> dict[str, dict[str, Any]]:
        url = f"http://127.0.0.1:{self.guest.ports[KUBELET_PORT]}/pods"
        with urllib.request.urlopen(url, timeout=10) as reply:
            items = json.load(reply).get("items") or []
        return {item["metadata"]["name"]: item.get("status", {}) for item in items}

    @property
    def _pod_resources(self) -> str:
        return f"127.0.0.1:{self.guest.ports[POD_RESOURCES_PORT]}"

    def held(self) -> dict[str, dict[str, Held]]:
        pods = _with_retries(lambda: podresources.list_pods(self._pod_resources))
        return {name.removesuffix(f"-{NODE_NAME}"): held for name, held in pods.items()}

    def allocatable(self) -> dict[str, frozenset[str]]:
        """The healthy devices that the kubelet knows, per resource."""
        return _with_retries(lambda: podresources.allocatable_devices(self._pod_resources))

    def numa_nodes(self) -> dict[str, dict[str, tuple[int, ...]]]:
        """The NUMA nodes of each healthy device that the kubelet knows, per resource."""
        return _with_retries(lambda: podresources.allocatable_numa_nodes(self._pod_resources))

    def given(self, pod: str, container: str) -> Inside:
        """Return the container's own view, from the report in its log."""
        text = until(lambda: self.output(pod, container), f"the report of {pod}", limit_seconds=120)
        return Inside(**json.loads(text))

    def output(self, pod: str, container: str) -> str:
        """Return what the container has printed so far."""
        log = self.guest.agent.read(f"/var/log/pods/default_{pod}-{NODE_NAME}_*/{container}/*.log")
        return container_output(log)

    def bound(self, pod: str) -> Bound:
        """Return the kernel's view of the process of the pod's first container."""
        text = self._with_pid(
            pod, "grep _allowed_list: /proc/$pid/status; grep anon= /proc/$pid/numa_maps || true"
        )
        allowed = dict(re.findall(r"^(Cpus|Mems)_allowed_list:\s*(\S+)$", text, re.MULTILINE))
        pages: Counter[int] = Counter()
        for node, count in re.findall(r" N(\d+)=(\d+)", text):
            pages[int(node)] += int(count)
        return Bound(parse_cpulist(allowed["Cpus"]), parse_cpulist(allowed["Mems"]), pages)

    def cpuset(self, pod: str) -> tuple[frozenset[int], frozenset[int]]:
        """The CPUs and memory nodes of the cgroup of the pod's first container. Its threads may use fewer."""
        files = f"{_CGROUP}/cpuset.cpus.effective {_CGROUP}/cpuset.mems.effective"
        cpus, memory_nodes = self._with_pid(pod, f"cat {files}").split()
        return parse_cpulist(cpus), parse_cpulist(memory_nodes)

    def cpu_quotas(self, pod: str) -> list[str]:
        """The CFS quotas of the pod's first container and of the pod: microseconds, or ``max``."""
        return self._with_pid(pod, f"cut -d' ' -f1 {_CGROUP}/cpu.max {_CGROUP}/../cpu.max").split()

    def crash(self, pod: str) -> None:
        """Kill the process of the pod's first container."""
        self._with_pid(pod, "kill -9 $pid")

    def restart_count(self, pod: str) -> int:
        statuses = self._pods().get(f"{pod}-{NODE_NAME}", {}).get("containerStatuses", ())
        return int(statuses[0]["restartCount"]) if statuses else 0

    def _with_pid(self, pod: str, script: str) -> str:
        find = f"grep -ls {self.container_id(pod)} /proc/[0-9]*/cgroup | head -n 1 | cut -d/ -f3"
        return self.guest.agent.shell(f"pid=$({find})\n{script}")

    def container_id(self, pod: str) -> str:
        """Return the id of the pod's first container. A kubelet that has just started reports it late."""

        def found() -> str:
            for status in self._pods().get(f"{pod}-{NODE_NAME}", {}).get("containerStatuses", ()):
                return str(status.get("containerID", "")).removeprefix("containerd://")
            return ""

        return until(found, f"the status of {pod}", limit_seconds=120)

    def runs(self, container: str) -> bool:
        """Whether there is a process of the container."""
        return bool(self.guest.agent.shell(f"grep -ls {container} /proc/[0-9]*/cgroup || true"))

    def clear(self) -> None:
        """Delete every pod and wait until the kubelet has forgotten them."""
        for name in tuple(self._created):
            self.delete(name)
        if self.process is None or self.process.exit_code is not None:
            return
        until(
            lambda: not _with_retries(self._fetch_pods) and not self.held(),
            "the kubelet to forget all pods",
            limit_seconds=120,
            every_seconds=0.5,
            detail=lambda: sorted(self._pods()),
        )


def container_output(log: str) -> str:
    # The container runtime's own format: time, stream, F if the line is complete or else P, line.
    entries = re.findall(r"(?m)^\S+ \S+ ([FP]) (.*)\n", log)
    return "".join(f"{text}\n" if tag == "F" else text for tag, text in entries)


def probe_manifest(pod: Pod) -> dict[str, Any]:
    """Return the pod with containers that run the agent's probe."""
    manifest = pod.manifest()
    for container in [*manifest["spec"]["initContainers"], *manifest["spec"]["containers"]]:
        container |= {"image": WORKLOAD, "command": ["/agent", "probe"]}
    return manifest


def _with_retries[T](ask: Callable[[], T]) -> T:
    """Call a running kubelet, and retry after errors: on a busy guest, a single call may time out."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return ask()
        except grpc.RpcError, OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(ASK_SECONDS)


def _configuration(options: KubeletOptions, *, systemd: bool) -> dict[str, object]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": f"unix://{_RUNTIME_SOCKET}",
        "staticPodPath": MANIFESTS,
        "volumePluginDir": "/run/volumeplugins",
        "registerNode": False,
        "readOnlyPort": KUBELET_PORT,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "failSwapOn": False,
        "cgroupDriver": "systemd" if systemd else "cgroupfs",
        "enforceNodeAllocatable": ["pods"],
        "makeIPTablesUtilChains": False,
        "localStorageCapacityIsolation": False,
        "fileCheckFrequency": "1s",
        "syncFrequency": "2s",
        "resolvConf": "",
        "evictionHard": {
            "memory.available": "100Mi",
            "nodefs.available": "0%",
            "nodefs.inodesFree": "0%",
            "imagefs.available": "0%",
        },
        **options.configuration(),
    }
