"""The variables that a real kubelet gives the runtime, on the layout of a Dell PowerEdge XE9680.

They are compared with PodResources and sysfs. The kubelet allocates a container's resources in random order.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest
from doubles.host import FakeHost
from doubles.shared_rdma import SHARED, SHARES, SharedRdmaPlugin
from expected_variables import expected, install_with_rdma, ours, ports_of
from harness.backend import Tools
from harness.daemon import Daemon
from harness.equipped import EquippedNode, equipped_node
from harness.flows import run_burst, run_one_by_one
from harness.hardware import NVIDIA, SOURCES, VF, Hardware
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.personas import PersonaProcess
from harness.pods import Container, Pod, unique
from harness.topology import SimulatedTopology
from harness.waiters import until
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.adapters.kubelet.sockets import trusted_listener
from numaplace.core.model.device import Device
from personas import NVIDIA as NVIDIA_PLUGIN
from personas import SRIOV
from servers import XE9680

PORTS = ports_of(XE9680)
SETTINGS = {"variables": True, "deadline": "5s"}


def xe9680(root: Path, _topology: SimulatedTopology) -> Hardware:
    found = install_with_rdma(FakeHost(root), XE9680, vfs=2)
    devices = {
        resource: {id_: one.numa for id_, one in found.items() if one.letter == letter}
        for resource, letter in ((NVIDIA, "G"), (VF, "N"))
    }
    return Hardware(root, devices, {}, {name: SOURCES[name] for name in devices})


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    with equipped_node(
        tools, scratch, numa_nodes=2, options=KubeletOptions(), logs=logs, equip=xe9680
    ) as site:
        if site.node.kubelet.minor < FALLS_BACK_FROM_MINOR:
            pytest.skip("this kubelet has no Pods API")
        plugin = SharedRdmaPlugin(site.node.kubelet.device_plugins, site.hardware.root / "sys", PORTS)
        with plugin.serving():
            plugin.register()
            site.node.wait_for_devices(SHARED, SHARES)
            yield site


@contextlib.contextmanager
def vendors(site: EquippedNode, directory: Path, relay: dict[str, object]) -> Iterator[Daemon]:
    """Run the daemon, and the vendors' plugins with their sockets in the directory."""
    settings = {**SETTINGS, "resources": [], "relay": relay, "pollInterval": "500ms"}
    with contextlib.ExitStack() as stack:
        daemon = stack.enter_context(
            site.daemon("most-allocated", pods_api=True, settings=settings, wait=False)
        )
        for vendor in (NVIDIA_PLUGIN, SRIOV):
            until((directory / "kubelet.sock").exists, "a socket to register at", detail=daemon.tail)
            plugin = PersonaProcess(vendor, directory, site.node.folder)
            devices = site.hardware.devices[vendor.resource]
            plugin.set_devices([Device(id_, (node,)) for id_, node in devices.items()])
            stack.callback(plugin.kill)
            plugin.start()
        site.wait_registered(daemon)
        daemon.wait_ready()

        def serves() -> bool:
            located = {id_ for one in daemon.page("/topology")["devices"] for id_ in one["ids"]}
            return all(
                located >= ids.keys() and f'numaplace_registered{{resource="{name}"}} 1' in daemon.metrics()
                for name, ids in site.hardware.devices.items()
            )

        until(serves, "numaplace to relay and locate the devices", detail=daemon.tail)
        yield daemon


def redirected(site: EquippedNode):
    directory = site.node.folder / "np/device-plugins"
    return vendors(site, directory, {"directory": str(directory), "accept": ["*"]})


def attached(site: EquippedNode):
    # The daemon learns the kubelet's version from its process.
    pid = trusted_listener(site.node.kubelet.device_plugins / "kubelet.sock")
    (site.hardware.root / f"proc/{pid}").symlink_to(f"/proc/{pid}")
    return vendors(site, site.node.kubelet.device_plugins, {"attach": True})


def job(gpus: int, network: str) -> Pod:
    return Pod.of(unique("train"), {NVIDIA: gpus, network: gpus if network == VF else 1})


def small_jobs() -> list[Pod]:
    return [job(gpus, network) for gpus in (1, 2) for network in (VF, SHARED)]


def assert_true(site: EquippedNode, pods: list[Pod]) -> None:
    listed = site.node.held()
    for pod in pods:
        for name in pod.lasting_containers:
            held = listed[pod.name][name].devices
            right = expected(site.hardware.root, held[NVIDIA], held.get(VF, PORTS))
            assert ours(site.node.given(pod.name, name).env) == right


def test_own_devices_one_by_one_and_in_a_burst(site: EquippedNode) -> None:
    with site.daemon("most-allocated", pods_api=True, settings=SETTINGS) as daemon:
        for run, pods in (
            (run_one_by_one, [job(8, VF)]),
            (run_one_by_one, [job(8, SHARED)]),
            (run_one_by_one, small_jobs()),
            (run_burst, [*small_jobs(), job(1, VF), job(1, SHARED)]),
        ):
            site.node.clear()
            run(site.node, pods)
            assert_true(site, pods)
        assert "numaplace_variables_omitted_total{" not in daemon.metrics()


@pytest.mark.parametrize("serving", [redirected, attached])
def test_vendors_devices_in_a_burst(site: EquippedNode, serving) -> None:
    with serving(site) as daemon:
        run_burst(site.node, pods := small_jobs())
        assert_true(site, pods)
        assert "numaplace_variables_omitted_total{" not in daemon.metrics()


class WithOwnVariable(Container):
    def manifest(self) -> dict[str, object]:
        own = {"env": [{"name": "NUMAPLACE_GPU_CPUS", "value": "1"}], "securityContext": {"privileged": True}}
        return super().manifest() | own


def test_init_containers_the_hosts_network_and_a_restart_without_the_daemon(site: EquippedNode) -> None:
    pair, root = {NVIDIA: 1, VF: 1}, site.hardware.root
    several = Pod(
        unique("several"),
        (Container("a", pair), Container("b", pair)),
        (Container("check", pair, ends=True),),
    )
    on_host = Pod(unique("host"), (WithOwnVariable(limits={NVIDIA: 2}),))
    with site.daemon("most-allocated", pods_api=True, settings=SETTINGS) as daemon:
        run_burst(site.node, [several, on_host])
        assert_true(site, [several])
        # The first container reuses the devices of the init container.
        assert ours(site.node.given(several.name, "check").env) == ours(
            site.node.given(several.name, "a").env
        )
        right = expected(root, site.node.held()[on_host.name]["main"].devices[NVIDIA], PORTS) | {"CPUS": "1"}
        assert ours(site.node.given(on_host.name, "main").env) == right

        daemon.kill()
        site.node.crash(on_host.name)
        until(lambda: site.node.times_created(on_host.name, "main") == 2, "the container to restart")
        assert ours(site.node.given(on_host.name, "main").env) == right
