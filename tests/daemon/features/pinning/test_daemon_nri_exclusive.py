"""Mode exclusive: numaplace is the node's CPU manager, and CPUs are on the NUMA node of the devices."""

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from cluster_site import attributes, created, env_of, free
from daemon_site import GPU, MACHINE, VF, build_site, pod, until
from doubles.apiserver import FakeApiServer
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node, page
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Container, Pod, Resources
from numaplace.demo.emulator import ContainerSpec, KubeletEmulator, PodSpec
from turn_requests import turn

ALL = frozenset(range(16))
HOME = {0: frozenset(range(8)), 1: frozenset(range(8, 16))}


@pytest.fixture
async def node(root: Path, request: pytest.FixtureRequest) -> AsyncIterator[Node]:
    """The kubelet leaves CPUs and memory alone."""
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    runtime = FakeRuntime(root / "nri.sock", getattr(request, "param", None))
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


async def whole(node: Node, name: str, cores: int, devices: Any = None) -> Container:
    """A Guaranteed pod."""
    [made] = await node.run_whole(pod(name, devices), cores)
    return made


def cpus(node: Node, container: Container) -> frozenset[int]:
    return parse_cpulist(node.now(container).cpus) or ALL


async def test_cpus_and_devices_are_on_one_numa_node(node: Node) -> None:
    async with node.serving("exclusive") as served:
        plain = await node.run("plain")
        both = [await whole(node, name, 3, {VF: 1, GPU: 1}) for name in ("first", "second")]
        shown = await page(served)
        await served.shows(3, "numaplace_nri_cpus", use="exclusive", numa_node="1")
    taken = [cpus(node, one) for one in both]
    for name, has in zip(("first", "second"), taken, strict=True):
        [numa] = node.numa_nodes(name)
        assert len(has) == 3
        assert has < HOME[numa]
    assert cpus(node, plain) == ALL - taken[0] - taken[1]
    assert [(one["pod"], one["exclusive"]) for one in shown["containers"]] == [
        ("first", True),
        ("second", True),
    ]
    assert [len(parse_cpulist(one["exclusive"])) for one in shown["numaNodes"]] == [3, 3]
    assert not served.log.troubles


async def resized(node: Node, container: Container, cores: int) -> frozenset[int]:
    limits = Resources(cpu_shares=cores * 1024, cpu_quota=cores * 100_000, cpu_period=100_000)
    await node.runtime.update_container(container.id, limits)
    return cpus(node, container)


