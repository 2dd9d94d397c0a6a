"""The setup of docs/databases.md, under ordinary events on a node.

The node has two NUMA nodes with 7 assignable CPUs, 32 GiB, 8 VFs and 4 GPUs each. Most tests bind the
memory, so that the cpusets show where it was planned.
"""

import asyncio
from dataclasses import replace
from functools import partial
from itertools import permutations
from unittest import mock

import msgspec
import pytest
from daemon_site import GPU, MACHINE, VF, build_site, fetch, pod, until
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node, page
from numaplace.adapters.apiserver.objects import read_pod
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Container, Resources
from numaplace.api.state import State
from numaplace.core.explain.cause import KnownNode, explain_pod
from numaplace.core.explain.room import find_room
from numaplace.core.pinning.annotation import ANNOTATION
from numaplace.core.pinning.lifecycle import assign
from numaplace.core.prediction.model import model_of
from numaplace.core.scheduling.room import Arrival
from numaplace.core.scheduling.waiting import outlook_of
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.features.pinning.exclusive import ExclusiveCpus
from numaplace.daemon.features.pinning.holdings import Holdings
from numaplace.demo.emulator import ContainerSpec

GIB = 1 << 30
PAGES = "hugepages-1Gi"
SPREAD, PACK = "least-allocated", "most-allocated"
SELECTIONS = "numaplace_numa_score_selection_total"


def box(name, cpus, devices=None, *, gib=1, pages=0):
    hugepages = {PAGES: pages * GIB} if pages else {}
    return ContainerSpec(name, devices or {}, cpus=cpus, memory_bytes=gib * GIB, hugepages_bytes=hugepages)


def limits(spec):
    cpu = {"cpu_shares": int(spec.cpus * 1024), "cpu_quota": int(spec.cpus * 100_000), "cpu_period": 100_000}
    return Resources(memory_limit_bytes=spec.memory_bytes, **cpu)


