"""Waves of training pods on a real kubelet whose cores are saturated, with and without the daemon.

The server has the layout of a Dell PowerEdge XE9680. Scripted plugins serve its GPUs and VFs, and the daemon
attaches to them, as with ``goal: spread``. The plugins share the kubelet's cgroup, so they are never starved,
except within ``real_plugin_weights``.
"""

import contextlib
import sys
import time
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import personas
import yaml
from numaplace.config.schema import Config
from numaplace.core.model.device import Device

from harness import bare_relay
from harness.apiserver import Cluster, fake_cluster
from harness.backend import Tools
from harness.cpu_weights import DAEMON, DAEMON_POD, PLUGINS, SYSTEM, WeightedNode, millicores, weighted_node
from harness.daemon import Daemon
from harness.equipped import EquippedNode, equipped_node
from harness.hardware import NVIDIA, VF, xe9680
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.personas import PersonaProcess
from harness.pods import Pod, unique
from harness.process import Process
from harness.waiters import until

_VALUES = yaml.safe_load((Path(__file__).parents[2] / "charts/numaplace/values.yaml").read_text())
DEFAULT_MILLICORES = millicores(_VALUES["resources"]["requests"]["cpu"])
_DEFAULT_DEADLINE = _VALUES["config"].get("deadline", f"{Config().deadline_seconds}s")
START_SECONDS = 600
"""As the chart's startup probe allows."""
_VENDORS = (personas.NVIDIA, personas.SRIOV)
_VENDOR_MILLICORES = (0, 10)
"""The requests in NVIDIA's chart, and of the SR-IOV operator's plugin."""
_WITH_CGROUPS = """
from numaplace.__main__ import run
from numaplace.adapters.host import pod_shares

pod_shares.MOUNT = "/sys/fs/cgroup"
raise SystemExit(run())
"""
"""The command, with the machine's cgroups in place of the chart's mount."""


@dataclass(frozen=True, slots=True)
class Placed:
    """``paired``: each GPU of the pod has a VF below its own PCI switch."""

    numa_nodes: frozenset[int]
    paired: bool


@dataclass(frozen=True, slots=True)
class Wave:
    """``seconds`` is the time from the first pod's creation until the last pod runs.

    ``cpu_seconds`` is the CPU time of the daemon or the bare relay within that time.
    """

    pods: tuple[Placed, ...]
    seconds: float
    cpu_seconds: float


