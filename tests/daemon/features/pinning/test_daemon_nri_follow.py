"""Mode follow: containers run on the CPUs of their devices' NUMA nodes."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from cluster_site import env_of
from daemon_site import GPU, MACHINE, VF, Served, Site, build_site, http_anywhere, pod, until
from doubles.apiserver import FakeApiServer
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node, page
from numaplace.adapters.nri.values import Container, Pod, Resources
from numaplace.demo.emulator import ContainerSpec, Faults

CPUS = {0: "0-7", 1: "8-15"}
RESULTS = "numaplace_nri_containers_total"


@pytest.fixture
async def node(site: Site, request: pytest.FixtureRequest) -> AsyncIterator[Node]:
    site.resources = (VF,)
    runtime = FakeRuntime(site.root / "nri.sock", getattr(request, "param", None))
    async with runtime.running():
        yield Node(site, runtime)


def beside(node: Node, name: str) -> str:
    [numa] = node.numa_nodes(name)
    return CPUS[numa]


def others(served: Served, reason: str) -> list[str]:
    return [line["pod"] for line in served.log.events("not pinned") if line["reason"] == reason]


async def test_a_container_runs_beside_its_devices(node: Node) -> None:
    node.site.resources = (VF, GPU)
    async with node.serving() as served:
        first = await node.run("first", {VF: 1, GPU: 1})
        second = await node.run("second", {VF: 1})
        plain = await node.run("plain", cores=1)
        shown = await page(served)
        await node.runtime.remove_container(first.id)
        left = await page(served)
        assert served.count("numaplace_nri_connected") == 1
        assert served.count(RESULTS, result="pinned") == 2
    assert {first.resources.cpus, second.resources.cpus} == set(CPUS.values())
    assert first.resources.cpus == beside(node, "first")
    assert (first.resources.mems, plain.resources) == ("", Resources(cpu_shares=1024))
    assert (shown["mode"], shown["connected"], shown["runtime"]) == ("follow", True, "containerd v2.4.2")
    assert [(one["pod"], one["cpus"]) for one in shown["containers"]] == [
        ("first", first.resources.cpus),
        ("second", second.resources.cpus),
    ]
    assert [one["pod"] for one in left["containers"]] == ["second"]
    assert not served.log.troubles


async def test_init_containers_and_sidecars_run_beside_their_devices(node: Node) -> None:
    """The kubelet lists no init containers; their devices go over to the pod's next ones."""
    node.site.resources = (VF, GPU)
    spec = pod(
        "staged",
        {VF: 1},
        init_containers=(
            ContainerSpec("load", {VF: 2}),
            ContainerSpec("proxy", {GPU: 1}, restart_policy="Always"),
            ContainerSpec("check", {}),
        ),
    )
    async with node.serving(strategy="most-allocated") as served:
        [main] = await node.run_pod(spec, cores=1)
        shown = await page(served)
        assert not served.log.troubles
        assert not served.log.events("not pinned")
    made = {name: node.made("staged", name).resources.cpus for name in ("load", "proxy", "check", "main")}
    assert made == {"load": "0-7", "proxy": "0-7", "check": "", "main": "0-7"}
    assert main.resources.cpus == "0-7"
    assert [one["container"] for one in shown["containers"]] == ["main", "proxy"]


async def test_devices_on_all_numa_nodes_leave_the_container_alone(node: Node) -> None:
    async with node.serving() as served:
        wide = await node.run("wide", {VF: 10})
        assert others(served, "all-nodes") == ["default/wide"]
    assert wide.resources.cpus == ""


async def test_cpus_that_somebody_else_sets_stay(node: Node) -> None:
    """A kubelet with a static CPU manager, or another plugin."""
    async with node.serving() as served:
        early = await node.run("early", {VF: 1}, cpus="3")
        late = await node.run("late", {VF: 1})
        changed = await node.runtime.update_container(late.id, Resources(cpus="5"))
        assert others(served, "others") == ["default/early", "default/late"]
        assert (await page(served))["containers"] == []
    assert (early.resources.cpus, changed.resources.cpus) == ("3", "5")


