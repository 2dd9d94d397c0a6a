"""CPUs, memory and our devices go beside the devices of other plugins and of ResourceClaims.

Ties go to NUMA node 0, so the devices to follow are on NUMA node 1.
"""

import asyncio
import contextlib
import io
import json
import time
from dataclasses import replace

import pytest
from cluster_site import NODE, env_of, free
from daemon_site import GPU, MACHINE, SOURCES, VF, build_site, pod, until
from demo.emulator.smallplugin import SmallPlugin, device
from doubles import apiserver as fake
from doubles.runtime import FakeRuntime
from dra_objects import DRIVER, NUMA, PCI, claim, device_class, entry, resource_slice
from nri_site import PATIENT_RUNTIME, Node
from numaplace.adapters.apiserver.budget import SHARE_BYTES, Share
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Resources
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.demo.emulator import ContainerSpec
from numaplace.demo.emulator import node as emulated

CPUS = {0: frozenset(range(8)), 1: frozenset(range(8, 16))}
ALL = CPUS[0] | CPUS[1]
VFS = [{"name": VF, **SOURCES[VF]}]
WHOLE = Resources(cpu_shares=2048, cpu_quota=200_000, cpu_period=100_000, memory_limit_bytes=1 << 30)
UNLOCATED = "numaplace_dra_unlocated_pods"
MODES = pytest.mark.parametrize("mode", ["follow", "exclusive"])


@pytest.fixture
async def node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.pods_api = True
    runtime = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)
    async with site.kubelet, runtime.running():
        yield Node(site, runtime)


def cpus(node, container):
    return parse_cpulist(node.now(container).cpus) or ALL


def is_beside(node, container, numa, mode):
    found = cpus(node, container)
    return found == CPUS[numa] if mode == "follow" else len(found) == 2 and found < CPUS[numa]


# Devices of other plugins.


@contextlib.asynccontextmanager
async def other_plugin(node):
    gpus = [device(f"g{number}", [1]) for number in range(4)]
    node.site.truth |= {gpu.ID: 1 for gpu in gpus}
    async with SmallPlugin(node.site.kubelet.device_plugins_dir, GPU, gpus) as plugin:
        await plugin.register()
        await node.site.kubelet.wait_registered(GPU, count=len(gpus))
        yield


@MODES
@pytest.mark.parametrize("pods_api", [True, False])
async def test_cpus_and_memory_follow_another_plugins_devices(node, mode, pods_api):
    node.site.pods_api = pods_api
    containers = (ContainerSpec("main", {GPU: 1}, cpus=2, memory_bytes=1 << 30),)
    async with (
        other_plugin(node),
        node.serving(mode, resources=[], wait=False, nri={"memory": True}) as served,
    ):
        [container] = await node.run_whole(pod("gpu", containers=containers), 2)
    assert is_beside(node, container, 1, mode)
    assert container.resources.mems == "1"
    assert not served.log.troubles


async def test_a_burstable_pod_shares_the_cpus_beside_its_devices(node):
    node.site.pods_api = False
    async with other_plugin(node):
        async with node.serving("exclusive", resources=[], wait=False):
            near, plain = await node.run("near", {GPU: 1}, cores=5), await node.run("plain", cores=1)
            too_large = await node.run("too-large", {GPU: 1}, cores=4)
            assert [cpus(node, one) for one in (near, plain, too_large)] == [CPUS[1], ALL, ALL]
            await node.runtime.remove_container(too_large.id)
            [first] = await node.run_whole(pod("first", {GPU: 1}), 2)
            assert cpus(node, near) == CPUS[1] - cpus(node, first)
        await node.runtime.until_connected(connected=False)
        async with node.serving("exclusive", resources=[], wait=False):
            assert cpus(node, near) == CPUS[1] - cpus(node, first)
            # Four shared CPUs are too few for its request.
            await node.run_whole(pod("second", {GPU: 1}), 2)
            assert cpus(node, near) == cpus(node, plain) > CPUS[0]


# Devices of claims.


