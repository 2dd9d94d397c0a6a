"""Mode exclusive: how long a container holds its CPUs, what entitles it, and how a lack is reported."""

from dataclasses import replace

import pytest
from cluster_site import env_of
from daemon_site import MACHINE, VF, build_site, pod, until
from doubles.runtime import FakeRuntime
from doubles.runtime_connection import Behaviour
from nri_site import Node, page
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Container, Resources, Runtime
from numaplace.core.pinning.annotation import ANNOTATION
from numaplace.demo.emulator import ContainerSpec
from numaplace.util.errors import PeerError

ALL = frozenset(range(16))
GIB = 1 << 30
PACKED = {"strategy": "most-allocated"}


@pytest.fixture
async def node(root, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.exclusive.TICK_SECONDS", 0.02)
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.resources = (VF,)
    runtime = FakeRuntime(root / "nri.sock", Behaviour(request_timeout_seconds=30.0))
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


def size(cores, **more):
    quota = {"cpu_quota": int(cores * 100_000), "cpu_period": 100_000}
    return Resources(cpu_shares=int(cores * 1024), **{"memory_limit_bytes": GIB, **quota, **more})


def guaranteed(name, cores, devices=None, *, init=0):
    first = (ContainerSpec("init", {}, cpus=init, memory_bytes=GIB),) if init else ()
    main = ContainerSpec("main", devices or {}, cpus=cores, memory_bytes=GIB)
    return pod(name, containers=(main,), init_containers=first)


async def admit(node, spec):
    return node.sandbox(spec, await node.site.kubelet.admit(spec))


async def run(node, name, cores, devices=None, **resources):
    return await node.start(
        await admit(node, guaranteed(name, cores, devices)), "main", size(cores, **resources)
    )


def cpus(node, container):
    return parse_cpulist(node.now(container).cpus) or ALL


async def degraded(served):
    return [(found["pod"], found["reason"]) for found in (await page(served))["degraded"]]


async def reconnect(node, served):
    count = len(served.log.events("connected to the container runtime"))
    node.runtime.drop()
    await until(lambda: len(served.log.events("connected to the container runtime")) > count)
    await node.runtime.until_connected()


# Lifetime.


@pytest.mark.parametrize("failure", ["init container", "start", "finished"])
async def test_a_terminated_pod_is_released_and_the_pool_widens(node, failure):
    node.site.pods_api = True
    spec = guaranteed("job", 12, init=12 if failure == "init container" else 0)
    async with node.serving("exclusive"):
        plain, sandbox = await node.run("plain"), await admit(node, spec)
        if failure == "start":
            await node.runtime.create_container(Container("job", sandbox.id, "main", resources=size(12)))
        else:
            made = await node.start(sandbox, "main" if failure == "finished" else "init", size(12))
            await node.runtime.stop_container(made.id)
        assert len(cpus(node, plain)) == 4
        await node.site.kubelet.remove(spec)
        if failure == "start":
            assert len(cpus(node, await run(node, "next", 4))) == 4
        await until(lambda: len(cpus(node, plain)) == (12 if failure == "start" else 16))


@pytest.mark.parametrize("end", ["sandbox", "successor"])
async def test_a_terminated_pod_is_released_although_its_name_is_listed(node, end):
    async with node.serving("exclusive"):
        job = await run(node, "job", 12)
        await node.runtime.stop_container(job.id)
        if end == "sandbox":
            await node.runtime.stop_pod(job.pod_id)
            made = await run(node, "next", 12)
        else:
            sandbox = node.runtime.pods["new"] = replace(node.runtime.pods[job.pod_id], id="new", uid="new")
            made = await node.start(sandbox, "main", size(12))
    assert made.resources.cpus == job.resources.cpus


@pytest.mark.parametrize("meanwhile", ["nothing", "runtime restarts", "daemon restarts"])
async def test_a_crashed_container_keeps_its_cpus(node, meanwhile):
    node.site.pods_api = meanwhile == "daemon restarts"

    async def crash():
        plain, first = await node.run("plain"), await run(node, "crashes", 6)
        await node.runtime.stop_container(first.id)
        return plain, first

    if meanwhile == "daemon restarts":
        async with node.serving("exclusive", **PACKED):
            plain, first = await crash()
    async with node.serving("exclusive", **PACKED) as served:
        if meanwhile != "daemon restarts":
            plain, first = await crash()
        if meanwhile == "runtime restarts":
            await reconnect(node, served)
        other = await run(node, "other", 4)
        assert cpus(node, plain) == ALL - cpus(node, first) - cpus(node, other)
        again = await node.start(node.runtime.pods[first.pod_id], "main", size(6))
    assert (first.resources.cpus, again.resources.cpus) == ("1-6", "1-6")
    assert cpus(node, other).isdisjoint(range(7))


async def test_a_crashed_container_keeps_its_cpus_while_it_is_debugged(node):
    node.site.pods_api = True
    spec = guaranteed("crashes", 6)
    sandbox = await admit(node, spec)
    async with node.serving("exclusive", **PACKED):
        first = await node.start(sandbox, "main", size(6))
        await node.runtime.stop_container(first.id)
        debug = await node.start(sandbox, "debug", Resources(cpu_shares=2))
        assert cpus(node, debug) == ALL - cpus(node, first)
        assert cpus(node, await run(node, "other", 4)).isdisjoint(cpus(node, first))


async def test_a_pod_that_is_deleted_before_its_container_is_created_is_released(node):
    node.site.pods_api = True
    spec = guaranteed("deleted", 12)
    sandbox = await admit(node, spec)
    await node.site.kubelet.remove(spec)
    async with node.serving("exclusive"):
        await node.start(sandbox, "main", size(12))
        await node.runtime.stop_pod(sandbox.id)
        assert len(cpus(node, await run(node, "next", 12))) == 12


async def test_the_list_of_a_starting_kubelet_releases_nothing(node):
    async with node.serving("exclusive", **PACKED):
        await node.run("plain")
        first = await run(node, "crashes", 6)
        await node.runtime.stop_container(first.id)
        for name in ("plain", "crashes"):
            await node.site.kubelet.remove(pod(name))
        assert cpus(node, await run(node, "other", 4)).isdisjoint(cpus(node, first))


async def test_an_older_runtime_lends_a_stopped_pods_cpus_to_the_pool(node):
    node.runtime.behaviour = replace(node.runtime.behaviour, runtime=Runtime("containerd", "v2.1.9"))
    async with node.serving("exclusive", **PACKED):
        plain, first = await node.run("plain"), await run(node, "crashes", 6)
        await node.runtime.stop_container(first.id)
        assert cpus(node, plain) == ALL
        other = await run(node, "other", 4)
        again = await node.start(node.runtime.pods[first.pod_id], "main", size(6))
    assert again.resources.cpus == first.resources.cpus
    assert cpus(node, plain) == ALL - cpus(node, again) - cpus(node, other)


@pytest.mark.parametrize("pods_api", [False, True])
@pytest.mark.parametrize(("init", "main"), [(8, 12), (12, 4)])
async def test_init_containers_run_again_in_a_new_sandbox(node, pods_api, init, main):
    node.site.pods_api = pods_api
    async with node.serving("exclusive") as served:
        plain, sandbox = await node.run("plain"), await admit(node, guaranteed("pod", main, init=init))
        for _ in range(2):
            for name, cores in (("init", init), ("main", main)):
                made = await node.start(sandbox, name, size(cores))
                assert len(cpus(node, made)) == cores
                assert cpus(node, made).isdisjoint(cpus(node, plain))
                await node.runtime.stop_container(made.id)
            assert len(cpus(node, plain)) == 16 - main
        assert not served.log.troubles


async def test_an_init_container_that_exits_before_its_start_is_reported_is_released(node):
    node.site.pods_api = True
    async with node.serving("exclusive") as served:
        sandbox = await admit(node, guaranteed("pod", 2, init=6))
        await node.runtime.create_container(Container("init", sandbox.id, "init", resources=size(6)))
        async with node.runtime.starting("init"):
            await node.runtime.stop_container("init")
        await node.start(sandbox, "main", size(2))
        assert [one["container"] for one in (await page(served))["containers"]] == ["main"]


# Entitlement.


@pytest.mark.parametrize(
    ("settings", "reasons"), [({"reservedCPUs": "0-1"}, [("first", "overlap")]), ({"sharedMin": 2}, [])]
)
async def test_changed_settings_leave_exclusive_cpus_available(node, settings, reasons):
    plain = await node.run("plain")
    async with node.serving("exclusive"):
        first = await run(node, "first", 3)
    async with node.serving("exclusive", nri=settings) as served:
        second = await run(node, "second", 2)
        assert await degraded(served) == reasons
    assert (node.now(first).cpus, len(cpus(node, second))) == ("1-3", 2)
    assert cpus(node, plain) == ALL - cpus(node, first) - cpus(node, second)


async def test_containers_of_the_last_release_and_of_static_keep_their_cpus(node):
    """The annotation is that of a8285d8. Containers that an update or the kubelet has pinned have none."""
    released = '{"cpus":"1-2","memory":[{"type":"memory","size":1073741824,"numa":[0]}],'
    released += '"why":"because it requests whole CPUs"}'
    annotated = await run(node, "annotated", 2, cpus="1-2", mems="0")
    node.runtime.containers[annotated.id] = replace(annotated, annotations={ANNOTATION: released})
    updated = await run(node, "updated", 8, cpus="8-15", mems="1")
    plain = await node.run("plain", cpus="0,3-7")
    async with node.serving("exclusive", nri={"memory": True}) as served:
        another = await run(node, "another", 2)
        assert not served.log.troubles
    assert [(node.now(made).cpus, node.now(made).mems) for made in (annotated, updated)] == [
        ("1-2", "0"),
        ("8-15", "1"),
    ]
    assert cpus(node, another) < set(range(3, 8))
    assert cpus(node, plain) == {0, *range(3, 8)} - cpus(node, another)


async def test_from_follow_to_exclusive_and_back_with_containers_that_updates_have_pinned(node):
    async with node.serving("off", connected=False):
        plain, device = await node.run("plain"), await node.run("device", {VF: 1})
    async with node.serving("follow"):
        beside = cpus(node, device)
        assert len(beside) == 8
    async with node.serving("exclusive"):
        foreign = await node.run("foreign", cpus="0,8")
        large = await run(node, "large", 14)
        assert (len(cpus(node, large)), cpus(node, plain)) == (14, {0, 8})
    async with node.serving("follow"):
        assert [cpus(node, made) for made in (plain, large, device, foreign)] == [ALL, ALL, beside, {0, 8}]


async def test_a_container_that_follow_gives_all_cpus_back_is_also_unbound(node):
    async with node.serving("exclusive", nri={"memory": True}):
        made = [
            await run(node, "whole", 2),
            await run(node, "shared", 0.5),
            await run(node, "vf", 2, {VF: 1}),
        ]
        plain = await node.run("plain")
    assert all(one.resources.mems in ("0", "1") for one in made)
    async with node.serving("follow", nri={"memory": True}):
        assert [node.now(one).mems for one in (*made, plain)] == ["0-1", "0-1", made[2].resources.mems, ""]


async def test_follow_unbinds_memory_that_a_resize_has_made_too_large(node):
    async with node.serving("follow", nri={"memory": True}):
        made = await run(node, "pod", 2, {VF: 1})
        await node.runtime.update_container(made.id, Resources(memory_limit_bytes=40 * GIB))
    assert (made.resources.mems, node.now(made).mems) == ("0", "0-1")


async def test_a_cpuset_at_creation_stays_foreign(node):
    settings = {"nri": {"reservedCPUs": "0,8"}}
    early = await node.run_pod(
        pod("early", annotations={"target.workload.openshift.io/management": "{}"}), cpus="0,8"
    )
    async with node.serving("exclusive", **settings):
        late = await node.run("late", cpus="0,8")
    async with node.serving("exclusive", **settings):
        assert len(cpus(node, await run(node, "next", 2))) == 2
    assert [node.now(container).cpus for container in (*early, late)] == ["0,8", "0,8"]


@pytest.mark.parametrize("forged", ['{"cpus":"1-7,9-15"}', '{"cpus":"","foreign":true}'])
async def test_an_annotation_of_the_pods_author_counts_for_nothing(node, forged):
    [made] = await node.run_pod(pod("forger", annotations={ANNOTATION: forged}))
    node.runtime.containers[made.id] = replace(made, annotations={ANNOTATION: forged})
    taken = frozenset()
    for name in ("first", "second"):
        async with node.serving("exclusive"):
            taken |= cpus(node, await run(node, name, 2))
        assert cpus(node, made) == ALL - taken
    assert len(taken) == 4


async def test_containers_with_pod_level_or_no_resources_share(node):
    """Without a spec, the shares reveal pod-level resources. A spec lists no ephemeral containers."""
    async with node.serving("exclusive"):
        sandbox = await admit(node, pod("whole", containers=(ContainerSpec("a", {}), ContainerSpec("b", {}))))
        node.runtime.pods[sandbox.id] = replace(sandbox, cpu_shares=4096)
        assert [cpus(node, await node.start(sandbox, name, size(4))) for name in "ab"] == [ALL, ALL]
    node.site.pods_api = True
    async with node.serving("exclusive"):
        main = await run(node, "known", 2)
        debug = await node.start(node.runtime.pods[main.pod_id], "debug", size(2))
        assert cpus(node, debug) == ALL - cpus(node, main)


async def test_a_container_that_was_missed_is_taken_up_at_its_start(node):
    async with node.serving("exclusive") as served:
        first = await run(node, "first", 4)
        for name, cores in (("plain", 0.5), ("whole", 2)):
            sandbox = await admit(node, guaranteed(name, cores))
            node.runtime.containers[name] = Container(name, sandbox.id, "main", resources=size(cores))
            async with node.runtime.starting(name):
                pass
        plain, whole = node.runtime.containers["plain"], node.runtime.containers["whole"]
        await until(lambda: len(cpus(node, whole)) == 2 and len(cpus(node, plain)) == 10)
        assert cpus(node, plain) == ALL - cpus(node, first) - cpus(node, whole)
        assert await degraded(served) == [("whole", "late")]


async def test_a_cpuset_from_another_daemon_is_not_foreign(node):
    async with node.serving("exclusive"):
        sandbox = await admit(node, pod("plain"))
        set_already = {"annotations": {ANNOTATION: '{"cpus":""}'}, "resources": Resources(2, cpus="0,5-15")}
        plain = await node.runtime.create_container(Container("plain", sandbox.id, "main", **set_already))
        made = await run(node, "next", 12)
    assert (len(cpus(node, made)), cpus(node, plain)) == (12, ALL - cpus(node, made))


async def test_memory_is_restored_from_the_cpuset_and_unbound_by_a_resize(node):
    late = await run(node, "late", 2, memory_limit_bytes=25 * GIB)
    settings = {"nri": {"memory": True}, **PACKED}
    async with node.serving("exclusive", **settings):
        assert node.now(late).mems == "0"
    async with node.serving("exclusive", **settings) as served:
        second, _ = [await run(node, name, 2, memory_limit_bytes=15 * GIB) for name in ("second", "third")]
        assert second.resources.mems == "1"
        await node.runtime.update_container(second.id, Resources(memory_limit_bytes=25 * GIB))
        assert node.now(second).mems == "0-1"
        assert await degraded(served) == [("second", "memory")]


# Reporting.


async def test_a_container_without_its_cpus_is_reported_until_it_has_them(node, api):
    async with node.serving("exclusive", env=env_of(node.site, api)) as served:
        first, second = await run(node, "first", 9), await run(node, "second", 6)
        await served.shows(1, "numaplace_nri_degraded_containers", reason="shared")
        await until(lambda: any(event["type"] == "Warning" for event in api.events.values()))
        [event] = [event for event in api.events.values() if event["type"] == "Warning"]
        assert (event["involvedObject"]["name"], event["reason"]) == ("second", "NUMAPinningDegraded")
        assert (
            event["message"] == "Container main gets no exclusive CPUs: 6 CPUs are needed, 5 are available."
        )
        await node.runtime.stop_pod(first.pod_id)
        await node.runtime.stop_container(second.id)
        assert len(cpus(node, await node.start(node.runtime.pods[second.pod_id], "main", size(6)))) == 6
        await served.shows(0, "numaplace_nri_degraded_containers", reason="shared")


async def test_late_and_misaligned_containers_are_reported(node):
    await run(node, "late", 6)
    async with node.serving("exclusive", **PACKED) as served:
        await run(node, "apart", 4, {VF: 1})
        assert node.numa_nodes("apart") == {0}
        assert await degraded(served) == [("late", "late"), ("apart", "misaligned")]


async def test_after_two_failed_starts_a_container_is_pinned_once_it_runs(node):
    async with node.serving("exclusive") as served:
        sandbox = await admit(node, guaranteed("pod", 2))
        attempts = [
            await node.runtime.create_container(Container(id_, sandbox.id, "main", resources=size(2)))
            for id_ in "abc"
        ]
        other = await run(node, "other", 4)
        assert [node.now(made).cpus for made in attempts] == ["1-2", "1-2", ""]
        async with node.runtime.starting("c"):
            pass
        await until(lambda: node.now(attempts[2]).cpus == "1-2")
        assert await degraded(served) == [("pod", "late")]
        await node.runtime.stop_container("c")
        assert (await node.start(sandbox, "main", size(2))).resources.cpus == "1-2"
    assert cpus(node, other).isdisjoint({1, 2})


async def test_a_cpuset_that_the_cgroup_lacks_is_reported_and_sent_again(node, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.exclusive.VERIFY_SECONDS", 0.02)
    cgroup = node.site.config().host.sysfs / "fs/cgroup/kubepods/plain"
    cgroup.mkdir(parents=True)
    (cgroup / "cpuset.cpus").write_text("0-15\n")
    plain = await node.run("plain")
    node.runtime.containers[plain.id] = plain = replace(plain, cgroups_path="/kubepods/plain")
    async with node.serving("exclusive") as served:
        await run(node, "first", 2)
        await served.shows(1, "numaplace_nri_degraded_containers", reason="not-applied")
        node.runtime.containers[plain.id] = plain
        await until(lambda: node.now(plain).cpus == "0,3-15")
        (cgroup / "cpuset.cpus").write_text("0,3-15\n")
        await served.shows(0, "numaplace_nri_degraded_containers", reason="not-applied")


@pytest.mark.parametrize(
    ("before", "after", "count", "reasons"),
    [(1.5, 2, 2, []), (2, 1.5, 16, []), (2, 16, 2, ["not-resized"])],
)
async def test_a_resize_is_honoured_or_reported(node, before, after, count, reasons):
    async with node.serving("exclusive") as served:
        made = await run(node, "pod", before)
        await node.runtime.update_container(made.id, size(after))
        assert len(cpus(node, made)) == count
        assert await degraded(served) == [("pod", reason) for reason in reasons]


async def test_required_cpus_fail_a_creation_or_resize_instead_of_sharing(node):
    async with node.serving("exclusive", nri={"requireExclusiveCPUs": True}) as served:
        first = await run(node, "first", 9)
        sandbox = await admit(node, guaranteed("second", 6))
        for _ in range(3):
            with pytest.raises(PeerError, match="6 CPUs are needed, 5 are available"):
                await node.start(sandbox, "main", size(6))
        with pytest.raises(PeerError, match="keeps 9 exclusive CPUs"):
            await node.runtime.update_container(first.id, size(15))
        await node.runtime.stop_pod(first.pod_id)
        assert len(cpus(node, await node.start(sandbox, "main", size(6)))) == 6
        await served.shows(3, "numaplace_nri_answers_total", method="CreateContainer", outcome="rejected")


# Time.


async def test_a_late_plan_falls_back_and_is_counted(node, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.preference.cpus.PLAN_SHARE", 0)
    monkeypatch.setattr("numaplace.daemon.features.pinning.exclusive.PLAN_SECONDS", -1)
    node.site.pods_api = True
    async with node.serving("exclusive") as served:
        made = await run(node, "pod", 3, {VF: 1})
        await served.shows(1, "numaplace_nri_fallbacks_total")
        assert len(served.log.events("decision failed")) == 1
    [numa] = node.numa_nodes("pod")
    assert len(cpus(node, made)) == 3
    assert {cpu // 8 for cpu in cpus(node, made)} == {numa}
