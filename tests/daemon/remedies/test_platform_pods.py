"""A node on which PodResources lists the reserved CPUs for platform pods, as on StarlingX."""

import pytest
from daemon_site import GPU
from described_node import described_node
from numaplace.core.model.names import MARKER
from numaplace.demo.emulator.managers import ResourceManagers

NODE = {
    "config": {"strategy": "least-allocated"},
    "version": "v1.34.3",
    "kubelet": {
        "topologyManagerPolicy": "best-effort",
        "cpuManagerPolicy": "static",
        "reservedSystemCPUs": "0",
    },
    "pods": {
        "dns": {},
        "proxy": {},
        "du-0": {GPU: 1, "cpu": 2, MARKER: 1},
        "du-1": {GPU: 1, "cpu": 2, MARKER: 1},
    },
}


@pytest.fixture(autouse=True)
def _platform_pods(monkeypatch):
    exclusive = ResourceManagers.cpus
    monkeypatch.setattr(ResourceManagers, "cpus", lambda *arguments: exclusive(*arguments) or frozenset({0}))


async def test_the_node_is_steered_and_assessed(root):
    async with described_node(root, NODE) as node:
        inspected, inspection = await node.document("inspect"), await node.text("inspect")
        scenario = await node.document("simulate", "--from-node")
        [group] = (await node.document("assess"))["groups"]
    cpus = {pod["name"]: pod["containers"][0]["cpus"] for pod in inspected["pods"]}
    assert (cpus.get("dns", []), cpus["du-0"], cpus["du-1"]) == ([], [1, 2], [8, 9])
    assert "reserved for the system" not in inspection
    held = [one["cpus"] for pod in scenario["running"] for one in pod.get("holds", ()) if "cpus" in one]
    assert sorted(held) == ["1-2", "8-9"]
    assert (group["containers"], group["replayedNodes"]) == (2, group["nodes"])
