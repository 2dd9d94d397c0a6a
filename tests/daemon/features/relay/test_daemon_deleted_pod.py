"""The daemon's pod is deleted, under a kubelet that gets a further stream from each hand-back."""

import asyncio
import time

import pytest
from attach_site import attach_site
from cluster_site import NODE
from daemon_site import GPU, until
from numaplace.adapters.kubelet.attach_records import record_files
from numaplace.daemon.apiserver import replacement
from personas import NVIDIA
from waiting import LIMIT_SECONDS

GRACE_SECONDS = 15


@pytest.fixture
async def node(site, api, monkeypatch):
    monkeypatch.setattr("numaplace.adapters.kubelet.plugin.service.NO_PODS_SECONDS", 0.1)
    async with attach_site(site, api) as made:
        made.set_version("v1.34.3")
        yield made


def stamp(seconds_from_now):
    return time.strftime("%FT%TZ", time.gmtime(time.time() + seconds_from_now))


def daemon_pod(name, *, owner="numaplace", revision="1", age_seconds=0, is_deleted=False, **metadata):
    metadata = {"namespace": "numaplace", "name": name, "uid": name, **metadata}
    metadata |= {"labels": {"controller-revision-hash": revision}, "creationTimestamp": stamp(-age_seconds)}
    if owner:
        metadata["ownerReferences"] = [{"kind": "DaemonSet", "name": owner, "uid": owner, "controller": True}]
    if is_deleted:
        metadata |= {"deletionTimestamp": stamp(GRACE_SECONDS), "deletionGracePeriodSeconds": GRACE_SECONDS}
    spec = {"nodeName": NODE, "containers": [{"name": "numaplace", "image": "x"}]}
    return {"metadata": metadata, "spec": spec, "status": {"phase": "Running"}}


def opened_streams(plugin):
    return [call.method for call in plugin.service.calls].count("ListAndWatch")


async def test_the_replacement_takes_over_without_a_further_stream(node, monkeypatch):
    """The signal arrives before the watch shows the deletion or the replacement."""
    monkeypatch.setattr(replacement, "REPLACEMENT_SECONDS", LIMIT_SECONDS)
    plugin = await node.vendor(NVIDIA)
    for name, following in ("ab", "bc"):
        node.api.put(daemon_pod(name, age_seconds=60))
        async with node.serving(own_pod=name) as served:
            await node.attached(GPU)
            draining = asyncio.create_task(served.node.drain())
            await asyncio.sleep(0)
            node.api.put(daemon_pod(name, age_seconds=60, is_deleted=True))
            node.api.put(daemon_pod(following))
            await draining
        node.api.delete("numaplace", name)
        await node.site.admit(f"after-{name}", {GPU: 1})
    async with node.serving(own_pod="c"):
        await node.attached(GPU)
        assert opened_streams(plugin) == 1
        await plugin.kill()
        await until(lambda: not node.kubelet.allocatable(GPU), "the report of the plugin's exit")


@pytest.mark.parametrize(
    ("own", "other"),
    [
        pytest.param({}, {"owner": "exporter"}, id="removal"),
        pytest.param({}, {"namespace": "other"}, id="another-release"),
        pytest.param({}, {"revision": "2"}, id="replaced-by-a-rollout-that-may-be-stuck"),
        pytest.param({}, {"age_seconds": 30}, id="an-older-pod-has-not-started"),
        pytest.param({}, {"is_deleted": True}, id="the-replacement-is-deleted-too"),
        pytest.param({"is_deleted": False}, {}, id="only-the-container-stops"),
        pytest.param({"owner": ""}, {"owner": ""}, id="bare-pods"),
    ],
)
async def test_without_a_replacement_the_kubelet_notices_the_plugins_exit(node, monkeypatch, own, other):
    monkeypatch.setattr(replacement, "REPLACEMENT_SECONDS", 0.05)
    plugin = await node.vendor(NVIDIA)
    node.api.put(daemon_pod("own", **{"age_seconds": 60, "is_deleted": True} | own))
    node.api.put(daemon_pod("other", **other))
    async with node.serving(own_pod="own") as served:
        await node.attached(GPU)
        await until(lambda: len(served.node.services.cluster.specs.pods) == 2)
        await served.node.drain()
    assert not record_files(node.kubelet.device_plugins_dir)
    # A first list that the kubelet reads only after the exit would bring the devices back.
    await until(lambda: opened_streams(plugin) == 2, "the stream of the hand-back")
    await node.site.admit("alone", {GPU: 1})
    await plugin.kill()
    await until(lambda: not node.kubelet.allocatable(GPU))


async def test_an_exit_does_not_wait_under_a_kubelet_that_needs_no_hand_back(node, monkeypatch):
    monkeypatch.setattr(replacement, "REPLACEMENT_SECONDS", None)
    node.set_version("v1.37.2")
    await node.vendor(NVIDIA)
    async with node.serving(own_pod="own") as served:
        await node.attached(GPU)
        await asyncio.wait_for(served.node.drain(), LIMIT_SECONDS)
