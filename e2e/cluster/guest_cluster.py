"""A cluster whose worker is a guest of e2e/guest, with systemd and Multus, and without numaplace.

The control plane and a second node, for the gate's pods, run outside the emulation. A tap device connects the
guest to the bridge of machine.sh.
"""

import contextlib
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path

import yaml
from cluster.anycluster import IMAGE
from cluster.api import Json
from cluster.builds import built
from cluster.controlplane import ADDRESS, SERVICE_ADDRESS, ControlPlane, webhook_control_plane
from cluster.fresh import IMAGE_REPOSITORY
from cluster.helm import Helm
from cluster.kubelet import KUBELET_CONFIGURATION, STATE, WEBHOOK_AUTHORIZATION, is_node_ready, kubelet
from cluster.manual import Commands
from cluster.multus_setup import define_attachments, install_multus, start_proxy
from cluster.nodes import NodeSpec, space
from cluster.runtime import SANDBOX_IMAGE, containerd, write_sandbox_image
from cluster.shell import REPOSITORY, Bash
from cluster.testsite import NAMESPACE
from guest.boot import VFS_PER_PORT, Guest, running_guest
from guest.keeper import GuestLogs, log_path
from guest.machine import Machine, NumaNode
from guest.node import NODE_NAME, container_output, containerd_configuration
from harness.daemon import COMMAND
from harness.waiters import until
from numaplace import __version__

NUMA_NODE = NumaNode(cpus=6, memory_mib=2560, ports=1, hugepages=96)
"""It has room for two DPDK pods and a database, so only a goal takes them to another NUMA node."""
_LESS_TO_EMULATE = (
    f"isolcpus=1-{2 * NUMA_NODE.cpus - 1} irqaffinity=0 numa_balancing=disable transparent_hugepage=never"
    " init_on_alloc=0 nowatchdog audit=0 norandmaps tsc=reliable cryptomgr.notests"
)
"""Unpinned processes stay on CPU 0. QEMU runs one CPU at a time, so on several they wait for each other."""
MACHINE = Machine(
    (NUMA_NODE, NUMA_NODE), systemd=True, wired=True, tap=NODE_NAME, more_kernel_arguments=_LESS_TO_EMULATE
)
VFS = {MACHINE.vf(numa, port, index): numa for numa, port in MACHINE.ports() for index in range(VFS_PER_PORT)}
"""The NUMA node of each VF."""
WORKER = NodeSpec(NODE_NAME, 1, numa_nodes=len(MACHINE.nodes))
NATIVE = NodeSpec("n2", 2, numa_nodes=2)
SLOW_SECONDS = 600
FOR_EMULATION = {
    "config": {"deadline": "10s", "rescanInterval": "5m", "pollInterval": "15s"},
    "livenessProbe": {"periodSeconds": 60, "timeoutSeconds": 30},
    "readinessProbe": {"periodSeconds": 15, "timeoutSeconds": 30},
    "gate": {"nodeSelector": {"kubernetes.io/hostname": NATIVE.name}},
}

_PATIENCE = "--request-timeout=5m"
_CALM_SHARE = 0.3
_PARTS = ("packages", "kernel", "initrd", "base", "app", "payload", "image")
_SERVICES = {
    "containerd": "--config=/etc/containerd.toml",
    "kubelet": f"--config={KUBELET_CONFIGURATION} --kubeconfig=/etc/kubelet.kubeconfig"
    f" --node-ip={WORKER.address} --housekeeping-interval=1m --v=2",
}
_UNIT = """
[Unit]
DefaultDependencies=no
[Service]
Type=notify
TimeoutSec=infinity
ExecStart=/payload/bin/{name} {arguments}
Environment=PATH=/payload/bin:/usr/sbin:/usr/bin
StandardOutput=append:{log}
Delegate=yes
KillMode=process
# Less to emulate: garbage collections, signals and timers.
Environment=GOMAXPROCS=1 GOGC=400 GODEBUG=asyncpreemptoff=1
TimerSlackNSec=4ms
"""
_KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupDriver": "systemd",
    "makeIPTablesUtilChains": False,
    "localStorageCapacityIsolation": False,
    "resolvConf": "",
    **WEBHOOK_AUTHORIZATION,
}


