"""``simulate --from-node``: a node's scenario begins as the node is."""

import asyncio
import io
import json
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from doubles.apiserver import FakeApiServer
from doubles.host import FakeHost
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.config.yamlfile.document import yaml_text
from numaplace.demo.emulator import KubeletEmulator
from numaplace.demo.emulator.values import ContainerSpec, PodSpec
from smallplugin import GIB, VF, SmallPlugin
from yaml_text import read_yaml

PAGES = "hugepages-2Mi"
KUBELET = """
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
clusterDomain: cluster.local
topologyManagerPolicy: restricted
cpuManagerPolicy: static
memoryManagerPolicy: Static
reservedSystemCPUs: "0"
systemReserved: {memory: 2Gi}
evictionHard: {memory.available: 0%}
reservedMemory:
  - {numaNode: 0, limits: {memory: 1Gi}}
  - {numaNode: 1, limits: {memory: 1Gi}}
"""


def write_host(root: Path) -> FakeHost:
    """The emulated node's files; each NUMA node keeps 1 GiB."""
    host = FakeHost(root / "host")
    for node, cpus in ((0, "0-3"), (1, "4-7")):
        distances = (10, 21) if node == 0 else (21, 10)
        host.numa_node(node, cpus=cpus, memory_bytes=5 * GIB + (64 << 20), distances=distances)
        host.tree.file(f"sys/devices/system/node/node{node}/hugepages/hugepages-2048kB/nr_hugepages", "32")
    return host


@pytest.fixture
def config(root: Path, kubelet: KubeletEmulator) -> Path:
    host = write_host(root)
    document = {
        "strategy": "least-allocated",
        "weights": f"{VF}=5",
        "kubelet": {
            "devicePluginDirectory": str(kubelet.device_plugins_dir),
            "podResourcesSocket": str(kubelet.pod_resources_socket),
            "podsSocket": str(kubelet.pods_socket),
            "configFile": str(root / "kubelet.yaml"),
        },
        "host": {"sysfs": str(host.roots.sysfs), "procfs": str(host.roots.procfs), "deviceInfoDirectory": ""},
        "http": {"address": ""},
    }
    file = root / "numaplace.yaml"
    file.write_text(yaml_text(document))
    return file


def forget_pods_api(config: Path, kubelet: KubeletEmulator) -> None:
    config.write_text(config.read_text().replace(str(kubelet.pods_socket), "/nonexistent/pods.sock"))


async def run(*argv: str, env: Mapping[str, str] | None = None) -> str:
    console = Console(out=io.StringIO(), err=io.StringIO(), env=env or {})
    code = await asyncio.to_thread(main, argv, console)
    assert code == 0, console.err.getvalue()
    return console.out.getvalue()


async def fill(kubelet: KubeletEmulator) -> None:
    pinned = ContainerSpec("main", {VF: 1}, cpus=2, memory_bytes=GIB, hugepages_bytes={PAGES: 32 << 20})
    wide = ContainerSpec("main", {VF: 2}, cpus=1, memory_bytes=2 * GIB)
    beside = ContainerSpec("log")
    assert (await kubelet.admit(PodSpec("ml", "train", (pinned, beside)), affinity=0b10)).admitted
    assert (await kubelet.admit(PodSpec("default", "wide", (wide,)), affinity=0b01)).admitted
    assert (await kubelet.admit(PodSpec("default", "web", (beside,)))).admitted


def in_use(inspected: str) -> dict[tuple[str, int], tuple[int, int]]:
    return {
        (resource["name"], node["id"]): (node["allocatable"], node["allocated"])
        for resource in json.loads(inspected)["resources"]
        for node in resource["numaNodes"]
    }


def in_scenario(simulated: str) -> dict[tuple[str, int], tuple[int, int]]:
    return {
        (name, node["id"]): (amount, node["allocated"][name])
        for node in json.loads(simulated)["node"]["numaNodes"]
        for name, amount in node["allocatable"].items()
    }