class Claiming:
    """Creates pods at the API server and runs them. GPUs 0-3 are on NUMA node 0, 4-7 on NUMA node 1."""

    def __init__(self, node, api):
        self.node, self.api, self.vfs = node, api, {}
        node.site.pods_api = False
        api.put(
            resource_slice([entry(f"gpu-{n}", {PCI: f"0000:{n // 4 + 5}{n % 4}:00.0"}) for n in range(8)])
        )

    @contextlib.asynccontextmanager
    async def serving(self, mode, **changes):
        changes = {"resources": VFS, "strategy": "most-allocated", **changes}
        env = env_of(self.node.site, self.api)
        await self.node.runtime.until_connected(connected=False)
        async with self.node.serving(mode, env=env, connected=mode != "off", **changes) as served:
            self.served = served
            await until(lambda: served.count("numaplace_cluster_watch_connected") == 1)
            await until(lambda: served.count("numaplace_dra_calls_total", kind="resourceslices"))
            yield served

    def announce(self, name, containers, *, init=(), limits=None, status=None):
        """``containers`` has what each names of the claim: a request, ``""`` for all, or ``None``."""
        amounts = {"cpu": "2", "memory": "1Gi", **{key: str(value) for key, value in (limits or {}).items()}}

        def container(name, request):
            used = [] if request is None else [{"name": "c", "request": request}]
            return {"name": name, "resources": {"limits": amounts, "claims": used}}

        spec = {
            "nodeName": NODE,
            "initContainers": [container(*item) for item in containers.items() if item[0] in init],
            "containers": [container(*item) for item in containers.items() if item[0] not in init],
            "resourceClaims": [] if status else [{"name": "c", "resourceClaimName": name}],
        }
        metadata = {"namespace": "default", "name": name, "uid": f"uid-{name}"}
        self.api.put({"metadata": metadata, "spec": spec, "status": status or {}})

    async def start(self, name, containers=("main",), *, init=(), vfs=0):
        """Admit the pod and start its containers; return them by name."""
        specs = {
            one: ContainerSpec(one, {VF: vfs} if vfs else {}, cpus=2, memory_bytes=1 << 30)
            for one in containers
        }
        spec = pod(
            name,
            containers=tuple(specs[one] for one in containers if one not in init),
            init_containers=tuple(specs[one] for one in init),
        )
        admission = await self.node.site.kubelet.admit(spec)
        assert admission.admitted, admission.message
        self.vfs[name] = [self.node.site.nodes_of(admission, one) for one in containers] if vfs else []
        sandbox = self.node.sandbox(spec, replace(admission, uid=f"uid-{name}"))
        return {one: await self.node.start(sandbox, one, WHOLE) for one in containers}

    async def run(self, name, gpus, *, vfs=0):
        self.api.put(claim(name, {"gpu": gpus}))
        self.announce(name, {"main": ""}, limits={VF: vfs} if vfs else {})
        container = (await self.start(name, vfs=vfs))["main"]
        await self.located(name)
        return container

    async def located(self, name):
        """Wait for the pod's claim: without NRI and without a VF, its start does not."""
        await until(lambda: self.served.knows(name))
        await self.served.shows(0, UNLOCATED)

    async def command(self, *argv, output="json"):
        env = {"NUMAPLACE_CONFIG": str(self.node.site.root / "config.yaml")}
        console = Console(out=io.StringIO(), err=io.StringIO(), env=env)
        await asyncio.to_thread(main, (*argv, "-o", output), console)
        assert not console.err.getvalue()
        return json.loads(console.out.getvalue()) if output == "json" else console.out.getvalue()

    async def findings(self):
        return [found for found in (await self.command("doctor"))["findings"] if found["check"] == "dra"]

    async def devices(self):
        """Return the allocated and allocatable devices of each NUMA node, as ``inspect`` shows them."""
        return {
            resource["name"]: [(numa["allocated"], numa["allocatable"]) for numa in resource["numaNodes"]]
            for resource in (await self.command("inspect"))["resources"]
        }

    def events(self):
        return [event.get("message") or event["note"] for event in tuple(self.api.events.values())]


@pytest.fixture
def dra(node, api, monkeypatch):
    # On a busy machine the claim must not be late.
    monkeypatch.setattr("numaplace.daemon.features.pinning.device_nodes.LIST_SECONDS", 0.8)
    return Claiming(node, api)