def wait[T](condition: Callable[[], T | None], what: str, *, detail: Callable[[], object] | None = None) -> T:
    """``until`` at the pace of an emulated machine."""
    return until(condition, what, limit_seconds=SLOW_SECONDS, every_seconds=2, detail=detail)


@dataclass(frozen=True, slots=True)
class GuestCluster:
    """The running cluster. ``shell`` runs in a copy of the checkout."""

    plane: ControlPlane
    guest: Guest
    shell: Bash

    def page(self, heading: str, document: str = "docs/steering.md") -> Commands:
        slow = {
            f"numaplace {verb} ": f"numaplace {verb} {_PATIENCE} " for verb in ("kubelet-config", "doctor")
        }
        return Commands(self.shell, document, heading, {"worker-1": WORKER.name, "/usr/local/": "", **slow})

    def inspect(self, flags: str = "") -> str:
        return self.shell(f"kubectl numaplace inspect {_PATIENCE} {WORKER.name} {flags}").out

    def log(self, pod: Json) -> str:
        """Return a pod's output before any restart. ``kubectl logs`` would keep the guest busy."""
        path = f"/var/log/pods/*_{pod['metadata']['uid']}/*/0.log"
        return container_output(self.guest.agent.read(path))

    def wait_until_calm(self) -> None:
        """Wait until CPU 0 has had time to spare in three periods in a row, of about four seconds each.

        A busy kubelet needs more than the second that steering allows it for a device list. After a boot, it
        works in bursts, so one calm period is not enough.
        """
        samples: list[tuple[int, int]] = []

        def is_calm() -> bool:
            _, *ticks = self.guest.agent.read("/proc/stat").splitlines()[1].split()
            idle, total = int(ticks[3]), sum(map(int, ticks))
            samples.append((idle, total))
            shares = [(end[0] - start[0]) / (end[1] - start[1]) for start, end in pairwise(samples[-7::2])]
            return len(shares) == 3 and min(shares) > _CALM_SHARE

        wait(is_calm, "the guest's CPU 0 to be partly idle", detail=lambda: samples[-7:])

    def start_node(self) -> None:
        """Do the work of a node's boot scripts."""
        guest = self.guest
        guest.make_vfs()
        guest.bind_vfio(*VFS)
        for port in MACHINE.ports():
            guest.bring_up(*port)
        guest.load("bridge", "veth")
        guest.agent.shell(
            f"""
            ip link set eth1 up
            ip address add {WORKER.address}/24 dev eth1
            ip route add {SERVICE_ADDRESS} via {ADDRESS}
            ip route add {NATIVE.pod_subnet} via {NATIVE.address}
            systemctl start containerd
            systemctl start kubelet
            """,
            seconds=SLOW_SECONDS,
        )
        wait(lambda: is_node_ready(self.plane, WORKER.name), "the guest to be Ready")

    def configure_kubelet(self, settings: Mapping[str, object]) -> None:
        """Take the steps of "Configure the kubelet" in docs/steering.md."""
        agent = self.guest.agent
        agent.run("systemctl", "stop", "kubelet")
        agent.write(KUBELET_CONFIGURATION, yaml.safe_dump(_KUBELET | dict(settings)))
        agent.run("rm", f"{STATE}/cpu_manager_state", f"{STATE}/memory_manager_state")
        agent.run("systemctl", "start", "kubelet", seconds=SLOW_SECONDS)