@pytest.mark.parametrize(("scope", "separated"), [("container", ["default/two"]), ("pod", [])])
async def test_the_daemon_names_the_pods_that_its_scope_has_separated(node: Node, scope, separated) -> None:
    node.site.pods_api = True
    containers = tuple(ContainerSpec(name, cpus=2, memory_bytes=1 << 30) for name in "ab")
    async with node.serving("exclusive", placement={"scope": scope}) as served:
        made = await node.run_whole(pod("two", containers=containers), 2)
        assert len({min(cpus(node, one)) // 8 for one in made}) == 1 + len(separated)
        assert json.loads((await served.page("/steering"))[1]).get("separatedPods", []) == separated


async def test_a_reversed_resize_returns_to_the_first_cpus_after_a_restart(node: Node) -> None:
    async with node.serving("exclusive", strategy="most-allocated"):
        neighbour, poller = [await whole(node, name, 3, {VF: 1}) for name in ("neighbour", "poller")]
        assert cpus(node, poller) == {4, 5, 6}
        await resized(node, neighbour, 1)
        assert await resized(node, poller, 8) == {2, 3, 4, 5, 6, 7, 9, 10}
    async with node.serving("exclusive", strategy="most-allocated"):
        assert await resized(node, poller, 6) == {2, 3, 4, 5, 6, 7}
        assert await resized(node, poller, 3) == {4, 5, 6}


async def test_a_resize_keeps_the_share_of_each_gpu(node: Node) -> None:
    async with node.serving("exclusive"):
        trainer = await whole(node, "trainer", 8, {GPU: 8})
        assert cpus(node, trainer) == {1, 2, 3, 4, 9, 10, 11, 12}
        assert await resized(node, trainer, 4) == {1, 2, 9, 10}
        assert await resized(node, trainer, 10) == {1, 2, 3, 4, 5, 9, 10, 11, 12, 13}


@pytest.mark.parametrize("pods_api", [False, True])
async def test_init_containers_and_sidecars(node: Node, pods_api: bool) -> None:
    """One that ends leaves its CPUs to the pod's next ones; a sidecar keeps its own."""
    node.site.pods_api = pods_api
    sizes = {"cpus": 3, "memory_bytes": 1 << 30}
    staged = pod(
        "staged",
        containers=(ContainerSpec("main", {VF: 1}, **sizes),),
        init_containers=(
            ContainerSpec("load", {VF: 1}, **sizes),
            ContainerSpec("proxy", {GPU: 1}, restart_policy="Always", **sizes),
        ),
    )
    async with node.serving("exclusive", strategy="most-allocated"):
        first = await node.run("plain")
        [main] = await node.run_whole(staged, 3)
        load, proxy = (node.made("staged", name) for name in ("load", "proxy"))
        taken = [cpus(node, one) for one in (load, proxy, main)]
        assert [len(one) for one in taken] == [3, 3, 3]
        assert taken[1].isdisjoint(taken[2])
        [numa] = node.numa_nodes("staged")
        assert all(one < HOME[numa] for one in taken)
        assert cpus(node, first) == ALL - taken[1] - taken[2]


def spec(name: str, cores: int, devices: Any = None, **annotations: str) -> PodSpec:
    """A Guaranteed pod, as the kubelet's Pods API shows it."""
    container = ContainerSpec("main", devices or {}, cpus=cores, memory_bytes=1 << 30)
    named = {f"numaplace.io/{key}": value for key, value in annotations.items()}
    return pod(name, containers=(container,), annotations=named)


async def test_devices_are_chosen_where_the_cpus_fit(node: Node) -> None:
    """Devices alone would go to NUMA node 0, where too few CPUs are left."""
    node.site.pods_api = True
    async with node.serving("exclusive", strategy="most-allocated") as served:
        await node.run_whole(spec("hungry", 5), 5)
        [made] = await node.run_whole(spec("pair", 4, {VF: 1, GPU: 1}), 4)
        reasons = {line["why"] for line in served.log.events("decision")}
        # A burst: nothing of the first pod has been created when the second one is admitted.
        admitted = [await node.site.kubelet.admit(spec(f"p{free}", free, {VF: 1})) for free in (3, 2)]
    assert cpus(node, made) < HOME[1]
    assert node.numa_nodes("pair") == {1}
    assert "beside the CPUs that the container will get: NUMA 1" in reasons
    assert [node.site.nodes_of(one) for one in admitted] == [{1}, {0}]


async def test_a_policy_refuses_what_cannot_be_aligned(node: Node) -> None:
    node.site.pods_api = True
    policy = {"placement": {"policy": "single-numa-node"}}
    async with node.serving("exclusive", **policy) as served:
        refused = await node.site.kubelet.admit(spec("wide", 9, {VF: 1}))
        fits = await node.site.kubelet.admit(spec("fits", 6, {VF: 1}))
        assert [line["resource"] for line in served.log.events("a pod is rejected")] == [VF]
    assert not refused.admitted
    assert "pod default/wide cannot be aligned on this node" in refused.message
    assert fits.admitted


async def test_the_gate_is_told_what_a_policy_would_reject(node: Node) -> None:
    settings = {"placement": {"policy": "single-numa-node"}, "gate": {"serviceAccount": "gate"}}
    async with node.serving("exclusive", **settings) as served:
        wide = await turn(served, spec("wide", 9, {VF: 1}))
        assert (wide["verdict"], wide["reason"]) == ("reject", "UnexpectedAdmissionError")
        assert "cpu (9) needs 2 NUMA nodes" in wide["cause"]
        assert (await turn(served, spec("no-devices", 9, {})))["verdict"] == "allow"
        assert (await turn(served, spec("fits", 6, {VF: 1})))["verdict"] == "allow"


async def test_a_pod_that_goes_before_its_container_comes_leaves_its_cpus(node: Node) -> None:
    """For example while its image is pulled."""
    node.site.pods_api = True
    async with node.serving("exclusive", placement={"policy": "single-numa-node"}):
        for number in range(3):
            gone = spec(f"gone-{number}", 6, {VF: 1})
            admission = await node.site.kubelet.admit(gone)
            assert admission.admitted, admission.message
            await node.site.kubelet.remove(gone)
        [made] = await node.run_whole(spec("stays", 6, {VF: 1}), 6)
    assert len(cpus(node, made)) == 6


async def test_later_neighbours_do_not_squeeze_a_shared_container_and_it_returns_after_them(node):
    async with node.serving("exclusive", strategy="most-allocated"):
        gpu = await node.run("gpu", {GPU: 1})
        [numa] = node.numa_nodes("gpu")
        assert cpus(node, gpu) == HOME[numa]
        trainer = await whole(node, "trainer", 5, {GPU: 1})
        assert cpus(node, trainer) < HOME[numa]
        assert cpus(node, gpu) == ALL - cpus(node, trainer)
        await node.site.kubelet.remove(pod("trainer"))
        await node.runtime.remove_pod(trainer.pod_id)
        await until(lambda: cpus(node, gpu) == HOME[numa])


async def limited(node, name, limit):
    """A Burstable pod with a GPU."""
    admission = await node.site.kubelet.admit(spec := pod(name, {GPU: 1}))
    sandbox = replace(node.sandbox(spec, admission), cgroup_parent="/kubepods/burstable/x")
    node.runtime.pods[sandbox.id] = sandbox
    return await node.start(sandbox, "main", Resources(512, limit * 100_000, 100_000))


async def test_after_a_rolling_update_the_new_pod_runs_beside_its_gpu(node):
    async with node.serving("exclusive", strategy="most-allocated"):
        trainer = await whole(node, "trainer", 5, {GPU: 1})
        [numa] = node.numa_nodes("trainer")
        near = HOME[numa] - cpus(node, trainer)
        old, new = await limited(node, "old", 2), await limited(node, "new", 2)
        assert (cpus(node, old), cpus(node, new)) == (near, ALL - cpus(node, trainer))
        await node.runtime.stop_container(old.id)
        assert cpus(node, new) == near


async def test_cpus_stay_shared_until_their_container_comes(node: Node) -> None:
    """A kubelet that restarts may refuse the pod after all, and the runtime never hears of it."""
    node.site.pods_api = True
    async with node.serving("exclusive"):
        assert (await node.site.kubelet.admit(spec("never", 6, {VF: 1}))).admitted
        plain = await node.run("plain")
        assert cpus(node, plain) == ALL
        [made] = await node.run_whole(spec("comes", 2, {VF: 1}), 2)
        assert cpus(node, plain) == ALL - cpus(node, made)


async def test_a_pod_has_its_own_strategy(node: Node) -> None:
    node.site.pods_api = True
    allowed = {"strategy": "most-allocated", "placement": {"podOverrides": ["strategy"]}}
    async with node.serving("exclusive", **allowed):
        homes = [
            node.site.nodes_of(await node.site.kubelet.admit(one))
            for one in (
                spec("first", 1, {VF: 1}),
                spec("packed", 1, {VF: 1}),
                spec("spread", 1, {VF: 1}, strategy="least-allocated"),
            )
        ]
    assert homes == [{0}, {0}, {1}]


async def test_the_policy_applies_to_pods_without_exclusive_cpus(node: Node) -> None:
    node.site.pods_api = True
    async with node.serving("exclusive", placement={"policy": "single-numa-node"}):
        admissions = [await node.site.kubelet.admit(pod(f"p{gpus}", {GPU: gpus})) for gpus in (6, 4)]
    assert [admission.admitted for admission in admissions] == [False, True]


@pytest.mark.parametrize("cores", [0, 1])
@pytest.mark.parametrize(
    ("devices", "expected", "logged"),
    [({GPU: 1}, [{0}, {0}, {0}], set()), ({GPU: 1, VF: 1}, [{0}, {1}, {0}], {"least-allocated"})],
)
async def test_a_resources_strategy_applies_unless_another_differs(node, cores, devices, expected, logged):
    node.site.pods_api = True
    vf, gpu = node.site.document()["resources"]
    resources = [vf, {**gpu, "strategy": "most-allocated"}]
    async with node.serving("exclusive", strategy="least-allocated", resources=resources) as served:
        for name in "abc":
            await node.run_pod(spec(name, cores, devices), cores=cores)
    assert [node.numa_nodes(name) for name in "abc"] == expected
    assert {line["strategy"] for line in served.log.events("resources have different strategies")} == logged


async def test_a_container_that_is_made_again_after_a_resize(node: Node) -> None:
    """What numaplace knows of the pod is from before."""
    node.site.pods_api = True
    async with node.serving("exclusive"):
        [made] = await node.run_whole(spec("pod", 4), 4)
        smaller = replace(made.resources, cpus="", cpu_shares=2048, cpu_quota=200_000)
        await node.runtime.update_container(made.id, smaller)
        await node.runtime.remove_container(made.id)
        again = await node.start(node.runtime.pods[made.pod_id], "main", smaller)
    assert [len(parse_cpulist(one.resources.cpus)) for one in (made, again)] == [4, 2]


async def test_a_resized_container_keeps_its_cpus_when_the_runtime_restarts(node: Node) -> None:
    """What numaplace knows of the pod is from before."""
    node.site.pods_api = True
    async with node.serving("exclusive") as served:
        [made] = await node.run_whole(spec("pod", 2), 2)
        larger = replace(made.resources, cpus="", cpu_shares=4096, cpu_quota=400_000)
        await node.runtime.update_container(made.id, larger)
        before = cpus(node, made)
        node.runtime.drop()
        await until(lambda: len(served.log.events("connected to the container runtime")) == 2)
        await node.runtime.until_connected()
    assert len(before) == 4
    assert cpus(node, made) == before


async def test_reserved_cpus_and_options(node: Node) -> None:
    """What cannot have CPUs alone shares what is left."""
    options = {"reservedCPUs": "0-3", "policyOptions": {"full-pcpus-only": True}, "sharedMin": 2}
    async with node.serving("exclusive", nri=options) as served:
        first = await whole(node, "first", 4)
        large = await whole(node, "large", 7)
        [line] = served.log.events("not pinned")
    assert (line["pod"], line["reason"]) == ("default/large", "no-room")
    assert "7 CPUs are needed" in line["lacking"][0]
    assert cpus(node, first).isdisjoint(range(4))
    assert cpus(node, large) == ALL - cpus(node, first)


async def test_memory_comes_from_the_same_numa_node(node: Node) -> None:
    async with node.serving("exclusive", nri={"memory": True}):
        first = await whole(node, "first", 2, {GPU: 1})
    [numa] = node.numa_nodes("first")
    assert node.now(first).mems == str(numa)


@pytest.mark.parametrize("static", ["static_cpus", "static_memory"])
async def test_a_kubelet_that_pins_is_left_to_it(root: Path, static: str) -> None:
    others = {"static_cpus": False, "static_memory": False, static: True}
    site = build_site(root, machine=replace(MACHINE, **others))
    runtime = FakeRuntime(root / "nri.sock")
    async with site.kubelet, runtime.running():
        node = Node(site, runtime)
        async with node.serving("exclusive") as served:
            made = await whole(node, "first", 2)
            assert "the kubelet's" in (await page(served))["reason"]
    assert made.resources.cpus == ""


async def test_a_creation_that_the_runtime_takes_back_costs_no_pod(node: Node) -> None:
    """The kernel has refused the cpuset, and CRI-O says that the container has ended."""
    async with node.serving("exclusive"):
        ran = await whole(node, "pod", 2)
        await node.runtime.stop_container(ran.id)
        asked, given = replace(ran, resources=replace(ran.resources, cpus=""), annotations={}, state=0), []
        for attempt in range(3):
            given.append(
                (await node.runtime.create_container(replace(asked, id=f"{attempt}"))).resources.cpus
            )
            await node.runtime.undo_container(f"{attempt}")
        assert given == ["1-2", "1-2", ""]


async def test_a_kubelet_that_begins_and_ceases_to_pin(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its static CPU manager is switched on and off again while numaplace runs."""
    monkeypatch.setattr("numaplace.daemon.features.pinning.feature.KUBELET_SECONDS", 0.05)
    site = node.site

    async def restart_kubelet(*, static: bool) -> None:
        await site.kubelet.stop()
        site.kubelet = KubeletEmulator(site.root, replace(MACHINE, static_cpus=static, static_memory=False))
        await site.kubelet.start()
        await site.registered()
        # No pod has the UID of an earlier one.
        for number in range(len(node.runtime.pods)):
            await site.kubelet.admit(pod(f"earlier{number}"))

    async with node.serving("exclusive") as served:
        plain, ours = await node.run("plain"), await whole(node, "ours", 3)
        await restart_kubelet(static=True)
        await until(lambda: len(served.log.events("connected to the container runtime")) == 2)
        assert "static" in (await page(served))["reason"]
        size = {"cpu_quota": 200_000, "cpu_period": 100_000, "memory_limit_bytes": 1 << 30}
        theirs = await node.run("theirs", cores=2, cpus="4-5", **size)
        before = {one.id: cpus(node, one) for one in (plain, theirs)}
        await node.runtime.remove_container(ours.id)
        assert {one.id: cpus(node, one) for one in (plain, theirs)} == before
        await restart_kubelet(static=False)
        await until(lambda: len(served.log.events("connected to the container runtime")) == 3)
        await node.runtime.until_connected()
        assert (await page(served))["reason"] == ""
        again = await whole(node, "again", 3)
    assert cpus(node, theirs) == {4, 5}
    assert len(cpus(node, again)) == 3
    assert cpus(node, again).isdisjoint({4, 5})
    assert cpus(node, plain) == ALL - cpus(node, again) - {4, 5}


async def test_settings_that_do_not_fit_the_node_cost_no_device(node: Node) -> None:
    async with node.serving("exclusive", connected=False, nri={"reservedCPUs": "99"}) as served:
        await until(lambda: served.log.events("containers are not pinned: the settings do not fit this node"))
        assert "99" in (await page(served))["reason"]
        await node.site.admit("pod", {VF: 1})


@pytest.mark.parametrize("node", [PATIENT_RUNTIME], indirect=True)
async def test_cpusets_that_overlap_at_the_start(node: Node) -> None:
    """Containers that are entitled to nothing move to the shared pool."""
    runtime = node.runtime
    async with node.serving("exclusive"):
        ours = await whole(node, "ours", 2)
    runtime.pods["x"] = Pod("x", "default", "x", "x")
    theirs = {f"c{number}": ours.resources.cpus for number in range(5_000)}
    for id_, has in theirs.items():
        runtime.containers[id_] = Container(id_, "x", id_, resources=Resources(cpus=has))
    async with node.serving("exclusive"):
        another = await whole(node, "another", 4)
    assert node.now(ours).cpus == ours.resources.cpus
    assert cpus(node, another).isdisjoint(cpus(node, ours))
    [pool] = {runtime.containers[id_].resources.cpus for id_ in theirs}
    assert parse_cpulist(pool) == ALL - cpus(node, ours) - cpus(node, another)


async def test_from_exclusive_to_follow_and_back(node: Node) -> None:
    async with node.serving("exclusive"):
        plain = await node.run("plain")
        first = await whole(node, "first", 2, {VF: 1})
        assert cpus(node, plain) == ALL - cpus(node, first)
    [numa] = node.numa_nodes("first")
    async with node.serving("follow"):
        assert cpus(node, plain) == ALL
        assert cpus(node, first) == HOME[numa]
    async with node.serving("exclusive"):
        assert len(cpus(node, first)) == 2
        assert cpus(node, first) < HOME[numa]
        assert cpus(node, plain) == ALL - cpus(node, first)


@pytest.mark.parametrize("of_a_resource", [False, True])
async def test_it_starts_again_with_another_strategy(node: Node, of_a_resource: bool) -> None:
    vf, gpu = node.site.document()["resources"]
    strategy = {"strategy": "most-allocated"}
    async with node.serving("exclusive") as served:
        changed = node.site.config(
            **({"resources": [vf, gpu | strategy]} if of_a_resource else strategy),
            nri={"mode": "exclusive", "socket": str(node.runtime.socket)},
            http={"address": f"127.0.0.1:{served.node.port}"},
        )
        assert not await served.node.apply(changed)


async def test_schedulers_are_told_what_the_ledger_has(node: Node, api: FakeApiServer) -> None:
    """The kubelet knows nothing of these CPUs, and aligns nothing."""
    settings = {
        "env": env_of(node.site, api),
        "cluster": {"nodeResourceTopology": True},
        "placement": {"policy": "single-numa-node"},
    }
    async with node.serving("exclusive", **settings):
        # One CPU of each NUMA node is always shared.
        await until(lambda: free(api, "cpu") == [7, 7])
        assert attributes(api)["topologyManagerPolicy"] == "single-numa-node"
        made = await whole(node, "pinned", 3)
        created(api, "pinned", {"cpu": "3", "memory": "1Gi"}, phase="Running")
        [numa] = [at for at, home in HOME.items() if cpus(node, made) <= home]
        await until(lambda: free(api, "cpu") == [7 - 3 * (one == numa) for one in HOME])