@MODES
async def test_cpus_memory_and_vfs_follow_a_claimed_gpu(dra, mode):
    async with dra.serving(mode, nri={"memory": True}, strategy="least-allocated") as served:
        alone, with_vf = await dra.run("alone", "gpu-4"), await dra.run("vf", "gpu-5", vfs=1)
        await served.shows(2, "numaplace_allocated", resource=DRIVER, numa_node="1")
    assert dra.vfs["vf"] == [{1}]
    assert all(is_beside(dra.node, one, 1, mode) and one.resources.mems == "1" for one in (alone, with_vf))
    assert not served.log.troubles


@MODES
async def test_each_container_follows_its_own_part_of_an_extended_resource(dra, mode):
    """List shows the whole claim for each container."""
    dra.api.put(device_class(GPU))
    dra.api.put(claim("extended", {"r0": "gpu-7", "r1": "gpu-0"}))
    mappings = [{"containerName": name, "requestName": f"r{n}"} for n, name in enumerate("ab")]
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "extended", "requestMappings": mappings}}
    async with dra.serving(mode) as served:
        await served.shows(8, "numaplace_allocatable", resource=GPU)
        dra.announce("p", {"a": None, "b": None}, limits={GPU: 1, VF: 1}, status=status)
        started = await dra.start("p", "ab", vfs=1)
    assert dra.vfs["p"] == [{1}, {0}]
    assert is_beside(dra.node, started["a"], 1, mode)
    assert is_beside(dra.node, started["b"], 0, mode)


async def test_requests_alternatives_and_init_containers(dra):
    """List has no init containers, and no claim that only the pod names."""
    dra.api.put(claim("named", {"x/together": "gpu-4", "xy": "gpu-0"}))
    dra.api.put(claim("unnamed", {"gpu": "gpu-5"}))
    dra.api.put(claim("admin", {"gpu": "gpu-6"}, adminAccess=True))
    dra.api.put(claim("remote", {"gpu": "elsewhere"}, local=False))
    containers = {"named": {"init": "x", "a": "xy", "b": None}, "unnamed": {"a": None, "b": None}}
    found = {}
    async with dra.serving("follow") as served:
        for name in ("named", "unnamed", "admin", "remote"):
            used, init = containers.get(name, {"a": ""}), ("init",) if name == "named" else ()
            dra.announce(name, used, init=init)
            found[name] = [cpus(dra.node, one) for one in (await dra.start(name, used, init=init)).values()]
        assert (await dra.devices())[DRIVER] == [(1, 4), (2, 4)]
        await served.shows(0, UNLOCATED)
    assert found == {
        "named": [CPUS[1], CPUS[0], ALL],
        "unnamed": [CPUS[1]] * 2,
        "admin": [ALL],
        "remote": [ALL],
    }


async def test_a_pod_scope_counts_a_shared_device_once(dra):
    dra.api.put(claim("p", {"gpu": "gpu-4 gpu-5 gpu-6"}))
    async with dra.serving("exclusive", placement={"scope": "pod", "policy": "single-numa-node"}):
        dra.announce("p", {"a": None, "b": None}, limits={VF: 1})
        started = await dra.start("p", "ab", vfs=1)
    assert dra.vfs["p"] == [{1}, {1}]
    assert all(is_beside(dra.node, one, 1, "exclusive") for one in started.values())


async def test_a_vf_is_on_the_claimed_gpus_pcie_switch(dra):
    host = dra.node.site.host
    for switch in (0, 1):
        bridges = ("pci0000:80", f"0000:80:0{switch}.0", f"0000:8{switch + 1}:00.0")
        host.put_below(f"0000:a{switch}:00.0", *bridges, f"0000:9{switch}:00.0")
        host.put_below(f"0000:b{switch}:00.0", *bridges, f"0000:9{switch}:01.0")
        host.gpu("nvidia", f"0000:a{switch}:00.0", numa=1)
        vfs = host.pf(
            f"0000:b{switch}:00.0", f"near{switch}", numa=1, vfs=1, vf_driver="near", vf_offset=0x80
        )
        dra.node.site.truth |= dict.fromkeys(vfs, 1)
    dra.api.put(resource_slice([entry(f"gpu-{n}", {PCI: f"0000:a{n}:00.0"}) for n in (0, 1)]))
    near = "example.com/near"
    async with dra.serving("off", resources=[{"name": near, "sriov": {"drivers": ["near"]}}]):
        dra.api.put(claim("p", {"gpu": "gpu-1"}))
        dra.announce("p", {"main": ""}, limits={near: 1})
        admission = await dra.node.site.admit("p", {near: 1})
    assert list(admission.containers["main"][near]) == list(vfs)