@contextlib.contextmanager
def guest_cluster(*, keep_logs: Callable[[], bool]) -> Iterator[GuestCluster]:
    """Run the cluster until the block ends. Then keep its logs and the daemons', if ``keep_logs`` says so."""
    logs, scratch = GuestLogs(built("logs")), built("scratch")
    disk = scratch / "disk"
    with contextlib.ExitStack() as stack:
        plane = stack.enter_context(webhook_control_plane(scratch, (WORKER.name, NATIVE.name)))
        define_attachments(plane.api)
        stack.callback(start_proxy(plane).kill)
        _start_native_node(stack, plane, scratch, disk=disk)
        _write_files(plane, disk)
        shell = _shell(plane, scratch)
        shell(
            "kubectl create clusterrolebinding api-server-at-kubelets "
            "--clusterrole=system:kubelet-api-admin --user=system:anonymous"
        )
        shell(f"ip tuntap add {MACHINE.tap} mode tap && ip link set {MACHINE.tap} master nodes up")
        shell(f"ip route add {WORKER.pod_subnet} via {WORKER.address}")
        machine, parts = replace(MACHINE, disk_content=disk), {name: built(name) for name in _PARTS}
        guest = stack.enter_context(running_guest(machine, parts, scratch / "guest", logs=logs))
        cluster = GuestCluster(plane, guest, shell)
        cluster.start_node()
        yield cluster
        if keep_logs():
            daemons = f"/var/log/pods/{NAMESPACE}_*/*/*.log"
            guest.agent.attempt("sh", "-c", f"cat {daemons} >{log_path('numaplace')}")
            logs.keep("guest")


def _start_native_node(
    stack: contextlib.ExitStack, plane: ControlPlane, scratch: Path, *, disk: Path
) -> None:
    """Its containerd also unpacks the images for the guest's disk, which would take the guest minutes."""
    sandbox = scratch / "pause.tar"
    write_sandbox_image(sandbox, built("pause"))
    node = stack.enter_context(space(replace(NATIVE, kubelet=built("kubelet")), scratch))
    images = (sandbox, built("image"), built("dpdk"))
    runtime = stack.enter_context(containerd(built("containerd"), node, images=images))
    runtime.tag_image(IMAGE, f"{IMAGE_REPOSITORY}:{__version__}")
    runtime.end()
    store = disk / "var/lib/containerd"
    store.mkdir(parents=True)
    subprocess.run(["cp", "--archive", node.folder / "containerd/root", store], check=True)
    runtime.start()
    stack.enter_context(kubelet(node, plane=plane, runtime_socket=runtime.socket))


def _write_files(plane: ControlPlane, disk: Path) -> None:
    install_multus(disk / "files", pod_subnet=WORKER.pod_subnet)
    kubeconfig = plane.kubeconfig(f"kubelet-{WORKER.name}").read_text()
    texts = {
        KUBELET_CONFIGURATION.removeprefix("/"): yaml.safe_dump(_KUBELET),
        "files/etc/containerd.toml": containerd_configuration(SANDBOX_IMAGE, systemd=True),
        "files/etc/ca.crt": plane.authority.read_text(),
        "files/etc/kubelet.kubeconfig": kubeconfig.replace(str(plane.authority), "/etc/ca.crt"),
    }
    for name, arguments in _SERVICES.items():
        unit = _UNIT.format(name=name, arguments=arguments, log=log_path(name))
        texts[f"files/etc/systemd/system/{name}.service"] = unit
    for path, text in texts.items():
        (disk / path).parent.mkdir(parents=True, exist_ok=True)
        (disk / path).write_text(text)


def _shell(plane: ControlPlane, scratch: Path) -> Bash:
    checkout = scratch / "checkout"
    for name in ("charts", "docs/examples", "kubectl-plugin"):
        shutil.copytree(REPOSITORY / name, checkout / name)
    helm = Helm(
        built("helm"), plane.kubeconfig("admin"), scratch / "helm", release="numaplace", namespace=NAMESPACE
    )
    return Bash(checkout, {"kubectl": built("kubectl"), "helm": helm.binary, "numaplace": COMMAND}, helm.env)