async def test_numa_nodes_do_not_get_more_requests_than_cpus(node: Node) -> None:
    """All on one NUMA node: 6 of its 8 CPUs, then 3 more, then a resize to 9."""
    async with node.serving(strategy="most-allocated") as served:
        first = await node.run("first", {VF: 1}, cores=6)
        crowded = await node.run("crowded", {VF: 1}, cores=3)
        small = await node.run("small", {VF: 1}, cores=2)
        assert others(served, "no-room") == ["default/crowded"]
        await node.runtime.update_container(first.id, Resources(cpu_shares=5 * 1024))
        assert node.now(first).cpus == first.resources.cpus
        await node.runtime.update_container(first.id, Resources(cpu_shares=9 * 1024))
    assert (first.resources.cpus, crowded.resources.cpus, small.resources.cpus) == ("0-7", "", "0-7")
    assert node.now(first).cpus == "0-15"


async def test_memory_is_pinned_where_the_limits_fit(node: Node) -> None:
    async with node.serving(strategy="most-allocated", nri={"memory": True}):
        fits = await node.run("fits", {VF: 1}, memory_limit_bytes=20 << 30)
        full = await node.run("full", {VF: 1}, memory_limit_bytes=20 << 30)
        unlimited = await node.run("unlimited", {VF: 1})
    assert [one.resources.mems for one in (fits, full, unlimited)] == ["0", "", ""]
    assert {one.resources.cpus for one in (fits, full, unlimited)} == {"0-7"}


def give_hugepages(node: Node) -> None:
    """Make 16 of each NUMA node's 32 GiB pages of 1 GiB."""
    for numa in CPUS:
        pages = f"sys/devices/system/node/node{numa}/hugepages/hugepages-1048576kB"
        node.site.host.tree.file(f"{pages}/nr_hugepages", "16")


@pytest.mark.parametrize(
    ("pods", "mems"),
    [
        pytest.param([(16, {"1GB": 16})], ["0"], id="both fit exactly"),
        pytest.param([(1, {"1GB": 24})], [""], id="too few pages"),
        pytest.param([(1, {"2MB": 1})], [""], id="no pages of that size"),
        pytest.param([(20, {})], [""], id="hugepages are not ordinary memory"),
        pytest.param([(1, {"1GB": 10}), (1, {"1GB": 10})], ["0", ""], id="a bound pod has the pages"),
        pytest.param(
            [(1, {"1GB": 24}), (1, {"1GB": 4}), (1, {})], ["", "", "0"], id="an unbound pod has them"
        ),
    ],
)
async def test_memory_is_pinned_only_where_the_hugepages_fit(node: Node, pods, mems: list[str]) -> None:
    """Each pod has GiB of memory, and GiB by page size."""
    give_hugepages(node)
    async with node.serving(strategy="most-allocated", nri={"memory": True}):
        for number, (memory, pages) in enumerate(pods):
            hugepages = {size: amount << 30 for size, amount in pages.items()}
            made = await node.run(f"p{number}", {VF: 1}, memory_limit_bytes=memory << 30, hugepages=hugepages)
            assert (made.resources.cpus, made.resources.mems) == ("0-7", mems[number])


@pytest.mark.parametrize(("pages", "mems"), [(16, "0"), (24, "")])
async def test_hugepages_count_where_only_the_spec_has_them(root: Path, pages: int, mems: str) -> None:
    node = Node(
        build_site(root, machine=replace(MACHINE, static_memory=False)), FakeRuntime(root / "nri.sock")
    )
    give_hugepages(node)
    node.site.pods_api = True
    main = ContainerSpec("main", {VF: 1}, hugepages_bytes={"hugepages-1Gi": pages << 30})
    async with (
        node.site.kubelet,
        node.runtime.running(),
        node.serving(strategy="most-allocated", nri={"memory": True}),
    ):
        [made] = await node.run_pod(pod("du", containers=(main,)), memory_limit_bytes=1 << 30)
    assert made.resources.mems == mems