async def test_claimed_devices_count_in_scores(dra):
    """Its GPUs are on both NUMA nodes, so the score decides where the VF is."""
    async with dra.serving("off") as served:
        await dra.run("other", "gpu-5 gpu-6")
        await dra.run("p", "gpu-0 gpu-4", vfs=1)
        await served.shows(75, "numaplace_score", resource=DRIVER, numa_node="1")
    assert dra.vfs["p"] == [{1}]


async def test_commands_show_claimed_devices(dra):
    dra.api.put(device_class(GPU))
    dra.api.put(claim("shared", {"gpu": "gpu-4"}))
    async with dra.serving("follow", cluster={"nodeResourceTopology": True}) as served:
        await served.shows(8, "numaplace_allocatable", resource=GPU)
        dra.announce("shared", {"a": "", "b": ""})
        await dra.start("shared", "ab")
        await dra.run("split", "gpu-0 gpu-5 gpu-6")
        assert (await dra.devices())[GPU] == [(1, 4), (3, 4)]
        assert f"{GPU}: gpu-5 gpu-6" in await dra.command("inspect", output="table")
        [split] = (await dra.command("report"))["containers"]
        assert (split["pod"], split["numaNodes"]) == ("split", [0, 1])
        [now], [after] = [(await dra.command("fit", f"{GPU}={count}"))["nodes"] for count in (3, 4)]
        assert (now["aligns"], now["numaNodes"]) == ("now", [0])
        assert (after["aligns"], [leaving["name"] for leaving in after["leaving"]]) == ("after", ["split"])
        [finding] = await dra.findings()
        assert (finding["level"], finding["detail"]) == ("ok", f"{DRIVER}: 8 of 8 devices have a NUMA node")
        await until(lambda: free(dra.api, VF))
        assert not free(dra.api, GPU)

        dra.api.delete("default", "split")
        await served.shows(1, "numaplace_allocated", resource=GPU)


async def test_fit_knows_which_containers_share_a_device(dra):
    """``/state`` has no device ids. Evicting a pod frees only devices that no other pod holds."""
    async with dra.serving("off"):
        for name, gpus in {"a": "gpu-0 gpu-4", "b": "gpu-0 gpu-4", "c": "gpu-1 gpu-5"}.items():
            dra.api.put(claim(name, {"gpu": gpus}))
            dra.announce(name, {"x": "", "y": ""})
            await dra.start(name, "xy")
            await dra.located(name)
        answers = [(await dra.command("fit", f"{DRIVER}={count}"))["nodes"][0] for count in (3, 4)]
    leaving = [{found["name"]: found["holds"][DRIVER] for found in answer["leaving"]} for answer in answers]
    assert leaving == [{"c": 2}, {"a": 2, "b": 2, "c": 2}]


async def test_a_device_plugins_resource_is_not_mixed_with_a_class_of_its_name(dra):
    dra.api.put(device_class(GPU))
    async with other_plugin(dra.node), dra.serving("off") as served:
        await until(lambda: served.count("numaplace_dra_calls_total", kind="deviceclasses", call="watch"))
        await dra.run("p", "gpu-0")
        await served.shows(8, "numaplace_allocatable", resource=DRIVER)
        found = await dra.devices()
        [answer] = (await dra.command("fit", f"{DRIVER}=4"))["nodes"]
    assert (found[GPU], found[DRIVER]) == ([(0, 0), (0, 4)], [(1, 4), (0, 4)])
    assert (answer["aligns"], answer["numaNodes"]) == ("now", [1])


async def test_beside_the_kubelets_static_managers_a_split_is_reported(site, api):
    dra = Claiming(Node(site, FakeRuntime(site.root / "nri.sock")), api)
    async with dra.serving("off") as served:
        api.put(claim("p", {"gpu": "gpu-4"}))
        dra.announce("p", {"main": ""})
        await site.kubelet.admit(
            pod("p", containers=(ContainerSpec("main", {}, cpus=2, memory_bytes=1 << 30),))
        )
        await served.shows(1, "numaplace_misaligned_containers")
        [split] = (await dra.command("report"))["containers"]
        [finding] = await dra.findings()
    assert split["numaNodes"] == [0, 1]
    assert (finding["level"], finding["code"]) == ("warning", "claims-not-aligned")


