"""Databases that run before the daemon connects: where they are pinned, and what is reported of their memory.

The node has two NUMA nodes with 7 assignable CPUs each.
"""

from dataclasses import replace

import pytest
from daemon_site import MACHINE, build_site, pod
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node, page
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Resources
from numaplace.demo.emulator import ContainerSpec

GIB = 1 << 30
METRIC = "numaplace_nri_degraded_containers"


class LateNode(Node):
    async def admit(self, name, cpus):
        spec = pod(name, containers=(ContainerSpec("main", {}, cpus=cpus, memory_bytes=GIB),))
        return spec, await self.site.kubelet.admit(spec)

    async def launch(self, name, cpus, /, *, admitted=None, **more):
        sandbox = self.sandbox(*admitted or await self.admit(name, cpus))
        resources = replace(Resources(cpus * 1024, cpus * 100_000, 100_000, GIB), **more)
        return await self.start(sandbox, "main", resources, cgroups_path=f"/kubepods/{name}")

    def has_memory(self, name, *mib):
        """The page cache is larger, and lies the other way round."""
        rows = {"anon": mib, "file": [9 * one for one in reversed(mib)]}
        lines = (f"{key} N0={first << 20} N1={second << 20}\n" for key, (first, second) in rows.items())
        self.site.host.tree.file(f"sys/fs/cgroup/kubepods/{name}/memory.numa_stat", "".join(lines))

    async def databases(self, *pods):
        """Start pods with these CPUs and these NUMA nodes of their memory."""
        for number, (cpus, home) in enumerate(pods):
            await self.launch(f"db-{number}", cpus)
            self.has_memory(f"db-{number}", *(90 if one == home else 10 for one in range(2)))
        return [f"db-{number}" for number in range(len(pods))]

    def homes(self, name):
        return sorted({cpu // 8 for cpu in parse_cpulist(self.made(name, "main").resources.cpus)})

    def exclusive(self, strategy="least-allocated"):
        nri = {"reservedCPUs": "0,8", "memory": "prefer"}
        return self.serving("exclusive", nri=nri, strategy=strategy, placement={"scope": "pod"})


@pytest.fixture
async def node(root, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.feature.MEASURE_SECONDS", 0.2)
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.resources, site.pods_api = (), True
    runtime = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)
    async with site.kubelet, runtime.running():
        yield LateNode(site, runtime)


@pytest.mark.parametrize("knows_specs", [True, False])
@pytest.mark.parametrize(
    ("strategy", "pods", "expected"),
    [
        ("least-allocated", [(4, 1)], [1]),
        ("least-allocated", [(2, 1), (2, 1), (2, 1), (2, 0), (2, 0), (2, 0)], [1, 1, 1, 0, 0, 0]),
        ("least-allocated", [(1, 0), (3, 0), (1, 1), (3, 1)], [0, 0, 1, 1]),
        ("least-allocated", [(2, 0), (2, 0), (4, 1)], [0, 0, 1]),
        ("most-allocated", [(2, 1), (2, 1), (2, 1)], [1, 1, 1]),
        ("most-allocated", [(1, 0), (1, 1), (1, 1), (1, 1)], [1, 1, 1, 1]),
        ("none", [(2, 1), (2, 0), (2, 1), (2, 1)], [1, 0, 1, 1]),
    ],
)
async def test_databases_join_their_memory(node, strategy, pods, expected, knows_specs):
    node.site.pods_api = knows_specs
    names = await node.databases(*pods)
    async with node.exclusive(strategy):
        assert [node.homes(name) for name in names] == [[home] for home in expected]


async def test_the_balance_comes_first_and_the_pod_that_loses_least_moves(node):
    names = await node.databases(*[(2, 1)] * 4)
    node.has_memory("db-1", 30, 70)
    node.has_memory("db-2", 40, 60)
    async with node.exclusive():
        assert [node.homes(name) for name in names] == [[1], [0], [0], [1]]


@pytest.mark.parametrize(("has_started", "knows_specs"), [(True, True), (True, False), (False, True)])
async def test_the_largest_database_is_not_split_although_it_comes_last(node, has_started, knows_specs):
    node.site.pods_api = knows_specs
    names = await node.databases((2, 0), (2, 1), (2, 0))
    admitted = await node.admit("large", 6)
    if has_started:
        await node.launch("large", 6, admitted=admitted)
    async with node.exclusive():
        if not has_started:
            await node.launch("large", 6, admitted=admitted)
        assert [len(node.homes(name)) for name in (*names, "large")] == [1] * 4


async def test_a_pod_that_waits_for_a_volume_splits_no_running_one_and_takes_no_shared_cpu(node):
    names = await node.databases((4, 1), (4, 0))
    shared = await node.run("web")
    await node.admit("stuck", 6)
    async with node.exclusive():
        assert [node.homes(name) for name in names] == [[1], [0]]
        assert len(parse_cpulist(node.now(shared).cpus)) == 8


async def test_a_container_that_had_shared_cpus_is_late_too(node):
    await node.launch("db", 2, cpus="0-15")
    node.has_memory("db", 40, 60)
    async with node.exclusive() as served:
        assert node.homes("db") == [1]
        assert [one["reason"] for one in (await page(served))["degraded"]] == ["late"]


async def test_only_late_containers_with_remote_or_unknown_memory_are_degraded(node):
    for name in ("local", "remote", "unknown"):
        await node.launch(name, 1)
    await node.launch("hugepages", 1, hugepages={"2MB": 2 << 20})

    def has_local(name, percent):
        node.has_memory(name, *(percent if [one] == node.homes(name) else 100 - percent for one in range(2)))

    async def degraded(served):
        found = {one["pod"]: one["message"] for one in (await page(served))["degraded"]}
        await served.shows(len(found), METRIC, reason="late")
        return found

    async with node.exclusive() as served:
        await node.launch("timely", 1)
        for name, percent in {"local": 80, "remote": 79, "hugepages": 100, "timely": 5}.items():
            has_local(name, percent)
        shown = {one["pod"]: (one["localPercent"], one["late"]) for one in (await page(served))["containers"]}
        assert shown == {
            "local": (80, True),
            "remote": (79, True),
            "unknown": (None, True),
            "hugepages": (None, True),
            "timely": (5, False),
        }
        found = await degraded(served)
        assert found.keys() == {"remote", "unknown", "hugepages"}
        assert "only 79% of its memory is local" in found["remote"]
        # The kernel's automatic NUMA balancing has moved its pages.
        has_local("remote", 97)
        assert (await degraded(served)).keys() == {"unknown", "hugepages"}
