"""NRI on real machines: the pods' cgroup, CPU hotplug, isolated CPUs, NUMA nodes without CPUs, CFS quota."""

import asyncio
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace

import pytest
from cluster_site import NODE, env_of
from daemon_site import GPU, MACHINE, VF, build_site, fetch, pod, until
from doubles.runtime import FakeRuntime
from nri_site import Node, page
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Container, Resources, Runtime
from numaplace.daemon.apiserver.cluster import Cluster
from numaplace.daemon.features.pinning import feature as part
from numaplace.daemon.features.pinning.crio import as_they_run

GI = 1 << 30
ONLINE = "sys/devices/system/cpu/online"
ISOLATED = "sys/devices/system/cpu/isolated"
PODS_CPUS = "sys/fs/cgroup/kubepods.slice/cpuset.cpus.effective"


@pytest.fixture
async def node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.resources = (VF,)
    runtime = FakeRuntime(root / "nri.sock")
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


@pytest.fixture
def rescans(monkeypatch):
    monkeypatch.setattr(part.PinningFeature, "_rescan_seconds", 0.02)


def write(node, file, text):
    path = node.site.host.tree.path(file)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.with_name("new.tmp").write_text(text)
    path.with_name("new.tmp").replace(path)


async def whole(node, name, cores, devices=None):
    [made] = await node.run_whole(pod(name, devices), cores)
    return made


def cpus(node, container):
    return parse_cpulist(node.now(container).cpus)


def add_nodes(node, ids, memory_bytes=0):
    for id_ in (0, 1):
        write(node, f"sys/devices/system/node/node{id_}/meminfo", f"Node {id_} MemTotal: {32 << 20} kB")
    for id_ in ids:
        node.site.host.numa_node(id_, memory_bytes=memory_bytes)


async def test_only_cpus_of_the_pods_cgroup_are_used(node):
    write(node, PODS_CPUS, "4-15")
    async with node.serving("exclusive") as served:
        web, upf = await node.run("web"), await whole(node, "upf", 2)
        shown = await page(served)
    assert (node.now(upf).cpus, node.now(web).cpus) == ("5-6", "4,7-15")
    assert shown["numaNodes"][0] == {"id": 0, "shared": "4,7", "exclusive": "5-6"}


@pytest.mark.usefixtures("rescans")
@pytest.mark.parametrize("file", [ONLINE, PODS_CPUS])
async def test_cpus_that_go_and_come_back(node, file):
    write(node, file, "0-14")
    async with node.serving("exclusive", nri={"reservedCPUs": "0"}) as served:
        web = await node.run("web")
        first, second = await whole(node, "first", 4), await whole(node, "second", 4)
        kept, lost = sorted((first, second), key=lambda container: min(cpus(node, container)))
        had = node.now(kept).cpus
        write(node, file, "0-7")
        await until(lambda: cpus(node, lost) <= set(range(8)))
        # Three CPUs are left: it shares, within its limit.
        assert (node.now(lost).cpus, node.now(lost).cpu_quota) == (node.now(web).cpus, 400_000)
        assert [one["reason"] for one in (await page(served))["degraded"]] == ["shared"]
        write(node, file, "0-15")
        await until(lambda: 15 in cpus(node, web))
        assert (node.now(lost).cpus, node.now(lost).cpu_quota) == ("8-11", -1)
        write(node, file, "0-8,10-15")
        await until(lambda: node.now(lost).cpus == "8,10-12")
        assert not cpus(node, web) & {9, 12}
        assert (await fetch(served.node.port, "/state"))[0] == 200
    assert node.now(kept).cpus == had


@pytest.mark.usefixtures("rescans")
async def test_followers_get_the_cpus_that_are_online(node):
    write(node, ONLINE, "0-5,8-13")
    async with node.serving():
        made = await node.run("a", {VF: 1})
        assert node.now(made).cpus == "0-5"
        write(node, ONLINE, "0-15")
        await until(lambda: node.now(made).cpus == "0-7")
        write(node, ONLINE, "8-15")
        await until(lambda: node.now(made).cpus == "8-15")


async def test_isolated_cpus_are_for_exclusive_use(node):
    write(node, ISOLATED, "4-7,12-15")
    async with node.serving("exclusive", nri={"reservedCPUs": "0"}):
        web = await node.run("web")
        assert node.now(web).cpus == "0-3,8-11"
        database, single = await whole(node, "database", 3), await whole(node, "single", 1)
    assert (node.now(database).cpus, node.now(single).cpus) == ("1-3", "12")
    assert node.now(web).cpus == "0,8-11"


