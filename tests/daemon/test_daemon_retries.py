"""The daemon learns of a failed pod from the API server, and its retry gets other devices."""

import json
import re
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from cluster_site import NODE, connected, created, env_of, known, settled
from daemon_site import GPU, MACHINE, SOURCES, VF, build_site, http_anywhere, pod, until
from doubles.runtime import FakeRuntime
from dra_objects import NUMA, claim, device_class, entry, resource_slice
from gated_site import gated, in_turn
from nri_site import PATIENT_RUNTIME, Node
from numaplace.adapters.host.host import parse_cpulist
from numaplace.core.state.doubts import DOUBT_SECONDS
from numaplace.demo.emulator import ContainerSpec
from steering_site import steering_site

PACK = {"strategy": "most-allocated"}
FAILED = {"phase": "Failed"}
DELETED = {"deletionTimestamp": "2026-01-01T00:10:00Z"}
CRASH = {"terminated": {"exitCode": 1, "finishedAt": "2026-01-01T00:09:00Z"}}


async def start(site, api, served, name, devices):
    created(api, name, devices)
    await known(served, name)
    return await site.admit(name, devices)


async def end(site, api, served, name, status, **metadata):
    """End the pod in the kubelet, report its status, and delete it at once."""
    await site.kubelet.remove(pod(name))
    metadata |= {"namespace": "default", "name": name, "uid": f"uid-{name}"}
    api.put({"metadata": metadata, "spec": {"nodeName": NODE, "containers": []}, "status": status})
    api.delete("default", name)
    await until(lambda: not served.knows(name))


async def placed_event(api, name, reason="NUMAPlaced"):
    def found():
        events = map(str, [*api.events.values()])
        return next((one for one in events if f"uid-{name}" in one and reason in one), "")

    return await until(found)


@pytest.mark.parametrize(("resource", "others"), [(GPU, 3), (VF, 7)])
@pytest.mark.parametrize(
    ("status", "metadata", "escapes"),
    [
        pytest.param(FAILED, {}, True, id="failed"),
        pytest.param({"phase": "Succeeded"}, {}, False, id="succeeded"),
        pytest.param(FAILED, DELETED, False, id="deleted"),
        pytest.param(
            {"phase": "Running", "containerStatuses": [{"lastState": CRASH}]},
            DELETED,
            True,
            id="deleted in a crash loop",
        ),
        pytest.param({**FAILED, "reason": "Evicted"}, {}, False, id="evicted"),
        pytest.param({**FAILED, "reason": "UnexpectedAdmissionError"}, {}, False, id="rejected"),
        pytest.param({"phase": "Running"}, {}, False, id="deleted by force"),
    ],
)
async def test_only_a_pod_that_fails_by_itself_counts(site, api, resource, others, status, metadata, escapes):
    async with connected(site, api, **PACK) as served:
        await start(site, api, served, "others", {resource: others})
        assert site.nodes_of(await start(site, api, served, "first", {resource: 1})) == {0}
        await end(site, api, served, "first", status, **metadata)
        assert site.nodes_of(await start(site, api, served, "retry", {resource: 1})) == {int(escapes)}


async def test_only_the_job_that_has_failed_twice_is_split(site, api):
    async with connected(site, api, **PACK) as served:

        async def numa_nodes(name, job, status):
            owners = [{"kind": "Job", "name": job, "uid": f"uid-{job}", "controller": True}]
            metadata = {"namespace": "default", "name": name, "uid": f"uid-{name}", "ownerReferences": owners}
            containers = [{"name": "main", "resources": {"limits": {GPU: "2"}}}]
            api.put({"metadata": metadata, "spec": {"nodeName": NODE, "containers": containers}})
            await known(served, name)
            found = site.nodes_of(await site.admit(name, {GPU: 2}))
            await settled(served)
            await placed_event(api, name, "NUMA")
            await end(site, api, served, name, status)
            return found

        for name, gpus in (("two", 2), ("three", 3)):
            await start(site, api, served, name, {GPU: gpus})
        assert [await numa_nodes(name, "train", FAILED) for name in "ab"] == [{0}, {0}]
        assert await numa_nodes("c", "other", FAILED) == {0}
        assert await numa_nodes("d", "train", FAILED) == {0, 1}
        await placed_event(api, "d", "NUMADevicesAvoided")
    [event] = [one for one in api.events.values() if one["reason"] == "NUMADevicesAvoided"]
    assert event["type"] == "Warning"
    assert "failed 2 times in a row on this node (a, b). It avoids these GPUs or ports" in event["message"]


async def test_a_new_pod_gets_the_best_devices_from_the_time_that_the_warning_names(site, api):
    async with connected(site, api, **PACK) as served:
        for name, gpus in (("two", 2), ("three", 3)):
            await start(site, api, served, name, {GPU: gpus})
        for pause_seconds in (200, 100):
            await start(site, api, served, "bare", {GPU: 2})
            await end(site, api, served, "bare", FAILED)
            served.clock.skip(pause_seconds)
        assert site.nodes_of(await start(site, api, served, "bare", {GPU: 2})) == {0, 1}
        await settled(served)
        event = await placed_event(api, "bare", "NUMADevicesAvoided")
        assert re.search(r"\(bare\)\. It avoids .* had: 0000:\w\w:00\.0\. ", event)
        named = datetime.fromisoformat(re.search(r"again from (.{19}) UTC", event)[1]).replace(tzinfo=UTC)
        left_seconds = (named - datetime.now(UTC)).total_seconds()
        assert DOUBT_SECONDS - 400 < left_seconds <= DOUBT_SECONDS - 299
        await end(site, api, served, "bare", {"phase": "Running"})
        served.clock.skip(DOUBT_SECONDS - 300)
        assert site.nodes_of(await start(site, api, served, "bare", {GPU: 2})) == {0}


