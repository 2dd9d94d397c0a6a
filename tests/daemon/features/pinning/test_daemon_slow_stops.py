"""A new NRI connection waits for stopping containers, so none opens beside a slowly terminating pod."""

import asyncio
import time
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from cluster_site import NODE, env_of
from daemon_site import MACHINE, VF, build_site, until
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node, page
from numaplace.adapters.apiserver.objects import Termination
from numaplace.api.nri import AWAITS_RUNTIME, AWAITS_STOP
from numaplace.daemon.apiserver.cluster import Cluster
from numaplace.daemon.endpoints import STARTING_SECONDS
from numaplace.daemon.features.pinning.slow_stops import SlowStops, slow_stops
from numaplace.daemon.handover import WAITING
from virtual_time import skip

MODULE = "numaplace.daemon.features.pinning.slow_stops"
DB = ("default", "db")


@pytest.fixture
async def node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.resources = (VF,)
    runtime = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


def put(api, *, name="db", grace=None, phase="Running", uid="uid-db", spec_grace=30):
    """Publish a pod. With ``grace``, it has just been deleted."""
    metadata = {"namespace": "default", "name": name, "uid": uid}
    if grace is not None:
        deadline = datetime.fromtimestamp(time.time() + grace, UTC)
        metadata |= {"deletionTimestamp": f"{deadline:%FT%TZ}", "deletionGracePeriodSeconds": grace}
    spec = {"nodeName": NODE, "containers": [{"name": "main"}], "terminationGracePeriodSeconds": spec_grace}
    api.put({"metadata": metadata, "spec": spec, "status": {"phase": phase}})


@asynccontextmanager
async def second_daemon(node, api, mode):
    """Yield a daemon that waits for another one, and the function that stops the other one."""
    async with AsyncExitStack() as old:
        await old.enter_async_context(node.serving("follow"))
        async with node.serving(mode, wait=False, env=env_of(node.site, api)) as new:
            yield new, old.aclose


@pytest.mark.parametrize(
    ("grace_seconds", "left_seconds", "is_slow"),
    [(1800, 1800, True), (1800, 1, True), (31, 31, True), (30, 30, False), (1800, 0, False), (0, 0, False)],
)
def test_a_long_grace_period_counts_until_its_end(grace_seconds, left_seconds, is_slow):
    terminating = {DB: Termination(grace_seconds, 5000 + left_seconds)}
    assert bool(slow_stops(terminating, now_seconds=5000)) == is_slow


def test_the_pod_with_the_latest_deadline_is_named():
    terminating = {
        ("a", "job"): Termination(900, 100),
        DB: Termination(300, 200),
        ("z", "web"): Termination(30, 9),
    }
    assert slow_stops(terminating, now_seconds=0) == (
        "pod default/db and 1 more are terminating, for at most 200 more seconds"
    )


ENDS = {
    "removed": lambda api: api.delete(*DB),
    "kept by a finalizer": lambda api: put(api, grace=1800, phase="Succeeded"),
    "replaced": lambda api: put(api, uid="next"),
}


@pytest.mark.parametrize(("mode", "end"), [*(("follow", end) for end in ENDS), ("exclusive", "removed")])
async def test_a_waiting_daemon_is_unready_while_a_pod_terminates_slowly(node, api, mode, end):
    put(api)
    async with second_daemon(node, api, mode) as (new, _):
        await new.says()
        put(api, grace=1800)
        await new.says("pod default/db is terminating", status=503)
        assert (await page(new))["reason"] == "another daemon serves this node"
        ENDS[end](api)
        await new.says()


@pytest.mark.parametrize(
    ("spec_grace", "deletions"),
    [(1800, (1800, 1)), (1800, (1,)), (1800, (0,)), (30, (1800, 1))],
    ids=["--now", "before the daemon started", "--force with a finalizer", "after --grace-period"],
)
async def test_a_second_deletion_does_not_end_the_wait(node, api, spec_grace, deletions):
    put(api, grace=deletions[0], spec_grace=spec_grace)
    async with second_daemon(node, api, "follow") as (new, _):
        await until(lambda: new.knows("db"))
        put(api, grace=deletions[-1], spec_grace=spec_grace)
        put(api, name="later", uid="uid-later")
        await until(lambda: new.knows("later"))
        await new.says("pod default/db is terminating, for at most 1", status=503)


async def test_without_nri_a_terminating_pod_delays_nothing(node, api):
    put(api, grace=1800)
    async with second_daemon(node, api, "off") as (new, _):
        await until(lambda: new.knows("db"))
        await new.says(WAITING)


async def test_unknown_pods_delay_the_handover_only_during_the_start(node, api):
    api.verbs["pods"] = []
    async with second_daemon(node, api, "follow") as (new, _):
        await new.says("has not listed the node's pods", status=503)
        new.clock.skip(STARTING_SECONDS)
        await new.says()


