"""Remedies for the findings of ``doctor`` about input beyond the daemon's limits."""

from cluster_site import NODE
from described_node import assert_remedied, described_node
from dra_objects import NUMA, entry, resource_slice
from numaplace.adapters.apiserver.budget import SHARE_BYTES, Share
from numaplace.core.model.pod_size import MAX_CONTAINERS
from waiting import until

DROPPED, DROPPED_METRIC = "cluster objects-dropped", "numaplace_cluster_dropped_objects"


def bound_pod(name, *, containers=1):
    spec = {"nodeName": NODE, "containers": [{"name": f"c{number}"} for number in range(containers)]}
    return {"metadata": {"namespace": "default", "name": name, "uid": name}, "spec": spec}


async def test_deleting_an_oversized_pod(root):
    async with described_node(root) as node:
        node.api.put(bound_pod("oversized", containers=MAX_CONTAINERS + 1))
        await node.served.shows(1, DROPPED_METRIC)
        before = await node.warnings()
        node.api.delete("default", "oversized")
        await node.served.shows(0, DROPPED_METRIC)
        assert_remedied(DROPPED, "oversized pods", before=before, after=await node.warnings())


async def test_a_restart_reads_the_pod_that_a_deleted_one_had_displaced(root, monkeypatch):
    monkeypatch.setitem(SHARE_BYTES, Share.LARGE_SPECS, 100_000)  # Enough for one of these pods.
    async with described_node(root) as node:
        for name in ("large", "displaced"):
            node.api.put(bound_pod(name, containers=100))
        await node.served.shows(1, DROPPED_METRIC)
        node.api.delete("default", "large")
        await until(lambda: not node.served.knows("large"))
        before = await node.warnings()
    async with described_node(root, {"objects": [bound_pod("displaced", containers=100)]}) as node:
        assert node.served.knows("displaced")
        assert_remedied(DROPPED, "restart the daemon", before=before, after=await node.warnings())


async def test_deleting_a_dropped_resource_slice(root, monkeypatch):
    monkeypatch.setitem(SHARE_BYTES, Share.SLICES, 20_000)
    driver = "gpu.example.com"
    async with described_node(root, {"draDrivers": [driver]}) as node:
        devices = [entry(f"unused-{number}", {NUMA: 0}) for number in range(128)]
        node.api.put(resource_slice(devices, name="unused", driver="unused.example.com"))
        await node.served.shows(1, DROPPED_METRIC)
        before = await node.warnings()
        node.api.delete("", "unused", kind="ResourceSlice")
        await node.served.shows(0, DROPPED_METRIC)
        assert_remedied(DROPPED, "unused resourceslices", before=before, after=await node.warnings())