async def test_a_failure_during_a_break_of_the_watch_counts(site, api):
    async with connected(site, api, **PACK) as served:
        await start(site, api, served, "others", {GPU: 3})
        await start(site, api, served, "first", {GPU: 1})
        await site.kubelet.remove(pod("first"))
        with api.changed:
            created(api, "first", {GPU: 1}, phase="Failed")
            api.forget_history()
        await until(lambda: not served.knows("first"))
        assert site.nodes_of(await start(site, api, served, "retry", {GPU: 1})) == {1}


@pytest.fixture
def attracts(api):
    """Return a function that says whether the Node's labels attract pods with GPUs."""
    api.objects.create("/api/v1/nodes", {"metadata": {"name": NODE, "labels": {}}})
    nodes, path = api.objects.by_path, f"/api/v1/nodes/{NODE}"
    return lambda: "leftover.pack.ge-1.nvidia.com.numaplace.io/gpu" in nodes[path]["metadata"]["labels"]


async def test_the_gap_of_claimed_gpus_attracts_no_pod(site, api, attracts):
    api.put(resource_slice([entry(f"gpu-{n}", {NUMA: n // 4}) for n in range(8)]))
    api.put(device_class(GPU))
    own = [{"name": VF, **SOURCES[VF]}]
    async with connected(site, api, **PACK, resources=own, cluster={"fitLabels": True}) as served:
        for name, gpu in (("other", "gpu-0"), ("first", "gpu-1")):
            api.put(claim(name, {"gpu": gpu}))
            claims = [{"name": "c", "resourceClaimName": name}]
            main = {"name": "main", "resources": {"claims": [{"name": "c"}]}}
            spec = {"nodeName": NODE, "containers": [main], "resourceClaims": claims}
            api.put({"metadata": {"namespace": "default", "name": name, "uid": f"uid-{name}"}, "spec": spec})
        await until(lambda: served.node.services.state.now.claims.of(("default", "first"), "main"))
        await until(attracts)
        api.put({**api.pods["default", "first"], "status": FAILED})
        await until(lambda: not attracts())
        served.clock.skip(DOUBT_SECONDS)
        await until(attracts, "the time to run out")


async def test_the_labels_the_event_and_the_state_follow(site, api, attracts):
    async with connected(site, api, **PACK, cluster={"fitLabels": True}, http=http_anywhere()) as served:
        await start(site, api, served, "others", {GPU: 3})
        await start(site, api, served, "first", {GPU: 1})
        await until(attracts)
        await end(site, api, served, "first", FAILED)
        await until(lambda: not attracts())
        assert json.loads((await served.page("/state"))[1])["doubtful"] == {GPU: 1}
        await start(site, api, served, "retry", {GPU: 1})
        await settled(served)
        event = await placed_event(api, "retry")
        assert "NUMA 1, because hardware on which a pod has just failed came last" in event
        served.clock.skip(DOUBT_SECONDS)
        await until(attracts, "the time to run out")


async def test_steering_leads_a_retry_to_the_other_numa_node(root, api):
    site = steering_site(root)
    gate = {"metadata": {"namespace": "infra", "name": "gate", "uid": "g"}, "status": {"podIP": "127.0.0.1"}}
    api.put({**gate, "spec": {"serviceAccountName": "gate", "containers": []}})
    async with gated(site, env=env_of(site, api), **PACK) as served:

        async def run(name, gpus):
            admission = await in_turn(site, served, name, {GPU: gpus})
            created(api, name, {GPU: gpus}, phase="Running")
            await known(served, name)
            await served.listed(2)
            return site.nodes_of(admission)

        assert (await run("others", 3), await run("first", 1)) == ({0}, {0})
        await end(site, api, served, "first", FAILED)
        await served.listed(2)
        assert await run("retry", 1) == {1}


@pytest.mark.parametrize("init", [(), (ContainerSpec("init", {}),)], ids=["alone", "after an init container"])
async def test_exclusive_cpus_move_with_the_gpu(root, api, init):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    node = Node(site, FakeRuntime(root / "nri.sock", PATIENT_RUNTIME))

    async def run(name, gpus):
        compute = {"cpu": "1", "memory": "1Gi"}
        containers = {
            kind: [{"name": one, "resources": {"limits": limits}} for one in names]
            for kind, names, limits in (
                ("initContainers", [one.name for one in init], compute),
                ("containers", ["main"], {**compute, GPU: str(gpus)}),
            )
        }
        metadata = {"namespace": "default", "name": name, "uid": f"uid-{name}"}
        api.put({"metadata": metadata, "spec": {"nodeName": NODE, **containers}})
        await known(served, name)
        (container,) = await node.run_whole(
            pod(name, {GPU: gpus}, init_containers=init, uid=f"uid-{name}"), 1
        )
        (numa,) = node.numa_nodes(name)
        assert set(parse_cpulist(container.resources.cpus)) <= MACHINE.topology.cpus[numa]
        return numa, container

    serving = node.serving("exclusive", env=env_of(site, api), **PACK)
    async with site.kubelet, node.runtime.running(), serving as served:
        await run("others", 3)
        numa, container = await run("first", 1)
        await node.runtime.stop_container(container.id)
        await end(site, api, served, "first", FAILED)
        assert (numa, (await run("retry", 1))[0]) == (0, 1)
        await settled(served)
        event = await placed_event(api, "retry")
        assert "on which a pod has just failed came last" in event