@pytest.mark.parametrize("known", [True, False])
async def test_the_scenario_begins_as_the_node_is(
    root: Path, kubelet: KubeletEmulator, plugin: SmallPlugin, config: Path, *, known: bool
) -> None:
    if known:
        (root / "kubelet.yaml").write_text(KUBELET)
    else:
        forget_pods_api(config, kubelet)
    await fill(kubelet)
    written = await run("simulate", "--from-node", "--config", str(config))
    file = root / "node.yaml"
    file.write_text(written)
    node = in_use(await run("inspect", "--config", str(config), "-o", "json"))
    assert node[VF, 1][1] == 1
    assert in_scenario(await run("simulate", str(file), "-o", "json")) == node
    assert "starts in a different state" not in written
    for text in ("Pod requests are not known", "The kubelet's configuration is not known"):
        assert (text in written) is not known
    found = read_yaml(written)
    assert found["kubelet"].get("topologyManagerPolicy") == ("restricted" if known else None)
    assert found["placement"] == {
        "strategy": "least-allocated",
        "enforcement": "preferred",
        "weights": f"{VF}=5",
        "resources": [{"name": VF, "relay": {}}],
    }
    assert [one["name"] for one in found["running"]] == ["web", "wide", "train"]


@pytest.fixture
def server(root: Path) -> Iterator[FakeApiServer]:
    """An API server that knows the node's pods and its kubelet's configuration."""
    api = FakeApiServer()
    amounts = {"cpu": "1", "memory": "2Gi", VF: "2"}
    for namespace, name, limits in (("default", "wide", amounts), ("default", "web", {"cpu": "500m"})):
        container = {"name": "main" if name == "wide" else "log", "resources": {"limits": limits}}
        metadata = {"namespace": namespace, "name": name, "uid": name}
        api.put({"metadata": metadata, "spec": {"nodeName": "n1", "containers": [container]}})
    api.kubelets["n1"] = read_yaml(KUBELET)
    with api.serving() as url:
        user = {"name": "u", "user": {"token": "t"}}
        cluster = {"name": "k", "cluster": {"server": url}}
        context = {"name": "c", "context": {"cluster": "k", "user": "u"}}
        document = {"current-context": "c", "clusters": [cluster], "contexts": [context], "users": [user]}
        (root / "kubeconfig").write_text(yaml_text(document))
        yield api


@pytest.mark.parametrize("refused", ["", "configz", "list"])
async def test_what_is_missing_is_read_from_the_api_server(
    root: Path,
    kubelet: KubeletEmulator,
    plugin: SmallPlugin,
    config: Path,
    server: FakeApiServer,
    refused: str,
) -> None:
    forget_pods_api(config, kubelet)
    await fill(kubelet)
    server.refuse[refused] = 403
    env = {"KUBECONFIG": str(root / "kubeconfig"), "NODE_NAME": "n1"}
    written = await run("simulate", "--from-node", "--config", str(config), env=env)
    assert written.startswith("# n1 as it was")
    assert ("From configz of node n1." in written) is (refused != "configz")
    web = next(one for one in read_yaml(written)["running"] if one["name"] == "web")
    assert web["containers"][0].get("cpu") == (None if refused == "list" else "500m")
    assert "starts in a different state" not in written


async def test_reservations_that_do_not_fit_are_replaced(
    root: Path, kubelet: KubeletEmulator, plugin: SmallPlugin, config: Path
) -> None:
    (root / "kubelet.yaml").write_text(KUBELET.replace('"0"', '"0,1"'))
    written = await run("simulate", "--from-node", "--config", str(config))
    assert "reservations differ from that configuration" in written
    assert read_yaml(written)["kubelet"]["reservedSystemCPUs"] == "0"


async def test_a_step_can_be_added(
    root: Path, kubelet: KubeletEmulator, plugin: SmallPlugin, config: Path
) -> None:
    await fill(kubelet)
    file = root / "node.yaml"
    written = await run("simulate", "--from-node", "--config", str(config))
    assert written.endswith("steps:\n")
    file.write_text(f"{written}  - delete: ml/train\n")
    after = in_scenario(await run("simulate", str(file), "-o", "json"))
    assert after[VF, 1] == (2, 0)
    assert after["cpu", 1] == (4, 0)
