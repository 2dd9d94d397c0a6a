"""A second NRI connection delivers the updates whose delay harms a container, and stalls no node."""

from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

import pytest
from cluster_site import created, env_of
from daemon_site import pod, until
from nri_site import page
from numaplace.adapters.nri import second_connection
from numaplace.adapters.nri.values import Container, Runtime, Update
from numaplace.api.nri import AWAITS_RUNTIME
from numaplace.daemon.features.pinning import exclusive
from older_runtime import ALL, OLDER, admit, begin_start, cpus, older_node, size
from virtual_time import skip

SECOND = "numaplace-updates"


class Site:
    """The node with its API server. ``checks`` counts the daemon's checks for urgent updates."""

    def __init__(self, node, api):
        self.node, self.runtime, self.api = node, node.runtime, api
        self.checks = 0

    @property
    def connections(self):
        return self.runtime.registered.count(SECOND)

    @asynccontextmanager
    async def serving(self):
        async with self.node.serving("exclusive", env=env_of(self.node.site, self.api)) as served:
            await until(lambda: served.count("numaplace_cluster_watch_connected") == 1)
            yield served

    async def admit(self, name, cores=0):
        created(self.api, name, {"cpu": cores, "memory": "1Gi"} if cores else {})
        return await admit(self.node, name, cores)

    async def run(self, name, cores=0):
        return await self.node.start(await self.admit(name, cores), "main", size(cores))

    def begin_deletion(self, name):
        metadata = {"namespace": "default", "name": name, "uid": f"uid-{name}"}
        metadata |= {"deletionTimestamp": "2100-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}
        spec = self.api.pods["default", name]["spec"]
        self.api.put({"metadata": metadata, "spec": spec, "status": {"phase": "Running"}})

    async def remove(self, name):
        """End a pod that has no running container, so that no response can carry an update."""
        await self.runtime.stop_pod(f"sandbox-{name}")
        await self.node.site.kubelet.remove(pod(name))
        self.api.delete("default", name)

    async def overlap(self, number=0):
        """Start a container with an exclusive CPU while a shared one is starting. Return both."""
        async with AsyncExitStack() as starts:
            shared = await begin_start(self.node, starts, await self.admit(f"logger{number}"))
            return shared, await self.run(f"router{number}", 1)

    def overlaps(self, containers):
        first, second = (cpus(self.node, one) for one in containers)
        return not first.isdisjoint(second)

    def put_into_cgroup(self, container, cpuset):
        """Give the container a cgroup that ignores updates. Return the file with its CPUs."""
        cgroup = self.node.site.config().host.sysfs / "fs/cgroup/kubepods/plain"
        cgroup.mkdir(parents=True)
        (cgroup / "cpuset.cpus").write_text(cpuset)
        self.runtime.containers[container.id] = replace(container, cgroups_path="/kubepods/plain")
        return cgroup / "cpuset.cpus"

    async def checked(self):
        """Wait until the daemon has had several occasions to connect."""
        enough = self.checks + 6
        await until(lambda: self.checks >= enough)


@pytest.fixture
async def site(root, api, monkeypatch):
    def counted(plugin, due):
        found.checks += 1
        return urgent(plugin, due)

    urgent = exclusive.ExclusiveCpus.urgent
    monkeypatch.setattr(exclusive.ExclusiveCpus, "urgent", counted)
    monkeypatch.setattr(exclusive, "TICK_SECONDS", 0.01)
    monkeypatch.setattr(second_connection, "QUIET_SECONDS", 0.02)
    monkeypatch.setattr(second_connection, "LINGER_SECONDS", 0.01)
    async with older_node(root) as node:
        found = Site(node, api)
        yield found


@pytest.mark.parametrize("per_message", [1, 1000])
@pytest.mark.parametrize(("started", "starting"), [(3, 0), (0, 3)])
async def test_a_container_that_starts_while_the_daemon_connects_gets_its_cpus(
    site, started, starting, per_message
):
    site.runtime.behaviour = replace(OLDER, per_message=per_message)
    async with AsyncExitStack() as starts, AsyncExitStack() as daemon:
        made = {started: await site.run("early", started)}
        made[starting] = await begin_start(site.node, starts, await site.admit("late", starting), starting)
        served = await daemon.enter_async_context(site.serving())
        await site.checked()
        assert not site.connections
        await starts.aclose()
        await until(lambda: cpus(site.node, made[0]) == ALL - cpus(site.node, made[3]))
        assert len(cpus(site.node, made[3])) == 3
        await site.checked()
        assert site.runtime.registered == ["numaplace", SECOND]
        assert served.count("numaplace_nri_answers_total", method="Synchronize", outcome="ok") >= 2
        assert served.count("numaplace_nri_disconnections_total") == 0
        assert len(cpus(site.node, await site.run("next", 2))) == 2


@pytest.mark.parametrize("has_run", [False, True], ids=["never started", "completed"])
async def test_a_container_gets_the_cpus_of_a_pod_that_it_has_avoided_once_that_is_gone(site, has_run):
    async with site.serving():
        job = await site.admit("job", 13)
        if has_run:
            await site.runtime.stop_container((await site.node.start(job, "main", size(13))).id)
        shared = await site.run("web")
        await site.checked()
        assert (len(cpus(site.node, shared)), site.connections) == (3, 0)
        await site.remove("job")
        await until(lambda: cpus(site.node, shared) == ALL)
        assert site.connections == 1


@pytest.mark.parametrize("cores", [1, 7])
async def test_less_than_half_of_the_shared_cpus_wait_for_the_next_container_event(site, cores):
    async with site.serving():
        await site.admit("job", cores)
        shared = await site.run("web")
        await site.remove("job")
        await site.checked()
        await site.checked()
        assert len(cpus(site.node, shared)) == 16 - cores
        await site.run("next")
        assert cpus(site.node, shared) == ALL
    assert not site.connections


async def test_the_same_update_gets_a_connection_each_time_that_it_is_needed(site):
    """Each pod of a Job is created, but cannot start. Only the end of its sandbox is reported."""
    async with site.serving():
        shared = await site.run("web")
        for number in range(3):
            sandbox = await site.admit(name := f"job{number}", 8)
            await site.runtime.create_container(Container(name, sandbox.id, "main", resources=size(8)))
            assert len(cpus(site.node, shared)) == 8
            await site.remove(name)
            await until(lambda: cpus(site.node, shared) == ALL)
    assert site.connections == 3


@pytest.mark.parametrize("has_run", [False, True], ids=["never started", "stopped"])
async def test_a_new_container_does_not_avoid_the_cpus_of_a_deleted_pod(site, has_run):
    async with site.serving() as served:
        old = await site.admit("old", 13)
        if has_run:
            await site.runtime.stop_container((await site.node.start(old, "main", size(13))).id)
        site.begin_deletion("old")
        web = await site.admit("web")
        await until(lambda: served.knows("web"))
        assert cpus(site.node, await site.node.start(web, "main", size(0))) == ALL
        await site.remove("old")
        await site.checked()
    assert not site.connections


async def test_the_cpus_of_a_crashed_container_are_worth_no_connection_until_its_pod_is_gone(site):
    async with AsyncExitStack() as starts:
        async with site.serving():
            router = await site.run("router", 8)
            shared = await begin_start(site.node, starts, await site.admit("logger"))
        async with site.serving():
            await site.runtime.stop_container(router.id)
            await starts.aclose()
            await site.checked()
            assert (len(cpus(site.node, shared)), site.connections) == (8, 0)
            await site.remove("router")
            await until(lambda: cpus(site.node, shared) == ALL)


@pytest.mark.parametrize("cores", [0, 2])
async def test_a_cpuset_that_a_new_daemon_only_repeats_is_worth_no_connection(site, cores):
    async with AsyncExitStack() as starts:
        async with site.serving():
            await site.run("router", 3)
            await begin_start(site.node, starts, await site.admit("late", cores), cores)
        async with site.serving():
            await starts.aclose()
            await site.checked()
    assert not site.connections


@pytest.mark.parametrize("is_forced", [False, True], ids=["deleted", "deleted with --force"])
async def test_no_connection_is_opened_beside_a_stopping_container(site, is_forced):
    async with site.serving() as served:
        database = await site.run("db")
        await until(lambda: served.knows("db"))
        if is_forced:
            site.api.delete("default", "db")
        else:
            site.begin_deletion("db")
        await site.admit("later")
        await until(lambda: served.knows("later"))
        both = await site.overlap()
        await site.checked()
        assert site.overlaps(both)
        await site.runtime.stop_container(database.id)
        assert not site.overlaps(both)
    assert not site.connections


async def test_no_connection_is_opened_while_the_api_server_cannot_report_deletions(site):
    async with site.serving() as served:
        async with AsyncExitStack() as starts:
            shared = await begin_start(site.node, starts, await site.admit("logger"))
            both = shared, await site.run("router", 1)
            await until(lambda: served.knows("router"))
            site.api.verbs["pods"] = []
            site.api.hang_up()
            await until(lambda: served.count("numaplace_cluster_watch_connected") == 0)
        await site.checked()
    assert site.overlaps(both)
    assert not site.connections


@pytest.mark.parametrize(
    ("runtime", "is_safe"),
    [
        (Runtime("containerd", "1.7.24~ds1"), False),
        (Runtime("containerd", "1.7.27+bottlerocket"), True),
        (Runtime("v2", "v2.0.2"), False),
        (Runtime("v2", "v2.0.4-k3s2"), True),
        (Runtime("containerd", "v2.3.4", "v0.12.0"), True),
        (Runtime("containerd", "unknown"), False),
        (Runtime("cri-o", "1.34.0"), False),
    ],
    ids=str,
)
async def test_only_runtimes_that_cannot_deadlock_get_a_second_connection(site, runtime, is_safe):
    site.runtime.behaviour = replace(OLDER, runtime=runtime)
    async with site.serving() as served:
        both = await site.overlap()
        if is_safe:
            await until(lambda: not site.overlaps(both))
        else:
            for _ in range(4):
                skip(second_connection.QUIET_SECONDS)
                await page(served)
            assert (site.checks, site.connections) == (0, 0)


async def test_the_rate_of_connections_is_bounded(site):
    async with site.serving():
        for number in range(second_connection.BURST):
            both = await site.overlap(number)
            await until(lambda both=both: not site.overlaps(both))
        both = await site.overlap("-last")
        await site.checked()
        assert site.overlaps(both)
        assert site.connections == second_connection.BURST
        skip(second_connection.SECONDS_PER_CONNECTION)
        await until(lambda: not site.overlaps(both))


async def test_a_cgroup_that_refuses_its_updates_is_reported_and_gets_one_connection(site, monkeypatch):
    monkeypatch.setattr(exclusive, "VERIFY_SECONDS", 0.01)
    site.put_into_cgroup(await site.run("plain"), "0-15")
    async with site.serving() as served:
        for number, cores in enumerate((1, 2)):
            await site.run(f"router{number}", cores)
            await served.shows(1, "numaplace_nri_degraded_containers", reason="not-applied")
            await until(lambda: site.connections)
            await site.checked()
    assert site.connections == 1


async def test_an_update_that_the_runtime_has_lost_is_repeated(site, monkeypatch):
    monkeypatch.setattr(exclusive, "VERIFY_SECONDS", 0.01)
    plain = await site.run("plain")
    site.put_into_cgroup(plain, "0-15")
    before = site.runtime.containers[plain.id]
    async with site.serving():
        router = await site.run("router", 2)
        site.runtime.containers[plain.id] = before
        assert site.overlaps((plain, router))
        await until(lambda: not site.overlaps((plain, router)))


async def test_a_cgroup_is_reported_only_while_it_lacks_half_of_its_shared_cpus(site, monkeypatch):
    monkeypatch.setattr(exclusive, "VERIFY_SECONDS", 0.01)
    plain = await site.run("plain")
    cpuset = site.put_into_cgroup(plain, "0,9-14")
    async with site.serving() as served:
        await site.run("router", 2)
        assert cpus(site.node, plain) == ALL - {1, 2}
        await served.shows(1, "numaplace_nri_degraded_containers", reason="not-applied")
        cpuset.write_text("0,9-15")
        await served.shows(0, "numaplace_nri_degraded_containers", reason="not-applied")


async def test_a_connection_waits_for_a_quiet_period_in_which_no_harm_changes(site, monkeypatch):
    """Each check finds another harmed container, as during a burst whose next event carries the updates."""

    def changing(plugin, due):
        found = urgent(plugin, due)
        return [Update(f"{site.checks}", one.cpus) for one in found] if is_busy else found

    urgent, is_busy = exclusive.ExclusiveCpus.urgent, True
    monkeypatch.setattr(exclusive.ExclusiveCpus, "urgent", changing)
    async with site.serving():
        both = await site.overlap()
        await site.checked()
        assert (site.overlaps(both), site.connections) == (True, 0)
        is_busy = False
        await until(lambda: not site.overlaps(both))


async def test_a_connection_that_waits_for_an_unseen_stop_is_reported(site, monkeypatch):
    monkeypatch.setattr(second_connection, "STALLED_SECONDS", 0.01)
    async with site.serving() as served:
        async with site.runtime.stopping():
            both = await site.overlap()
            await served.shows(0, "numaplace_nri_connected")
            assert (await page(served))["reason"] == AWAITS_RUNTIME
        await until(lambda: not site.overlaps(both))
        await served.shows(1, "numaplace_nri_connected")
        assert (await page(served))["reason"] == ""
    assert site.connections == 1


async def test_the_daemon_reconnects_if_the_runtime_exits_during_a_second_connection(site, monkeypatch):
    monkeypatch.setattr(second_connection, "LINGER_SECONDS", 3600)
    async with AsyncExitStack() as stack:
        first = await stack.enter_async_context(AsyncExitStack())
        await first.enter_async_context(site.runtime.running())
        served = await stack.enter_async_context(site.serving())
        both = await site.overlap()
        await until(lambda: not site.overlaps(both))
        await first.aclose()
        await served.shows(1, "numaplace_nri_disconnections_total")
        async with site.runtime.running():
            await served.shows(1, "numaplace_nri_connected")