@dataclass(frozen=True, slots=True)
class BusyNode:
    """The node. Outside of the context ``daemon`` it runs without numaplace, which gives the baseline."""

    site: EquippedNode
    cluster: Cluster
    weights: WeightedNode
    switch_of: Mapping[str, tuple[str, ...]]
    plugin_pids: tuple[int, ...]

    def wave(self, sizes: Collection[int], *, saturated: bool) -> Wave:
        """Run a pod for each of ``sizes`` in turn, with that many GPUs and VFs. Then delete them all.

        Every pod must be admitted.
        """
        node = self.site.node
        pods = [Pod.of(unique("train"), {NVIDIA: size, VF: size}) for size in sizes]
        with self.weights.saturated() if saturated else contextlib.nullcontext():
            used_before, began = self.weights.cpu_seconds(DAEMON), time.monotonic()
            for pod in pods:
                self.cluster.announce(pod)
                node.create(pod)
                # Only the runtime is polled: requests to the kubelet would slow down the twin.
                until(
                    lambda pod=pod: node.running(pod.name),
                    f"pod {pod.name} to run",
                    limit_seconds=90,
                    every_seconds=0.005,
                    detail=node.all_rejected,
                )
            seconds = time.monotonic() - began
            cpu_seconds = self.weights.cpu_seconds(DAEMON) - used_before
        placement, placed = self.site.placement(), []
        for pod in pods:
            gpus, vfs = (
                sorted(map(self.switch_of.get, placement.ids(pod.name, one))) for one in (NVIDIA, VF)
            )
            placed.append(Placed(placement.nodes(pod.name), paired=gpus == vfs))
        node.clear()
        self.cluster.mirror(node.kubelet)
        return Wave(tuple(placed), seconds, cpu_seconds)

    @contextlib.contextmanager
    def real_plugin_weights(self) -> Iterator[None]:
        """Run the plugins as pods with their usual requests."""
        try:
            for pid, group, request in zip(self.plugin_pids, PLUGINS, _VENDOR_MILLICORES, strict=True):
                self.weights.request_as_with_v2(group, request)
                self.weights.move(pid, group)
            yield
        finally:
            for pid in self.plugin_pids:
                self.weights.move(pid, SYSTEM)

    @contextlib.contextmanager
    def daemon(self, *, saturated_start: bool = False, as_with_v1: bool = False) -> Iterator[Daemon]:
        """Run the daemon with the chart's deadline, and from its start on with its weight under cgroup v2.

        With ``as_with_v1``, it starts with its weight under cgroup v1, and may change that.
        """
        settings = {
            "resources": [],
            "relay": {"attach": True},
            "variables": True,
            "deadline": _DEFAULT_DEADLINE,
        }
        config = self.site.configuration("least-allocated", pods_api=True) | self.cluster.config | settings
        daemon = Daemon(self.site.node.folder / unique("daemon"), config, env=self.cluster.env)
        command = [sys.executable, "-c", _WITH_CGROUPS] if as_with_v1 else daemon.command
        daemon.command = [*self.weights.entering(DAEMON), *command]
        request = self.weights.request if as_with_v1 else self.weights.request_as_with_v2

        def is_ready() -> bool:
            assert daemon.alive, daemon.tail()
            metrics = daemon.metrics()
            return (
                all(f'numaplace_vendor_attached{{resource="{one}"}} 1' in metrics for one in (NVIDIA, VF))
                and "numaplace_cluster_watch_connected 1" in metrics
                and sum(len(one["ids"]) for one in daemon.page("/topology")["devices"]) == len(self.switch_of)
            )

        with self.site.logs.watching("numaplace", daemon.log):
            try:
                request(DAEMON_POD, DEFAULT_MILLICORES)
                with self.weights.saturated() if saturated_start else contextlib.nullcontext():
                    daemon.start()
                    until(
                        is_ready,
                        "numaplace to attach and to locate the devices",
                        limit_seconds=START_SECONDS,
                        # Each request costs a starved daemon a part of its CPU time.
                        every_seconds=5 if saturated_start else 0.1,
                        detail=daemon.tail,
                    )
                yield daemon
            finally:
                daemon.kill()

    @contextlib.contextmanager
    def bare_relay(self) -> Iterator[None]:
        """Run a relay that only forwards the kubelet's calls, in the daemon's cgroup."""
        node = self.site.node
        plugins = [f"{vendor.resource}={vendor.socket}" for vendor in _VENDORS]
        command = [sys.executable, bare_relay.__file__, str(node.kubelet.device_plugins), *plugins]
        relay = Process(command, node.folder / unique("bare-relay"))
        try:
            until(
                lambda: bare_relay.ATTACHED in relay.log.read_text().splitlines(),
                "the bare relay to attach",
                detail=relay.log.read_text,
            )
            self.weights.move(relay.pid, DAEMON)
            yield
        finally:
            relay.kill()
            for socket in node.kubelet.device_plugins.glob("bare-*"):
                socket.unlink()


@contextlib.contextmanager
def busy_node(tools: Tools, scratch: Path, *, logs: LogKeeper, cores: Collection[int]) -> Iterator[BusyNode]:
    """Start the kubelet and the plugins on these cores of the machine."""
    with contextlib.ExitStack() as stack:
        weights = stack.enter_context(weighted_node(cores))
        site = stack.enter_context(
            equipped_node(tools, scratch, numa_nodes=2, options=KubeletOptions(), logs=logs, equip=xe9680)
        )
        node, pid = site.node, site.node.kubelet.pid
        weights.move(pid, SYSTEM)
        # The daemon learns the kubelet's version from its process.
        (site.hardware.root / f"proc/{pid}").symlink_to(f"/proc/{pid}")
        plugin_pids = []
        for vendor in _VENDORS:
            plugin = PersonaProcess(vendor, node.kubelet.device_plugins, node.folder)
            devices = site.hardware.devices[vendor.resource]
            plugin.set_devices([Device(id_, (numa,)) for id_, numa in devices.items()])
            stack.callback(plugin.kill)
            plugin.start()
            node.wait_for_devices(vendor.resource, len(devices))
            weights.move(plugin.process.pid, SYSTEM)
            plugin_pids.append(plugin.process.pid)
        cluster = stack.enter_context(fake_cluster(node.folder))
        cluster.serve_configz(node.kubelet)
        yield BusyNode(site, cluster, weights, site.hardware.root_port_of, tuple(plugin_pids))