async def test_the_dra_driver_for_cpus_excludes_nri(dra):
    dra.api.put(resource_slice([entry("cpus", {NUMA: 0})], name="cpus", driver="dra.cpu"))
    async with dra.serving("follow"):
        [finding] = await dra.findings()
    assert (finding["level"], finding["code"]) == ("warning", "cpu-driver-conflict")


@MODES
@pytest.mark.parametrize("denied", ["resourceslices", "resourceclaims"])
async def test_missing_permissions_fail_no_pod(dra, mode, denied):
    dra.api.refuse[denied] = 403
    async with dra.serving(mode) as served:
        dra.api.put(claim("p", {"gpu": "gpu-4"}))
        dra.announce("p", {"main": ""}, limits={VF: 1})
        await served.shows(1, UNLOCATED)
        container = (await dra.start("p", vfs=1))["main"]
        assert served.count("numaplace_dra_calls_total", kind=denied, code="403")
        if mode == "exclusive":
            assert len(cpus(dra.node, container)) == 2
            await until(lambda: any("claims were not considered" in text for text in dra.events()))
            return
        assert cpus(dra.node, container) == ALL
        assert served.count("numaplace_nri_containers_total", result="claims") == 1
        finding = (await dra.findings())[0]
        assert (finding["level"], f"of {denied}" in finding["advice"]) == ("warning", True)
        assert "Claimed devices of default/p are not shown" in await dra.command("inspect", output="table")
        assert "claimed devices are not counted" in await dra.command("fit", f"{GPU}=1", output="table")


@pytest.mark.parametrize(
    ("resource", "verbs"), [("resourceslices", ["list", "watch"]), ("resourceclaims", ["get"])]
)
async def test_the_advised_permission_locates_the_devices(dra, resource, verbs):
    async def warnings():
        findings = (await dra.command("doctor"))["findings"]
        return {one["code"]: one["advice"] for one in findings if one["level"] in ("warning", "problem")}

    dra.api.verbs[resource] = []
    async with dra.serving("follow") as served:
        dra.api.put(claim("p", {"gpu": "gpu-4"}))
        dra.announce("p", {"main": ""}, limits={VF: 1})
        await served.shows(1, UNLOCATED)
        await dra.start("p", vfs=1)
        before = await warnings()
        assert f"allow {' and '.join(verbs)} of {resource}" in before.pop("devices-not-located")
    dra.api.verbs[resource] = verbs
    # The restart skips the daemon's backoff.
    async with dra.serving("follow") as served:
        await served.shows(1, "numaplace_allocated", resource=DRIVER)
        assert (await warnings()).keys() <= before.keys()


