"""The usual training job on the layout of a Dell PowerEdge XE9680: a port under each GPU's switch."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.equipped import EquippedNode, equipped_node
from harness.flows import run_burst
from harness.hardware import NVIDIA, VF, xe9680
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.personas import PersonaProcess
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.core.model.device import Device
from personas import NVIDIA as NVIDIA_PLUGIN
from personas import SRIOV


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    with equipped_node(
        tools, scratch, numa_nodes=2, options=KubeletOptions(), logs=logs, equip=xe9680
    ) as site:
        yield site


@contextlib.contextmanager
def own(site: EquippedNode) -> Iterator[None]:
    with site.daemon("most-allocated", pods_api=True):
        yield


@contextlib.contextmanager
def relayed(site: EquippedNode) -> Iterator[None]:
    directory = site.node.folder / "np/device-plugins"
    settings = {"resources": [], "relay": {"directory": str(directory), "accept": ["*"]}}
    with contextlib.ExitStack() as stack:
        daemon = stack.enter_context(
            site.daemon("most-allocated", pods_api=True, settings=settings, wait=False)
        )
        until((directory / "kubelet.sock").exists, "numaplace to listen", detail=daemon.tail)
        for vendor, resource in ((NVIDIA_PLUGIN, NVIDIA), (SRIOV, VF)):
            assert vendor.resource == resource
            plugin = PersonaProcess(vendor, directory, site.node.folder)
            plugin.set_devices(
                [Device(id_, (node,)) for id_, node in site.hardware.devices[resource].items()]
            )
            stack.callback(plugin.kill)
            plugin.start()
        site.wait_registered(daemon)
        until(
            lambda: (
                {id_ for one in daemon.page("/topology")["devices"] for id_ in one["ids"]}
                == site.hardware.root_port_of.keys()
            ),
            "the devices to be located",
            detail=daemon.tail,
        )
        yield


@pytest.mark.parametrize("serving", [own, relayed])
def test_each_gpu_gets_the_port_of_its_switch(site: EquippedNode, serving) -> None:
    """The kubelet asks for each container's resources in random order."""
    with serving(site):
        for sizes in ([8], [1, 2, 4, 1]):
            pods = [Pod.of(unique("train"), {NVIDIA: size, VF: size}) for size in sizes]
            run_burst(site.node, pods)
            placed = site.placement()
            for pod, size in zip(pods, sizes, strict=True):
                gpus, vfs = (placed.ids(pod.name, resource) for resource in (NVIDIA, VF))
                assert len({site.hardware.port_of[one] for one in vfs}) == size
                root_port_of = site.hardware.root_port_of
                assert {root_port_of[one] for one in vfs} == {root_port_of[one] for one in gpus}
            site.node.clear()