async def test_a_container_that_gets_isolated_cpus_against_its_needs_is_reported(node):
    write(node, ISOLATED, "2-7,10-15")
    async with node.serving("exclusive", nri={"reservedCPUs": "0"}) as served:
        single, trainer = await whole(node, "single", 1), await whole(node, "trainer", 6)
        isolated = parse_cpulist("2-7,10-15")
        assert all(cpus(node, one) & isolated for one in (single, trainer))
        (degraded,) = (await page(served))["degraded"]
        assert (degraded["pod"], degraded["reason"]) == ("trainer", "isolated")
        assert parse_cpulist(degraded["message"].split()[4].rstrip(",")) == cpus(node, trainer) & isolated
        await served.shows(1, "numaplace_nri_degraded_containers", reason="isolated")


async def test_followers_stay_off_isolated_cpus(node):
    write(node, ISOLATED, "4-7,12-15")
    async with node.serving():
        assert (await node.run("a", {VF: 1})).resources.cpus == "0-3"


@pytest.mark.parametrize("mode", ["follow", "exclusive"])
@pytest.mark.parametrize(
    ("status", "mems"), [("Node: 2\nStatus: online", "0,2"), ("Node: -1", "0"), (None, "0,2")]
)
async def test_gpu_memory_stays_usable_and_a_memory_expander_is_not_used(node, mode, status, mems):
    node.site.resources = (VF, GPU)
    add_nodes(node, [2], 96 * GI)
    for gpu in node.site.host.tree.path("proc/driver/nvidia/gpus").iterdir():
        if status is None:
            # With MIG instances, the file exists, but reading it fails.
            (gpu / "numa_status").mkdir()
        else:
            (gpu / "numa_status").write_text(status)
    async with node.serving(mode, nri={"memory": True}):
        train = await whole(node, "train", 2, {GPU: 1})
    await node.runtime.until_connected(connected=False)
    async with node.serving(mode, nri={"memory": True}) as served:
        assert [one["memoryNodes"] for one in (await page(served))["containers"]] == [[0]]
    assert node.now(train).mems == mems


async def test_numa_nodes_without_cpus_do_not_count(node):
    node.site.resources = (VF, GPU)
    add_nodes(node, range(2, 34))
    async with node.serving("exclusive", nri={"memory": True}) as served:
        train = await whole(node, "train", 4, {GPU: 1})
        await served.shows(0, "numaplace_nri_inactive", reason="settings")
        assert (await fetch(served.node.port, "/state"))[0] == 200
    assert (len(cpus(node, train)), node.now(train).mems) == (4, "0")


@pytest.mark.usefixtures("rescans")
async def test_settings_that_do_not_fit_are_shown_until_they_do(node):
    write(node, PODS_CPUS, "0-1")
    nri = {"reservedCPUs": "0-1", "policyOptions": {"strict-cpu-reservation": True}}
    async with node.serving("exclusive", connected=False, nri=nri) as served:
        await served.shows(1, "numaplace_nri_inactive", reason="settings")
        assert "no CPU is left for the shared pool" in (await page(served))["reason"]
        write(node, PODS_CPUS, "0-15")
        await node.runtime.until_connected()
        await served.shows(0, "numaplace_nri_inactive", reason="settings")


async def test_the_kubelets_reservation_counts_and_a_pod_takes_a_whole_numa_node(node):
    file = node.site.kubelet_file(kubeReserved={"cpu": "1"}, systemReserved={"cpu": "500m"})
    kubelet = node.site.document()["kubelet"] | {"configFile": str(file)}
    async with node.serving("exclusive", kubelet=kubelet):
        made = [await whole(node, "a", 8), await whole(node, "b", 6), await node.run("web")]
    assert [node.now(one).cpus for one in made] == ["8-15", "2-7", "0-1"]


async def test_a_silent_configz_delays_pinning_and_not_the_registration(node, api, monkeypatch):
    responds = asyncio.Event()

    async def configz(_self, **_):
        await responds.wait()
        return {"reservedSystemCPUs": "0-1"}

    monkeypatch.setattr(Cluster, "configz", configz)
    monkeypatch.setattr(part, "CONNECT_SECONDS", 3600.0)
    monkeypatch.setattr("numaplace.daemon.kubelet_probe.CONFIGZ_SECONDS", 3600.0)
    nri = {"mode": "exclusive", "socket": str(node.runtime.socket)}
    async with node.site.serving(env=env_of(node.site, api), nri=nri) as served:
        assert not served.log.events("connected to the container runtime")
        responds.set()
        await node.runtime.until_connected()
        made = [await whole(node, "a", 8), await whole(node, "b", 6)]
    assert [node.now(one).cpus for one in made] == ["8-15", "2-7"]


async def test_a_restart_without_configz_does_not_start_pinning(node, api):
    api.kubelets[NODE] = {"topologyManagerPolicy": "restricted"}
    async with node.serving("exclusive", env=env_of(node.site, api)) as served:
        probe = served.node.services.probe
        await probe.read()
        api.refuse["configz"] = 503
        probe.kubelet_restarted()
        assert (await probe.read()).settings is None
        assert (await page(served))["reason"] == "the kubelet's Topology Manager policy is restricted"
        assert (await whole(node, "a", 2)).resources.cpus == ""