async def test_a_late_claim_fails_no_pod_and_is_read_later(dra, monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.device_nodes.LIST_SECONDS", 0.2)
    answer, released = fake._Handler._get_kind, []

    def slowly(handler, kind, *rest):
        while kind == "ResourceClaim" and not released:
            time.sleep(0.01)
        answer(handler, kind, *rest)

    monkeypatch.setattr(fake._Handler, "_get_kind", slowly)
    async with dra.serving("follow", deadline="200ms") as served:
        dra.api.put(claim("p", {"gpu": "gpu-4"}))
        dra.announce("p", {"main": ""}, limits={VF: 1})
        try:
            await served.shows(1, UNLOCATED)
            container = (await dra.start("p", vfs=1))["main"]
        finally:
            released.append(True)
        await served.shows(0, UNLOCATED)
    assert cpus(dra.node, container) == ALL


async def test_a_claim_is_read_again_until_it_is_allocated(dra):
    dra.api.put({**claim("p", {}), "status": {}})
    async with dra.serving("off") as served:
        dra.announce("p", {"main": ""})
        await until(lambda: served.count("numaplace_dra_calls_total", kind="resourceclaims"))
        dra.api.put(claim("p", {"gpu": "gpu-4"}))
        await served.shows(1, "numaplace_allocated", resource=DRIVER)


@pytest.mark.parametrize(("pool", "expected"), [("network", CPUS[1]), ("pool", ALL)])
async def test_a_claim_with_a_network_device_is_located_by_its_local_one(dra, pool, expected):
    """A device that is missing from a pool of this node is not a network device."""
    mixed = claim("p", {"gpu": "gpu-4", "link": "channel"})
    mixed["status"]["allocation"]["devices"]["results"][1]["pool"] = pool
    dra.api.put(mixed)
    async with dra.serving("follow"):
        dra.announce("p", {"main": ""})
        assert cpus(dra.node, (await dra.start("p"))["main"]) == expected


async def test_pods_with_many_missing_claims_do_not_displace_another_pods_claim(dra):
    async with dra.serving("off") as served:
        for name in "abcd":
            missing = [{"name": f"c{n}", "resourceClaimName": f"{name}-{n}"} for n in range(256)]
            spec = {"nodeName": NODE, "containers": [{"name": "main"}], "resourceClaims": missing}
            dra.api.put({"metadata": {"namespace": "default", "name": name, "uid": name}, "spec": spec})
        await served.shows(4, UNLOCATED)
        dra.api.put(claim("p", {"gpu": "gpu-4"}))
        dra.announce("p", {"main": ""}, limits={VF: 1})
        await served.shows(1, "numaplace_allocated", resource=DRIVER)
        await dra.start("p", vfs=1)
        assert served.count("numaplace_dra_calls_total", kind="resourceclaims") < 256
    assert dra.vfs["p"] == [{1}]


@pytest.mark.parametrize(
    ("share", "kind"),
    [(Share.SPECS, "pods"), (Share.SLICES, "resourceslices"), (Share.CLAIMS, "resourceclaims")],
)
async def test_objects_beyond_the_budget_show_in_a_metric_and_in_doctor(dra, monkeypatch, share, kind):
    monkeypatch.setitem(SHARE_BYTES, share, 0)
    dra.api.put(claim("p", {"gpu": "gpu-4"}))
    dra.announce("p", {"main": ""})
    async with dra.serving("off") as served:
        await served.shows(1, "numaplace_cluster_dropped_objects", kind=kind)
        findings = (await dra.command("doctor"))["findings"]
        dra.api.delete("default", "p")
        dra.api.delete("", "gpus", kind="ResourceSlice")
        await served.shows(0, "numaplace_cluster_dropped_objects")
    assert [found["detail"] for found in findings if found["code"] == "objects-dropped"] == [f"{kind}: 1"]


async def test_a_claimed_device_outlives_its_slice(dra):
    async with dra.serving("follow") as served:
        await dra.run("p", "gpu-4")
        dra.api.delete("", "gpus", kind="ResourceSlice")
        await served.shows(1, "numaplace_allocatable", resource=DRIVER)
        await served.shows(0, UNLOCATED)
        dra.api.delete("default", "p")
        await served.shows(0, "numaplace_allocatable", resource=DRIVER)


async def test_after_a_restart_containers_stay_where_they_are(dra):
    async with dra.serving("follow"):
        near, split = await dra.run("near", "gpu-4"), await dra.run("split", "gpu-0 gpu-5", vfs=1)
    for refused in ({}, {"resourceclaims": 403}):
        dra.api.refuse = refused
        async with dra.serving("follow"):
            assert (cpus(dra.node, near), cpus(dra.node, split)) == (CPUS[1], ALL)


async def test_without_an_api_server_a_container_with_claims_is_left_alone(node, monkeypatch):
    """List shows a claim only once the kubelet has prepared it."""
    list_reply = emulated.Node.list_reply

    def with_claims(kubelet):
        reply = list_reply(kubelet)
        for listed in reply.pod_resources:
            listed.containers[0].dynamic_resources.add(claim_name="c", claim_namespace="default")
        return reply

    async with node.serving("follow", resources=VFS) as served:
        spec = pod("p", {VF: 1})
        admission = await node.site.kubelet.admit(spec)
        await served.poller.live(timeout_seconds=10)
        monkeypatch.setattr(emulated.Node, "list_reply", with_claims)
        container = await node.start(node.sandbox(spec, admission), "main", WHOLE)
        await served.shows(1, UNLOCATED)
    assert cpus(node, container) == ALL