class RecipeNode(Node):
    """A node on which a pod's admission, its sandbox and each of its containers are separate steps."""

    def __post_init__(self):
        super().__post_init__()
        self.specs, self.admitted = {}, {}

    def recipe(self, strategy=SPREAD, *, scope="pod", memory=True, **more):
        nri = {"reservedCPUs": "0,8", "memory": memory}
        return self.serving("exclusive", nri=nri, strategy=strategy, placement={"scope": scope}, **more)

    async def admit(self, name, *boxes, sandbox=True, init=()):
        spec = self.specs[name] = replace(pod(name, containers=boxes), init_containers=init)
        self.admitted[name] = await self.site.kubelet.admit(spec)
        if sandbox:
            self.sandbox(spec, self.admitted[name])

    async def create(self, name, *containers):
        """Start these containers of an admitted pod, or all of them."""
        spec = self.specs[name]
        sandbox, boxes = self.sandbox(spec, self.admitted[name]), {one.name: one for one in spec.containers}
        for container in containers or boxes:
            await self.start(sandbox, container, limits(boxes[container]))

    async def initialize(self, name):
        sandbox = self.sandbox(self.specs[name], self.admitted[name])
        for spec in self.specs[name].init_containers:
            made = await self.start(sandbox, spec.name, limits(spec))
            if not spec.restart_policy:
                await self.runtime.stop_container(made.id)

    async def launch(self, name, *boxes, init=()):
        await self.admit(name, *boxes, init=init)
        await self.initialize(name)
        await self.create(name)
        return self.homes(name)

    async def delete(self, name):
        await self.runtime.stop_pod(f"sandbox-{name}")
        await self.site.kubelet.remove(self.specs[name])
        for spec in self.specs[name].containers:
            await self.runtime.remove_container(self.made(name, spec.name).id)
        await self.runtime.remove_pod(f"sandbox-{name}")

    def homes(self, name):
        """Return the NUMA nodes of the pod's devices, exclusive CPUs and memory."""
        found = set()
        for spec in self.specs[name].containers:
            has = self.made(name, spec.name).resources
            found |= self.site.nodes_of(self.admitted[name], spec.name) | (parse_cpulist(has.mems) or {0, 1})
            if spec.cpus >= 1:
                assert len(parse_cpulist(has.cpus)) == spec.cpus
                found |= {cpu // 8 for cpu in parse_cpulist(has.cpus)}
        return sorted(found)


@pytest.fixture
async def node(root, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.exclusive.TICK_SECONDS", 0.02)
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.pods_api = True
    runtime = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)
    async with site.kubelet, runtime.running():
        yield RecipeNode(site, runtime)


async def complaints(served):
    status = await page(served)
    return [(one["pod"], one.get("reason", "split")) for one in (*status["degraded"], *status["split"])]


async def test_running_pods_keep_their_cpus_when_a_goal_fills_in_the_scope_and_the_memory(node):
    """Without those, a pod was split, and NUMA node 1 got more memory than it has. ``doctor`` names both."""

    def resources():
        return {id_: one.resources for id_, one in node.runtime.containers.items() if "new" not in id_}

    async with node.recipe(scope="container", memory=False):
        await node.launch("pair", box("a", 3), box("b", 1))
        for name in ("db0", "db1"):
            await node.launch(name, box("main", 1, gib=20))
        before = resources()
    await node.runtime.until_connected(connected=False)
    async with node.recipe(memory="prefer") as served:
        assert await complaints(served) == [("db1", "split"), ("pair", "split")]
        await node.launch("new", box("main", 1, gib=20))
        assert resources() == before
        homes = [int(node.made(name, "main").resources.cpus) // 8 for name in ("db0", "db1", "new")]
        assert homes == [1, 1, 0]


# Large pods.


async def test_small_pods_are_spread_during_and_after_a_large_pod(node):
    async with node.recipe() as served:
        assert await node.launch("large", box("main", 8)) == [0, 1]
        assert await node.launch("old", box("main", 1)) == [1]
        await node.delete("large")
        assert [await node.launch(f"db{n}", box("main", 1)) for n in range(4)] == [[0], [0], [1], [0]]
        assert await complaints(served) == []


@pytest.mark.parametrize("strategy", [SPREAD, PACK])
@pytest.mark.parametrize(
    "boxes",
    [
        pytest.param([box("main", 4, {GPU: 8})], id="all GPUs"),
        pytest.param([box("main", 13, {GPU: 1})], id="all CPUs"),
        pytest.param([box("main", 2, gib=40)], id="memory of both NUMA nodes"),
        pytest.param([box("main", 2, gib=62)], id="more memory than can be bound"),
        pytest.param([box("a", 6), box("b", 6, {VF: 1})], id="a VF in the second container"),
        pytest.param([box("a", 6, {VF: 1}), box("b", 6, {VF: 1})], id="a VF in each container"),
    ],
)
async def test_a_pod_that_needs_the_whole_machine_is_neither_split_nor_degraded(node, boxes, strategy):
    async with node.recipe(strategy) as served:
        await node.launch("small", box("main", 1))
        assert await node.launch("large", *boxes) == [0, 1]
        assert await complaints(served) == []


async def test_a_container_that_an_earlier_release_bound_to_a_memory_group_is_taken_over(node):
    """An annotation never changes, so a running container can have one with a memory group."""
    written = '{"cpus":"9-10","memory":[{"type":"memory","size":1073741824,"numa":[0,1]}],'
    written += '"why":"because it requests whole CPUs"}'
    await node.admit("old", box("main", 2))
    resources = replace(limits(box("main", 2)), cpus="9-10", mems="0-1")
    old = Container("old", "sandbox-old", "main", annotations={ANNOTATION: written}, resources=resources)
    async with node.runtime.starting((await node.runtime.create_container(old)).id):
        pass
    async with node.recipe() as served:
        assert (node.now(old).cpus, node.now(old).mems) == ("9-10", "0-1")
        assert [await node.launch(name, box("main", 3)) for name in "ab"] == [[0], [1]]
        assert await complaints(served) == [("old", "split")]


# The order of containers.

THREE = {
    "a VF in the first": (box("a", 1, {VF: 1}), box("b", 1), box("c", 0.5)),
    "a VF in the last": (box("a", 1), box("b", 0.5), box("c", 1, {VF: 1})),
    "no device": (box("a", 0.5), box("b", 1), box("c", 0.5)),
}


@pytest.mark.parametrize("restarts", [False, True], ids=["one daemon", "restarts"])
@pytest.mark.parametrize("order", list(map("".join, permutations("abc"))))
@pytest.mark.parametrize("shape", THREE)
async def test_a_pod_stays_together_whichever_container_starts_first(node, shape, order, restarts):
    """Once its VF or its first container has put the pod on NUMA node 1, node 0 becomes the emptier one."""
    node.site.resources = (VF,)
    async with node.recipe():
        await node.launch("neighbor", box("main", 1, {VF: 2}))
        await node.admit("pod", *THREE[shape])
        steps = [partial(node.delete, "neighbor"), partial(node.create, "pod", order[0])]
        for step in reversed(steps) if shape == "no device" else steps:
            await step()
        if not restarts:
            await node.create("pod", *order[1:])
    for container in order[1:] if restarts else ():
        async with node.recipe():
            await node.create("pod", container)
    assert node.homes("pod") == [1]


@pytest.mark.parametrize("knows_specs", [True, False])
@pytest.mark.parametrize("order", list(map("".join, permutations("abc"))))
async def test_containers_that_start_without_the_daemon_join_their_pods_device(node, order, knows_specs):
    node.site.resources, node.site.pods_api = (VF,), knows_specs
    async with node.recipe():
        await node.site.admit("vfs", {VF: 2})
        await node.admit("pod", *THREE["a VF in the first"])
    await node.create("pod", *order)
    async with node.recipe():
        assert node.homes("pod") == [1]


async def test_after_a_restart_a_waiting_container_comes_before_a_pod_that_may_choose(node):
    async with node.recipe(PACK):
        await node.admit("pod", box("late", 4), box("early", 2))
        await node.create("pod", "early")
    await node.admit("batch", box("main", 4))
    await node.create("batch")
    async with node.recipe(PACK):
        await node.create("pod", "late")
        assert (node.homes("pod"), node.homes("batch")) == ([0], [1])


# Init containers, and replaced pods.


@pytest.mark.parametrize("of_main", [{}, {GPU: 1}, {GPU: 2}], ids=str)
@pytest.mark.parametrize("of_init", [{}, {GPU: 1}, {VF: 1}], ids=str)
async def test_a_pod_goes_where_its_large_init_container_fits(node, of_init, of_main):
    async with node.recipe(PACK):
        await node.launch("busy", box("main", 2, gib=22))
        init = (box("convert", 1, of_init, gib=12),)
        assert await node.launch("pod", box("main", 2, of_main, gib=4), init=init) == [1]


async def exclusive_count(served):
    return sum(len(parse_cpulist(one["exclusive"])) for one in (await page(served))["numaNodes"])


@pytest.mark.parametrize(("cpus", "held"), [(2, 3), (0.5, 1)])
@pytest.mark.parametrize("memory", [True, False])
async def test_an_init_container_that_ran_without_the_daemon_holds_no_cpus(node, memory, cpus, held):
    sidecar = replace(box("proxy", 1), restart_policy="Always")
    await node.admit("pod", box("main", cpus), init=(sidecar, box("restore", 6)))
    await node.initialize("pod")
    await node.create("pod")
    async with node.recipe(memory=memory) as served:
        assert await exclusive_count(served) == held


async def test_a_replica_that_is_replaced_between_two_lists_passes_on_its_numa_node(node):
    """The first container alone would go to NUMA node 0, so the successor needs its own spec."""
    async with node.recipe(PACK) as served:
        await node.launch("other", box("main", 4))
        assert await node.launch("db", box("a", 2), box("b", 4)) == [1]
        await node.runtime.stop_pod("sandbox-db")
        for name in "ab":
            await node.runtime.remove_container(node.made("db", name).id)
        await node.site.kubelet.remove(node.specs["db"])
        node.admitted["db"] = await node.site.kubelet.admit(replace(node.specs["db"], uid="successor"))
        await node.create("db")
        assert (node.homes("db"), await exclusive_count(served)) == ([1], 10)


# Reservations.


async def wait_an_hour(served):
    served.clock.skip(3600)
    await served.poller.live(timeout_seconds=30)


@pytest.mark.parametrize("sandbox", [True, False], ids=["image", "volume"])
@pytest.mark.parametrize("meanwhile", ["an hour passes", "the runtime reconnects", "the daemon restarts"])
async def test_cpus_stay_reserved_beside_the_devices_of_a_waiting_pod(node, meanwhile, sandbox):
    gpu_pod = ("gpu", box("main", 5, {GPU: 2}))
    if meanwhile == "the daemon restarts":
        async with node.recipe(PACK):
            await node.admit(*gpu_pod, sandbox=sandbox)
    async with node.recipe(PACK) as served:
        if meanwhile != "the daemon restarts":
            await node.admit(*gpu_pod, sandbox=sandbox)
        if meanwhile == "the runtime reconnects":
            node.runtime.drop()
            await until(lambda: len(served.log.events("connected to the container runtime")) == 2)
            await node.runtime.until_connected()
        await wait_an_hour(served)
        assert await node.launch("batch", box("main", 4)) == [1]
        await node.create("gpu")
        assert node.homes("gpu") == [0]


@pytest.mark.parametrize("sandbox", [True, False], ids=["image", "volume"])
async def test_after_a_restart_a_waiting_pod_with_devices_comes_before_a_pod_that_may_choose(node, sandbox):
    async with node.recipe(PACK):
        await node.admit("gpu", box("main", 4, {GPU: 2}), box("helper", 1), sandbox=sandbox)
    await node.admit("batch", box("main", 4))
    await node.create("batch")
    async with node.recipe(PACK):
        await node.create("gpu")
        assert (node.homes("gpu"), node.homes("batch")) == ([0], [1])


@pytest.mark.parametrize("knows_specs", [True, False])
async def test_a_restart_reserves_for_a_known_pod_without_devices_or_a_sandbox(node, knows_specs):
    node.site.pods_api = knows_specs
    await node.admit("waiting", box("main", 5), sandbox=False)
    async with node.recipe(PACK):
        assert await node.launch("batch", box("main", 4)) == [1 if knows_specs else 0]


async def test_without_time_left_the_connection_begins_no_plan_for_a_waiting_pod(node, monkeypatch):
    """Even the start of a plan is costly, and after a reboot, a thousand pods may have no sandbox."""
    async with node.recipe():
        await node.admit("gpu", box("main", 5, {GPU: 2}), sandbox=False)
    monkeypatch.setattr("numaplace.daemon.features.pinning.exclusive.SYNCHRONIZE_SECONDS", 0)
    with mock.patch.object(Holdings, "plan_for") as plan_for:
        async with node.recipe():
            plan_for.assert_not_called()
            await node.create("gpu")
    assert node.homes("gpu") == [0]


async def test_a_waiting_pod_that_is_deleted_frees_its_cpus(node):
    async with node.recipe(PACK) as served:
        await node.admit("gpu", box("main", 5, {GPU: 2}))
        await wait_an_hour(served)
        await node.site.kubelet.remove(node.specs["gpu"])
        assert await node.launch("batch", box("main", 4)) == [0]


@pytest.fixture
def starve(monkeypatch):
    """Return a function after which the daemon's clock jumps by a second at the start of each assignment."""

    def begin(served):
        def jumping(*args, **more):
            served.clock.skip(1)
            return assign(*args, **more)

        monkeypatch.setattr("numaplace.daemon.features.pinning.holdings.assign", jumping)

    return begin


async def test_a_starved_daemon_keeps_the_plan_of_the_admission(node, starve):
    async with node.recipe() as served:
        await node.launch("first", box("main", 1, {VF: 1}))
        starve(served)
        assert await node.launch("pod", box("helper", 1), box("main", 2, {VF: 1})) == [1]
        assert (await complaints(served), served.count("numaplace_nri_fallbacks_total")) == ([], 0)


async def test_a_starved_daemon_gives_only_cpus_to_a_pod_without_a_reservation(node, starve):
    async with node.recipe() as served:
        starve(served)
        await node.launch("pod", box("main", 2))
        assert await complaints(served) == [("pod", "memory")]
        assert served.count("numaplace_nri_fallbacks_total") == 1


# Splits.


@pytest.mark.parametrize(("scope", "split"), [("pod", [("pair", "")]), ("container", [])])
async def test_the_scope_decides_whether_containers_on_two_numa_nodes_are_a_split(node, scope, split):
    async with node.recipe(scope=scope) as served:
        for name in "ab":
            await node.launch(name, box("main", 4))
        assert await node.launch("pair", box("first", 3), box("second", 3)) == [0, 1]
        assert [(one["pod"], one["container"]) for one in (await page(served))["split"]] == split


async def test_split_pods_are_listed_by_name(node):
    async with node.recipe() as served:
        for name in "ab":
            await node.launch(name, box("main", 3))
        await node.launch("z", box("first", 3), box("second", 3))
        await node.delete("a")
        await node.launch("m", box("first", 3), box("second", 2))
        assert [one["pod"] for one in (await page(served))["split"]] == ["m", "z"]


async def test_memory_that_is_not_to_be_bound_is_no_fault(node):
    async with node.serving("exclusive", nri={"reservedCPUs": "0,8"}) as served:
        await node.launch("a", box("main", 2))
        assert await complaints(served) == []


@pytest.mark.parametrize(("scope", "container"), [("pod", ""), ("container", "main")])
async def test_a_split_pod_is_listed_while_it_runs_and_recreating_it_helps(node, scope, container):
    wide = ("wide", box("main", 5, {VF: 1}))
    async with node.recipe(scope=scope) as served:
        for name in "ab":
            await node.launch(name, box("main", 4))
        await node.admit(*wide)
        assert (await page(served))["split"] == []
        await node.create("wide")
        assert (await page(served))["split"] == [
            {"namespace": "default", "pod": "wide", "container": container, "numaNodes": [0, 1], "needed": 1}
        ]
        for name in ("a", "wide"):
            await node.delete(name)
        assert await node.launch("again", *wide[1:]) == [0]
        assert await complaints(served) == []


# The KEP's counter.


@pytest.mark.parametrize(
    ("boxes", "scope", "count"),
    [
        pytest.param([box("main", 1)], "pod", 1, id="CPUs"),
        pytest.param([box("main", 1, {VF: 1, GPU: 1})], "pod", 1, id="two device resources"),
        pytest.param([box("a", 1, {VF: 1}), box("b", 1, {GPU: 1}), box("c", 1)], "pod", 1, id="three"),
        pytest.param([box("a", 0, {VF: 1}, gib=0), box("b", 0, gib=0)], "pod", 1, id="nothing to pin"),
        pytest.param([box("a", 1, {VF: 1}), box("b", 1)], "container", 2, id="each container"),
        pytest.param([box("main", 5)], "pod", 0, id="only one NUMA node fits"),
        pytest.param([box("main", 8, {VF: 1})], "pod", 0, id="both are needed"),
    ],
)
async def test_each_choice_by_scores_counts_once(node, boxes, scope, count):
    async with node.recipe(scope=scope) as served:
        assert await node.launch("first", box("main", 4, {VF: 1}, gib=8)) == [0]
        assert served.count(SELECTIONS) == 0
        await node.launch("second", *boxes)
        assert served.count(SELECTIONS, numa_allocation_strategy=SPREAD) == count


# Containers that start without their CPUs.


async def test_a_container_that_is_starting_while_the_daemon_connects_is_late(node):
    await node.admit("pod", box("main", 2))
    await node.runtime.create_container(Container("id", "sandbox-pod", "main", resources=limits(box("", 2))))
    async with node.recipe() as served:
        assert await complaints(served) == [("pod", "late")]


async def test_a_container_whose_creation_timed_out_is_pinned_and_late(node, monkeypatch):
    async with node.recipe() as served:
        await node.admit("pod", box("main", 2))
        with monkeypatch.context() as patch:
            patch.setattr("numaplace.adapters.nri.answers.LONGEST_SECONDS", 0.01)
            patch.setattr(ExclusiveCpus, "_refresh", lambda *_: asyncio.Event().wait())
            unpinned = Container("id", "sandbox-pod", "main", resources=limits(box("", 2)))
            assert (await node.runtime.create_container(unpinned)).resources.cpus == ""
        async with node.runtime.starting("id"):
            pass
        await until(lambda: node.now(unpinned).cpus == "1-2")
        assert await complaints(served) == [("pod", "late")]


# Where memory counts. Each NUMA node has 30.4 GiB for containers.


async def counted_gib(served, type_="memory"):
    """Return each NUMA node's counted memory, on which the daemon and its clients must agree."""
    _, text = await fetch(served.node.port, State.PATH)
    own, clients = (
        [round(view.snapshot.usage(type_, mask).allocated / GIB, 1) for mask in (0b01, 0b10)]
        for view in (served.node.services.view(), msgspec.json.decode(text, type=State).view())
    )
    assert own == clients
    return own


async def bindings(node, served):
    """Return the pinned containers' ``cpuset.mems``, each with the NUMA nodes that ``/nri`` reports."""
    listed = (await page(served))["containers"]
    return [(node.made(one["pod"], one["container"]).resources.mems, one["memoryNodes"]) for one in listed]


@pytest.mark.parametrize("memory", [True, "prefer"])
@pytest.mark.parametrize("cpus", [2, 1.5])
async def test_a_pod_that_spans_numa_nodes_is_counted_where_its_cpus_are(node, memory, cpus):
    rest, full = (10.6, 30.4) if memory is True else (9, 32)
    async with node.recipe(memory=memory) as served:
        await node.launch("infer", box("main", 1, {GPU: 1}))
        await node.admit("train", box("main", cpus, {GPU: 4}, gib=40))
        await node.create("train")
        assert await counted_gib(served) == [rest, full]
    async with node.recipe(memory=memory) as served:
        await node.launch("db", box("main", 2, gib=12))
        assert node.made("db", "main").resources.cpus == "2-3"
        assert await counted_gib(served) == [rest + 12, full]


async def test_prefer_counts_memory_through_restarts_and_binds_none(node):
    for name, counted in zip("abc", ([12, 0], [24, 0], [24, 12]), strict=True):
        async with node.recipe(PACK, memory="prefer") as served:
            await node.launch(name, box("main", 1, {VF: 1}, gib=12))
            assert (await counted_gib(served), await complaints(served)) == (counted, [])
            assert (await bindings(node, served))[-1] == ("", [])
    assert [node.made(name, "main").resources.cpus for name in "abc"] == ["1", "2", "9"]


@pytest.mark.parametrize(("before", "mems"), [(True, "0-1"), (False, "")])
async def test_the_change_to_prefer_counts_and_unbinds_the_running_containers(node, before, mems):
    async with node.recipe(memory=before):
        for name, cpus, gib in (("a", 2, 8), ("b", 1, 4), ("shared", 0.5, 2)):
            await node.launch(name, box("main", cpus, gib=gib))
    for _ in range(2):
        async with node.recipe(memory="prefer") as served:
            assert await bindings(node, served) == [(mems, [])] * 2
            assert node.made("shared", "main").resources.mems == mems
            assert (await counted_gib(served), await complaints(served)) == ([8, 4], [])


@pytest.mark.parametrize(
    ("boxes", "counted"),
    [
        pytest.param([box("db", 3.5, gib=8)], [0, 0], id="a fraction of a CPU"),
        pytest.param([box("db", 15, gib=8)], [0, 0], id="too few exclusive CPUs"),
        pytest.param([box("db", 3.5, {GPU: 8}, gib=8)], [0, 0], id="devices on all NUMA nodes"),
        pytest.param([box("db", 8.5, {VF: 1}, gib=8)], [0, 0], id="too large to run beside its device"),
        pytest.param([box("db", 3.5, {VF: 1}, gib=8)], [8, 0], id="beside its device"),
        pytest.param([box("cache", 0.5, gib=40), box("db", 2, gib=8)], [8, 0], id="one of two containers"),
        pytest.param([box("db", 4, {GPU: 8}, gib=8)], [4, 4], id="exclusive CPUs on all NUMA nodes"),
        pytest.param([box("db", 2, gib=66)], [32, 32], id="all memory"),
    ],
)
async def test_prefer_counts_no_container_that_runs_on_the_whole_shared_pool(node, boxes, counted):
    async with node.recipe(memory="prefer") as served:
        await node.admit("pod", *boxes)
        await node.create("pod")
        assert await counted_gib(served) == counted
        assert len(await bindings(node, served)) == any(counted)
        assert ("pod", "memory") not in await complaints(served)
    async with node.recipe(memory="prefer") as served:
        assert await counted_gib(served) == counted


def pending(*limits):
    containers = [{"name": f"c{n}", "resources": {"limits": one}} for n, one in enumerate(limits)]
    metadata = {"name": "pending", "namespace": "default", "uid": "pending"}
    return read_pod(msgspec.json.encode({"metadata": metadata, "spec": {"containers": containers}}))


async def views_with_10_gib_free_on_each(node, served):
    for name in "ab":
        await node.launch(name, box("main", 1, gib=20))
    _, text = await fetch(served.node.port, State.PATH)
    return served.node.services.view(), msgspec.json.decode(text, type=State).view()


@pytest.mark.parametrize("scope", ["pod", "container"])
@pytest.mark.parametrize("memory", [True, "prefer"])
async def test_predictions_count_a_pending_pods_memory_only_if_the_daemon_will(node, memory, scope):
    shared, small = {"cpu": "3.5", "memory": "16Gi"}, {"cpu": "1", "memory": "4Gi", VF: "1"}
    is_bound = memory is True
    cases = [
        (pending(shared), is_bound),
        (pending(shared, small), is_bound),
        (pending(shared | {VF: "1"}), True),
        (pending(shared | {"cpu": "3"}), True),
    ]
    async with node.recipe(memory=memory, scope=scope) as served:
        views = await views_with_10_gib_free_on_each(node, served)
    for view in views:
        strict = replace(model_of(view), policy=PolicyName.SINGLE_NUMA_NODE)
        outlook = partial(outlook_of, view=view, assigned=[VF], pack=False)
        for spec, is_split in cases:
            assert bool(outlook(spec, arrivals=()).split) == is_split
            if VF in spec.effective_limits:
                assert explain_pod(KnownNode(strict, view), spec).admitted != is_split
        later = pending({"cpu": "1", "memory": "8Gi"})
        assert bool(outlook(later, arrivals=[Arrival(pending(shared))]).split) == is_bound
        assert bool(find_room(view, {"memory": 16 * GIB}).leaving) == is_bound
        assert find_room(view, {"cpu": 3, "memory": 16 * GIB}).leaving


async def test_unbound_memory_follows_a_resize(node):
    async with node.recipe(memory="prefer"):
        await node.launch("db", box("main", 2, gib=4))
    before = [4, 0]
    for cpus, gib, counted in ((2, 40, [32, 8]), (1.5, 10, [0, 0]), (2, 10, [10, 0]), (10, 10, [7, 3])):
        async with node.recipe(memory="prefer") as served:
            assert await counted_gib(served) == before
            await node.runtime.update_container(node.made("db", "main").id, limits(box("", cpus, gib=gib)))
            assert await counted_gib(served) == counted
        before = counted


async def test_prefer_has_no_effect_under_follow(node):
    async with node.serving("follow", nri={"memory": "prefer"}) as served:
        await node.launch("pod", box("main", 0.5, {VF: 1}))
        assert await bindings(node, served) == [("", [])]


@pytest.mark.parametrize("before", ["prefer", False])
async def test_the_change_to_true_keeps_counting_the_unbound_containers(node, before):
    async with node.recipe(PACK, memory=before):
        await node.launch("shared", box("main", 0.5, gib=8))
        for name in "ab":
            await node.launch(name, box("main", 1, gib=12))
    async with node.recipe(PACK) as served:
        assert node.homes("shared") == [1]
        assert await node.launch("c", box("main", 1, gib=16)) == [1]
    async with node.recipe(PACK) as served:
        assert await counted_gib(served) == [24, 24]
        assert await bindings(node, served) == [("", []), ("", []), ("1", [1]), ("1", [1])]
        assert sorted(await complaints(served)) == [("a", "memory"), ("b", "memory")]


async def test_memory_that_is_too_large_to_be_bound_still_counts(node):
    async with node.recipe() as served:
        await node.launch("large", box("main", 1, gib=62))
        assert (await counted_gib(served), await bindings(node, served)) == ([30.4, 30.4], [("", [])])


@pytest.mark.parametrize("memory", [True, "prefer"])
@pytest.mark.parametrize("resizes", ["before", "after"])
async def test_a_resized_neighbor_of_a_spanning_pod_stays_aligned(node, memory, resizes):
    async def resize(gib):
        await node.runtime.update_container(node.made("a", "main").id, limits(box("", 1, gib=gib)))

    async with node.recipe(memory=memory) as served:
        for name in "ab":
            await node.launch(name, box("main", 1, gib=12))
        if resizes == "before":
            await resize(13)
        await node.launch("large", box("main", 1, gib=28))
        if resizes == "after":
            await resize(10)
        assert await complaints(served) == [("large", "split")]
    async with node.recipe(memory=memory) as served:
        assert await complaints(served) == [("large", "split")]
        await node.delete("large")
        assert await complaints(served) == []


# Hugepages. Each NUMA node has 8 of 1 GiB, and so 22.4 GiB of ordinary memory for containers.

LOG = box("log", 0, gib=0)


@pytest.fixture
def paged(node):
    for numa in (0, 1):
        directory = f"sys/devices/system/node/node{numa}/hugepages/hugepages-1048576kB"
        node.site.host.tree.file(f"{directory}/nr_hugepages", "8")
    return node


def vf_nodes(node, name):
    return sorted(node.site.nodes_of(node.admitted[name], "main"))


@pytest.mark.parametrize("gib", [22, 30, 43], ids=["fills one NUMA node", "spans both", "fills both"])
async def test_unbound_memory_does_not_keep_a_pod_from_the_free_hugepages(paged, gib):
    async with paged.recipe(PACK, memory="prefer") as served:
        await paged.launch("first", box("main", 1, {VF: 1}, pages=8))
        await paged.launch("db", box("main", 1, gib=gib))
        await paged.launch("second", box("main", 1, {VF: 1}, pages=8))
        assert vf_nodes(paged, "second") == [1]
        assert parse_cpulist(paged.made("second", "main").resources.cpus) < set(range(8, 16))
        assert await counted_gib(served, PAGES) == [8, 8]


@pytest.mark.parametrize("memory", [True, "prefer"])
@pytest.mark.parametrize("meanwhile", ["nothing", "it waits for its image", "the daemon restarts"])
async def test_a_burstable_pods_hugepages_count_beside_its_devices_until_it_ends(paged, memory, meanwhile):
    burstable = ("burstable", box("main", 1, {VF: 1}, pages=6), LOG)
    if meanwhile == "the daemon restarts":
        async with paged.recipe(PACK, memory=memory):
            await paged.admit(*burstable)
            await paged.create("burstable")
    async with paged.recipe(PACK, memory=memory) as served:
        if meanwhile != "the daemon restarts":
            await paged.admit(*burstable)
        if meanwhile == "nothing":
            await paged.create("burstable")
        await paged.launch("guaranteed", box("main", 1, {VF: 1}, pages=4))
        if meanwhile == "it waits for its image":
            await paged.create("burstable")
        assert (vf_nodes(paged, "burstable"), vf_nodes(paged, "guaranteed")) == ([0], [1])
        assert (await counted_gib(served, PAGES), await counted_gib(served)) == ([6, 4], [0, 1])
        assert (paged.made("burstable", "main").resources.mems, await complaints(served)) == ("", [])
        await paged.delete("burstable")
        await served.poller.live(timeout_seconds=30)
        assert await counted_gib(served, PAGES) == [0, 4]


async def test_the_hugepages_of_a_burstable_pod_without_devices_count_nowhere(paged):
    async with paged.recipe(memory="prefer") as served:
        await paged.admit("pod", box("main", 1, pages=6), LOG)
        await paged.create("pod")
        assert await counted_gib(served, PAGES) == [0, 0]
