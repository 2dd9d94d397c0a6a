"""Schedulers are told what is free on each NUMA node, as soon as it changes."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from cluster_site import NODE, PATH, attributes, created, env_of, free
from daemon_site import GPU, GPUS_PER_NODE, VF, Served, Site, http_anywhere, until
from doubles.apiserver import FakeApiServer
from gated_site import gated, steered_turn
from numaplace.core.state.pods_fingerprint import fingerprint
from numaplace.daemon.features.nrt import publisher as topology_publisher
from numaplace.daemon.features.nrt.objects import OBJECTS
from numaplace.util.slices import at_once
from steering_site import gpu_site, hidden

FINGERPRINT = "nodeTopologyPodsFingerprint"
ON = {"nodeResourceTopology": True}
EFFECTIVE = {"cluster": {**ON, "nodeResourceTopologyPolicy": "effective"}}


@asynccontextmanager
async def publishing(
    site: Site, api: FakeApiServer, policy: str = "single-numa-node", **changes: Any
) -> AsyncIterator[Served]:
    file = site.kubelet_file(topologyManagerPolicy=policy, topologyManagerScope="pod")
    kubelet = {**site.document()["kubelet"], "configFile": str(file)}
    changes = {"cluster": ON, "kubelet": kubelet, "http": http_anywhere(), **changes}
    async with site.serving(env=env_of(site, api), **changes) as served:
        yield served


def shows(api: FakeApiServer, *pods: str) -> bool:
    """Return whether the zones account for exactly these pods."""
    expected = at_once(fingerprint([("default", one) for one in pods]))
    return attributes(api).get(FINGERPRINT) == expected


async def test_a_grant_is_in_the_zones_at_once(site: Site, api: FakeApiServer) -> None:
    async with publishing(site, api) as served:
        await until(lambda: shows(api))
        assert attributes(api).items() >= {
            ("topologyManagerPolicy", "single-numa-node"),
            ("topologyManagerScope", "pod"),
            ("topologyManagerMaxNUMANodes", "8"),
            ("nodeTopologyPodsFingerprintMethod", "with-exclusive-resources"),
        }
        assert free(api, GPU) == [GPUS_PER_NODE] * 2
        assert free(api, "cpu") == [8, 8]
        created(api, "p", {GPU: 1})
        await until(lambda: FINGERPRINT not in attributes(api), "a pod is on its way")
        (node,) = await site.nodes("p", {GPU: 1})
        left = [GPUS_PER_NODE - (one == node) for one in (0, 1)]
        await until(lambda: free(api, GPU) == left)
        created(api, "p", {GPU: 1}, phase="Running")
        created(api, "sleeper", {}, phase="Running")
        await until(lambda: shows(api, "p"))
        _, page = await served.page("/node-resource-topology")
        assert json.loads(page) == {"problem": "", "advice": "", "otherProducer": ""}
        assert served.count("numaplace_node_resource_topology_writes_total", result="written") >= 3


@pytest.mark.parametrize(
    ("policy", "changes", "published"),
    [
        ("none", {}, ("none", "pod")),
        ("none", EFFECTIVE, ("best-effort", "container")),
        ("none", {**EFFECTIVE, "resources": [], "wait": False}, ("none", "pod")),
        ("restricted", EFFECTIVE, ("restricted", "pod")),
    ],
)
async def test_the_effective_policy_differs_where_only_numaplace_aligns(
    site, api, policy, changes, published
):
    async with publishing(site, api, policy, **changes):
        await until(lambda: shows(api))
        created(api, "causes-another-write", {VF: 1})
        await until(lambda: not shows(api))
        found = attributes(api)
        assert (found["topologyManagerPolicy"], found["topologyManagerScope"]) == published


async def test_pods_that_have_ended_count_as_long_as_they_exist(site: Site, api: FakeApiServer) -> None:
    """Schedulers count them, although kubelets list none."""
    created(api, "refused", {VF: 1}, phase="Failed")
    created(api, "sleeper", {}, phase="Succeeded")
    async with publishing(site, api, cluster={**ON, "podsFingerprint": "all"}):
        await until(lambda: shows(api, "refused", "sleeper"))
        api.delete("default", "sleeper")
        await until(lambda: shows(api, "refused"))


async def test_withheld_topology_is_in_the_zones(root: Path, api: FakeApiServer) -> None:
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api), cluster=ON) as served:
        await steered_turn(site, served)
        await until(lambda: free(api, GPU) == [GPUS_PER_NODE - 1, GPUS_PER_NODE])
        await served.listed(3)
        assert (hidden(site, GPU), free(api, GPU)) == ({0}, [GPUS_PER_NODE - 1, GPUS_PER_NODE])


async def test_another_producer(site: Site, api: FakeApiServer) -> None:
    async with publishing(site, api) as served:
        await until(lambda: shows(api))
        found = api.objects.by_path[PATH]
        api.objects.replace(PATH, {**found, "zones": []})
        created(api, "p", {}, phase="Running")
        await site.nodes("p", {VF: 1})
        (line,) = await until(lambda: served.log.troubles)
        assert line["reason"] == "an unknown client also writes it"
        assert "stop the other producer" in line["advice"]
        assert served.count("numaplace_node_resource_topology_writes_total", result="other-producer") == 1
        assert json.loads((await served.page("/node-resource-topology"))[1])["otherProducer"]
        assert await site.nodes("q", {VF: 1})
    assert api.objects.by_path[PATH]["zones"] == []


async def test_without_the_definition_pods_are_placed_all_the_same(site: Site, api: FakeApiServer) -> None:
    api.refuse["objects"] = 404
    async with publishing(site, api) as served:
        (line,) = await until(lambda: served.log.troubles)
        assert "CustomResourceDefinition" in line["advice"]
        assert await site.nodes("p", {VF: 1})


async def test_it_is_off_by_default(site: Site, api: FakeApiServer) -> None:
    async with site.serving(env=env_of(site, api)) as served:
        await served.listed(2)
    assert not api.objects.by_path


async def test_a_resource_in_no_zone_makes_the_fingerprint_cover_all_pods(site, api):
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"metadata": {"uid": "node-uid"}}
    created(api, "fuse", {"example.com/fuse": 1}, phase="Succeeded")
    created(api, "sleeper", {}, phase="Succeeded")
    async with publishing(site, api):
        await until(lambda: shows(api, "fuse", "sleeper"))
        assert attributes(api)[f"{FINGERPRINT}Method"] == "all"
        api.delete("default", "fuse")
        await until(lambda: shows(api))
        assert attributes(api)[f"{FINGERPRINT}Method"] == "with-exclusive-resources"
    assert api.objects.by_path[PATH]["metadata"]["ownerReferences"][0]["uid"] == "node-uid"


async def test_a_change_is_written_three_times_and_then_only_verified(site, api, monkeypatch):
    """The repeats make a scheduler retry its unschedulable pods."""
    times = partial(topology_publisher.PublisherTimes, settle=0.01, least=0, again=(0.01, 0.01), verify=0.02)
    monkeypatch.setattr(topology_publisher, "PublisherTimes", times)

    def calls():
        return " ".join(method for method, path, _ in api.requests if path.startswith(OBJECTS))

    async with publishing(site, api):
        await until(lambda: shows(api) and calls().endswith("GET GET GET"))
        api.requests.clear()
        del api.objects.by_path[PATH]
        await until(lambda: shows(api) and calls().endswith("GET GET GET"))
        assert calls().partition("POST")[2].count("PUT") == 2