async def waits_for_db(served):
    await served.shows(1, "numaplace_nri_inactive", reason="stopping")
    status = await page(served)
    assert status["reason"].startswith(f"{AWAITS_STOP}; pod default/db is terminating, for at most")
    assert not status["connected"]


async def connects(served):
    await served.shows(1, "numaplace_nri_connected")
    await served.shows(0, "numaplace_nri_inactive", reason="stopping")
    assert (await page(served))["reason"] == ""


@pytest.mark.parametrize(("mode", "end"), [*(("follow", end) for end in ENDS), ("exclusive", "removed")])
async def test_a_starting_daemon_serves_devices_and_connects_after_a_slow_stop(node, api, mode, end):
    """As at the installation, and after a crash."""
    put(api, grace=1800)
    async with node.serving(mode, connected=False, env=env_of(node.site, api)) as served:
        await waits_for_db(served)
        meanwhile = await node.run("router", {VF: 1})
        assert (node.runtime.registered, node.now(meanwhile).cpus) == ([], "")
        ENDS[end](api)
        await connects(served)
        await until(lambda: node.now(meanwhile).cpus)


async def test_the_wait_ends_at_the_deadline_of_a_pod_that_stays(node, api, monkeypatch):
    put(api, grace=1800)
    async with node.serving(connected=False, env=env_of(node.site, api)) as served:
        await waits_for_db(served)
        later = time.time() + 1800
        monkeypatch.setattr(f"{MODULE}.time", SimpleNamespace(time=lambda: later))
        skip(1800)
        await connects(served)


async def test_a_lost_connection_is_reopened_after_a_slow_stop(node, api):
    async with node.serving(env=env_of(node.site, api)) as served:
        put(api, grace=1800)
        await until(lambda: served.knows("db"))
        node.runtime.drop()
        await waits_for_db(served)
        assert len(node.runtime.registered) == 1
        api.delete(*DB)
        await connects(served)


async def test_if_the_old_daemon_exits_anyway_the_new_one_waits(node, api, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.feature.CONNECT_SECONDS", 3600)
    put(api, grace=1800)
    async with second_daemon(node, api, "exclusive") as (new, stop_old):
        await stop_old()
        await waits_for_db(new)
        await new.says("ready\n")
        assert len(node.runtime.registered) == 1
        api.delete(*DB)
        await connects(new)


async def test_a_connection_that_meets_a_short_stop_says_why_it_waits(node, api):
    put(api, grace=30)

    async def has_reason():
        return (await page(served))["reason"] == AWAITS_RUNTIME

    async with AsyncExitStack() as stack:
        async with node.runtime.stopping():
            serving = node.serving(connected=False, env=env_of(node.site, api))
            served = await stack.enter_async_context(serving)
            await until(has_reason)
        await connects(served)


@pytest.mark.parametrize("fault", ["forbidden", "silent"])
async def test_the_daemon_connects_without_a_list_of_pods(node, api, monkeypatch, fault):
    if fault == "forbidden":
        api.verbs["pods"] = []
    else:
        monkeypatch.setattr(Cluster, "watch", lambda _: asyncio.Event().wait())
    monkeypatch.setattr(f"{MODULE}.LIST_SECONDS", 3600 if fault == "forbidden" else 0.01)
    async with node.serving(connected=False, env=env_of(node.site, api)) as served:
        await connects(served)


async def test_the_first_connection_waits_for_a_late_list_of_pods(node, api, monkeypatch):
    async def late(cluster):
        await may_list.wait()
        await watch(cluster)

    async def about_to_connect(stops):
        may_list.set()
        await until_none(stops)

    may_list, watch, until_none = asyncio.Event(), Cluster.watch, SlowStops.until_none
    monkeypatch.setattr(SlowStops, "until_none", about_to_connect)
    monkeypatch.setattr(Cluster, "watch", late)
    monkeypatch.setattr(f"{MODULE}.LIST_SECONDS", 3600)
    put(api, grace=1800)
    async with node.serving(connected=False, env=env_of(node.site, api)) as served:
        await waits_for_db(served)
        assert node.runtime.registered == []


async def test_the_old_daemons_own_stop_does_not_delay_the_registration_that_it_waits_for(
    node, api, monkeypatch
):
    monkeypatch.setattr("numaplace.daemon.features.pinning.feature.CONNECT_SECONDS", 3600)
    put(api, grace=15)
    async with second_daemon(node, api, "exclusive") as (new, stop_old), node.runtime.stopping():
        await new.says()
        await stop_old()
        await new.says("ready\n")
        assert not (await page(new))["connected"]