@pytest.mark.parametrize("cpus", ["", "1-2"], ids=["beside its devices", "beside the kubelet's CPUs"])
async def test_memory_that_outgrows_its_numa_node_is_unbound(node: Node, cpus: str) -> None:
    give_hugepages(node)
    async with node.serving(strategy="most-allocated", nri={"memory": True}):
        made = await node.run("grows", {VF: 1}, cores=2, cpus=cpus, memory_limit_bytes=1 << 30)
        for size, mems in ((16, "0"), (17, "0-1")):
            await node.runtime.update_container(made.id, Resources(memory_limit_bytes=size << 30))
            assert (node.now(made).cpus, node.now(made).mems) == (made.resources.cpus, mems)


async def test_memory_is_pinned_beside_cpus_that_the_kubelet_gives(node: Node) -> None:
    """A static CPU manager sets the CPUs at the creation, and again every ten seconds."""
    memory = {"memory": True}
    size = {"cores": 2, "memory_limit_bytes": 1 << 30}
    async with node.serving(nri=memory) as served:
        alone = await node.run("alone", {VF: 1}, cpus="9-10", **size)
        shares = await node.run("shares", {VF: 1}, cpus="0-8,11-15", **size)
        again = await node.runtime.update_container(alone.id, Resources(cpus="9-10"))
        [line] = served.log.events("pinned")
        assert others(served, "others") == ["default/shares"]
    assert [(one.resources.cpus, one.resources.mems) for one in (alone, shares, again)] == [
        ("9-10", "1"),
        ("0-8,11-15", ""),
        ("9-10", "1"),
    ]
    assert line["why"] == "which the kubelet assigned"
    async with node.serving(nri=memory) as served:
        await node.run("later", {VF: 1})
        assert [one["pod"] for one in served.log.events("pinned")] == ["default/later"]
        moved = await node.runtime.update_container(alone.id, Resources(cpus="1-2"))
    assert (moved.resources.cpus, moved.resources.mems) == ("1-2", "0-1")


async def test_only_cpus_that_the_pods_cgroup_has_are_used(node: Node) -> None:
    group = node.site.host.roots.sysfs / "fs/cgroup/kubepods"
    group.mkdir(parents=True)
    (group / "cpuset.cpus.effective").write_text("2-15\n")
    async with node.serving(strategy="most-allocated"):
        assert (await node.run("limited", {VF: 1})).resources.cpus == "2-7"


async def test_what_started_without_us_is_pinned_when_we_are_back(node: Node) -> None:
    async with node.serving():
        before = await node.run("before", {VF: 1})
    async with node.serving(connected=False, nri={"socket": str(node.site.root / "none.sock")}):
        meanwhile = await node.run("meanwhile", {VF: 1})
        foreign = await node.run("foreign", {VF: 1}, cpus="3")
        assert meanwhile.resources.cpus == ""
    async with node.serving() as served:
        await until(lambda: node.now(meanwhile).cpus)
        shown = await page(served)
        assert others(served, "others") == ["default/foreign"]
    async with node.serving() as again:
        assert (await page(again))["containers"] == shown["containers"]
        assert not again.log.events("pinned")
    assert (node.now(before).cpus, node.now(meanwhile).cpus, node.now(foreign).cpus) == (
        beside(node, "before"),
        beside(node, "meanwhile"),
        "3",
    )
    assert [one["pod"] for one in shown["containers"]] == ["before", "meanwhile"]


@pytest.mark.parametrize("taken_back", [False, True])
async def test_a_container_that_did_not_start_twice_is_left_alone_until_it_has(node, taken_back) -> None:
    """The runtime says nothing when the kernel refuses a cpuset; CRI-O takes the creation back."""
    async with node.serving() as served:
        first = await node.run("pod", {VF: 1})
        await node.runtime.stop_container(first.id)
        made = []
        for id_ in "abc":
            made.append(await node.runtime.create_container(Container(id_, first.pod_id, "main")))
            if taken_back and id_ != "c":
                await node.runtime.undo_container(id_)
        assert others(served, "refused") == ["default/pod"]
        async with node.runtime.starting("c"):
            pass
        await node.runtime.stop_container("c")
        assert (await node.start(node.runtime.pods[first.pod_id], "main", Resources())).resources.cpus
    assert [bool(one.resources.cpus) for one in made] == [True, True, False]