def limited(cores):
    return Resources(cpu_shares=int(cores * 1024), cpu_quota=int(cores * 100_000), cpu_period=100_000)


async def test_the_quota_is_lifted_while_the_cpus_are_exclusive(node):
    async with node.serving("exclusive"):
        upf = await whole(node, "upf", 4)
        assert upf.resources.cpu_quota == -1
        more_memory = replace(limited(4), memory_limit_bytes=2 * GI)
        assert (await node.runtime.update_container(upf.id, more_memory)).resources.cpu_quota == -1
        # The kubelet's cpuCFSQuota is false.
        assert (await node.run("plain", cores=2, memory_limit_bytes=GI)).resources.cpu_quota == 0
    await node.runtime.until_connected(connected=False)
    late = await whole(node, "late", 2)
    async with node.serving("exclusive"):
        assert (node.now(upf).cpu_quota, node.now(late).cpu_quota) == (-1, -1)
    await node.runtime.until_connected(connected=False)
    async with node.serving("follow"):
        assert (node.now(upf).cpus, node.now(upf).cpu_quota) == ("0-15", 400_000)
    await node.runtime.until_connected(connected=False)
    async with node.serving("exclusive"):
        assert (node.now(upf).cpu_quota, node.now(late).cpu_quota) == (-1, -1)


@pytest.mark.parametrize("sizes", [(2, 4), (4, 2), (2, 4, 2), (1.5, 3), (2, 1.5, 2)], ids=str)
@pytest.mark.parametrize("down_at", ["neither", "creation", "resize"])
async def test_a_resized_container_keeps_the_quota_from_which_the_kubelet_reads_its_limit(
    node, sizes, down_at
):
    @asynccontextmanager
    async def daemon(step):
        async with nullcontext() if step == down_at else node.serving("exclusive"):
            yield
        await node.runtime.until_connected(connected=False)

    async with daemon("creation"):
        quota = {"cpu_quota": int(sizes[0] * 100_000), "cpu_period": 100_000}
        db = await node.run("db", cores=sizes[0], memory_limit_bytes=GI, **quota)
    async with daemon("resize"):
        for cores in sizes[1:]:
            resized = await node.runtime.update_container(db.id, limited(cores))
            assert resized.resources.cpu_quota == cores * 100_000
    async with daemon("restart"):
        assert (len(parse_cpulist(node.now(db).cpus)), node.now(db).cpu_quota) == (cores, cores * 100_000)


async def test_a_container_that_was_resized_under_an_earlier_release_gets_its_quota_back(node):
    async with node.serving("exclusive"):
        db = await whole(node, "db", 2)
        db = await node.runtime.update_container(db.id, limited(4))
    await node.runtime.until_connected(connected=False)
    node.runtime.containers[db.id] = replace(db, resources=replace(db.resources, cpu_quota=-1))
    async with node.serving("exclusive"):
        assert node.now(db).cpu_quota == 400_000


@pytest.mark.parametrize("created_quota", [-1, 400_000])
@pytest.mark.parametrize(
    ("cpu_max", "annotations", "shares"),
    [
        ("max 100000", {}, 6144),
        ("150000 100000", {}, 1536),
        ("max 100000", {"cpu-quota.crio.io": "disable"}, 4096),
    ],
)
async def test_a_restarted_crio_hides_a_resize(tmp_path, created_quota, cpu_max, annotations, shares):
    group = tmp_path / "fs/cgroup/c"
    group.mkdir(parents=True)
    (group / "cpuset.cpus").write_text("1-6")
    (group / "cpu.max").write_text(cpu_max)
    resources = replace(limited(4), cpus="1-4", cpu_quota=created_quota)
    created = Container("c", "p", "main", annotations=annotations, resources=resources, cgroups_path="/c")
    [now] = (await as_they_run(Runtime("cri-o", "1.34"), [created], sysfs=tmp_path)).now
    assert now.resources.cpu_shares == shares


async def test_devices_wait_for_the_runtime_whose_socket_ends_a_long_pause(root, monkeypatch):
    for name in ("CONNECT_SECONDS", "FIRST_PAUSE_SECONDS", "LONGEST_PAUSE_SECONDS"):
        monkeypatch.setattr(part, name, 3600.0)
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    runtime = FakeRuntime(root / "nri.sock")
    async with (
        site.kubelet,
        site.serving(wait=False, nri={"mode": "follow", "socket": str(runtime.socket)}) as served,
    ):
        registered = asyncio.create_task(site.registered())
        await until(lambda: served.log.events("the container runtime is not connected; will retry"))
        async with runtime.running():
            await registered
    events = [line["event"] for line in served.log.lines]
    assert events.index("connected to the container runtime") < events.index("registered")
