"""docs/kind.md: its device plugin and pods do what it says, with the real daemon and an emulated kubelet."""

import asyncio
import shutil
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from attach_site import AttachSite, attach_site
from daemon_site import Site
from docs.doc_commands import excerpts, shows
from doubles.apiserver import FakeApiServer
from doubles.host import FakeHost
from numaplace.core.model.names import ResourceName
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import KubeletEmulator
from numaplace.demo.emulator.values import ContainerSpec, EmulatedNode, PodSpec
from yaml_text import read_all_yaml

DOCS = Path(__file__).resolve().parents[2] / "docs"
KIND = DOCS / "examples/kind"
GPU = ResourceName("nvidia.com/gpu")
LAPTOP = EmulatedNode(NumaTopology((0,), {0: frozenset(range(4))}), memory_bytes={0: 2**33})


@pytest.fixture
async def node(root: Path, api: FakeApiServer) -> AsyncIterator[AttachSite]:
    """The tutorial's node with its device plugin; no daemon yet."""
    host = FakeHost(root / "host")
    shutil.copytree(KIND / "numa", host.roots.sysfs / "devices/system", dirs_exist_ok=True)
    kubelet = KubeletEmulator(root, LAPTOP)
    async with kubelet, attach_site(Site(root, host, kubelet, {}), api) as site:
        plugin = await asyncio.create_subprocess_exec(
            sys.executable, KIND / "gpu_plugin.py", kubelet.device_plugins_dir
        )
        try:
            await kubelet.wait_registered(GPU, count=8, timeout_seconds=60)
            yield site
        finally:
            plugin.kill()
            await plugin.wait()


async def run_pods(kubelet: KubeletEmulator, *files: str) -> dict[str, str]:
    """Admit the files' pods and delete them again. Return each pod's GPUs, as it would print them."""
    pods, gpus = [], {}
    for file in files:
        for manifest in read_all_yaml((KIND / file).read_text()):
            (container,) = manifest["spec"]["containers"]
            name, limits = manifest["metadata"]["name"], container["resources"]["limits"]
            pods.append(PodSpec("default", name, (ContainerSpec("main", limits),)))
            admission = await kubelet.admit(pods[-1])
            gpus[name] = ",".join(sorted(admission.containers["main"][GPU]))
    for pod in pods:
        await kubelet.remove(pod)
    return gpus


def is_split(gpus: str) -> bool:
    return "numa0" in gpus and "numa1" in gpus


async def test_the_plugin_alone_splits_the_large_pod_only_after_the_small_ones(node: AttachSite) -> None:
    alone = await run_pods(node.kubelet, "large-pod.yaml")
    together = await run_pods(node.kubelet, "small-pods.yaml", "large-pod.yaml")
    assert not is_split(alone["large"])
    assert is_split(together["large"])


async def test_with_numaplace_the_small_pods_leave_a_numa_node_to_the_large_one(node: AttachSite) -> None:
    async with node.serving(strategy="most-allocated"):
        await node.attached(GPU)
        gpus = await run_pods(node.kubelet, "small-pods.yaml", "large-pod.yaml")
    logs = "\n".join(f"{pod} {gpus[pod]}" for pod in sorted(gpus))
    (promised,) = [shown for command, shown in excerpts(DOCS / "kind.md") if shown and "logs" in command]
    assert shows(logs, promised), logs