async def test_containers_start_while_the_kubelet_does_not_answer(node: Node) -> None:
    async with node.serving() as served:
        # A List on the way would show what the pod has.
        node.site.kubelet.faults = Faults(errors={"List": "UNAVAILABLE"})
        await node.site.admit("pod", {VF: 1})
        await node.site.kubelet.stop()
        node.runtime.pods["s"] = sandbox = Pod("s", "default", "pod", "uid")
        made = await node.start(sandbox, "main", Resources())
        assert others(served, "unknown") == ["default/pod"]
    assert made.resources.cpus == ""


async def test_the_kubelets_checkpoint_shows_devices_while_it_does_not_answer(node: Node) -> None:
    async with node.serving():
        first = await node.run("pod", {VF: 1})
        sandbox = node.runtime.pods[first.pod_id]
        await node.runtime.remove_container(first.id)
    await node.site.kubelet.stop()
    async with node.serving(wait=False):
        again = await node.start(sandbox, "main", Resources())
    assert again.resources.cpus == beside(node, "pod")


@pytest.mark.parametrize("node", [PATIENT_RUNTIME], indirect=True)
async def test_ten_thousand_containers_of_others(node: Node, monkeypatch) -> None:
    """At the start, with cpusets that overlap: nothing is changed, and nobody is in the way."""
    # The fake runtime shares the daemon's event loop, and can block it for a second on a busy machine.
    monkeypatch.setattr("numaplace.daemon.resources.sriov_supply.FILES_SECONDS", 60.0)
    node.runtime.pods["p"] = Pod("p", "default", "many")
    for number in range(10_000):
        cpus = "" if number % 2 else "0-3"
        node.runtime.containers[f"c{number}"] = Container(
            f"c{number}", "p", "c", resources=Resources(cpus=cpus)
        )
    before = dict(node.runtime.containers)
    async with node.serving() as served:
        made = await node.run("new", {VF: 1})
        assert not served.log.troubles
    assert made.resources.cpus == beside(node, "new")
    assert {id_: node.runtime.containers[id_] for id_ in before} == before


async def test_an_event_names_the_cpus(node: Node, api: FakeApiServer) -> None:
    async with node.serving(env=env_of(node.site, api)) as served:
        made = await node.run("pod", {VF: 1})
        await until(lambda: served.count("numaplace_events_total", result="sent") == 1)
    [event] = api.events.values()
    [numa] = node.numa_nodes("pod")
    assert event["reason"] == "NUMAPinned"
    assert event["message"] == (
        f"Container main runs on CPUs {made.resources.cpus} (NUMA {numa}), beside its devices."
    )


async def test_without_a_runtime_it_is_said_once(node: Node) -> None:
    async with node.serving(connected=False, nri={"socket": str(node.site.root / "none.sock")}) as served:
        await until(lambda: served.log.events("the container runtime is not connected; will retry"))
        await until(lambda: served.count("numaplace_nri_connected") == 0)
        shown = await page(served)
        assert (await served.page("/readyz"))[0] == 200
    assert shown["reason"].endswith("none.sock: No such file or directory")
    assert len(served.log.troubles) == 1


async def test_switched_off_there_is_no_page(site: Site) -> None:
    async with site.serving(http=http_anywhere()) as served:
        assert (await served.page("/nri"))[0] == 404
        assert ("numaplace_nri_connected", frozenset()) not in await served.scrape()


async def test_a_removed_pod_makes_room_without_events_for_its_containers(node):
    async with node.serving(strategy="most-allocated") as served:
        gone = await node.run("gone", {VF: 1}, cores=6)
        await node.run("stays", {VF: 1}, cores=1)
        await node.runtime.remove_pod(gone.pod_id)
        assert [one["pod"] for one in (await page(served))["containers"]] == ["stays"]
        assert (await node.run("next", {VF: 1}, cores=6)).resources.cpus == "0-7"


async def test_a_bug_is_logged_and_the_container_starts_unpinned(node, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.follow.follow", lambda *_, **__: 1 / 0)
    async with node.serving() as served:
        assert (await node.run("p", {VF: 1})).resources.cpus == ""
        [line] = served.log.events("a response to the container runtime failed; the container is unchanged")
    assert (line["method"], type(line["exc"])) == ("CreateContainer", ZeroDivisionError)
