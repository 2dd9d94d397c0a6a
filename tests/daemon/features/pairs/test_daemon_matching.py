"""The daemon on servers with PCIe switches: what only its specs, its relay, its Events and NRI show."""

import asyncio
import io
import json
from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
import servers
from cluster_site import connected, created, known, settled
from daemon_site import GPU, MACHINE, VF, Site, http_anywhere, pod, total, until
from doubles.host import FakeHost
from doubles.runtime import FakeRuntime
from nri_site import Node
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Resources
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.device import Device
from numaplace.daemon.preference import decider
from numaplace.demo.emulator import ContainerSpec, KubeletEmulator
from numaplace.util.deadline import Deadline
from personas import SRIOV
from relay_site import relay_site

ORDERS = pytest.mark.parametrize("order", [(VF, GPU), (GPU, VF)], ids=["NICs first", "GPUs first"])


class Server(Site):
    """Two NUMA nodes of 8 CPUs, and a kubelet that pins nothing."""

    async def registered(self, *resources):
        counts = Counter(GPU if one.letter == "G" else VF for one in self.functions.values())
        for name in resources:
            await self.kubelet.wait_registered(name, count=counts[name], timeout_seconds=30.0)

    def got(self, admission, container="main"):
        held = admission.containers[container].values()
        return " ".join(sorted(self.functions[one].name for ids in held for one in ids))


@asynccontextmanager
async def server(root, numa_nodes):
    host = FakeHost(root / "host")
    for node in (0, 1):
        host.numa_node(node, cpus=f"{node * 8}-{node * 8 + 7}", memory_bytes=32 << 30)
    functions = servers.install(host, numa_nodes, vfs=4)
    machine = replace(MACHINE, static_cpus=False, static_memory=False)
    async with KubeletEmulator(root, machine, seed=7) as kubelet:
        site = Server(root, host, kubelet, {id_: one.numa for id_, one in functions.items()})
        site.functions = functions
        yield site


@ORDERS
@pytest.mark.parametrize(
    ("numa_nodes", "reason"),
    [
        (["G N", "(GN)"], "NUMA 1"),
        (
            ["(GN) (GN)", "(GN) (GN)"],
            "the NUMA nodes with room were equally full, so it got the first: NUMA 0 (goal spread)",
        ),
    ],
)
async def test_the_event_has_one_sentence_for_gpus_and_nics(root, api, numa_nodes, reason, order):
    async with server(root, numa_nodes) as site, connected(site, api) as served:
        created(api, "p", {GPU: 1, VF: 1})
        await known(served, "p")
        held = (await site.admit("p", {GPU: 1, VF: 1}, resource_order=order)).containers["main"]
        await settled(served)
        await until(lambda: served.count("numaplace_events_total", result="sent") == 1)
    (event,) = api.events.values()
    _, sentence = event["message"].split(". ")
    assert reason in sentence
    assert sentence.endswith(f"; matched {held[GPU][0]} with {held[VF][0]}: PIX")


@pytest.mark.parametrize("first", ["net", "gpu"])
async def test_the_containers_of_a_pod_count_together(root, first):
    containers = [ContainerSpec("net", {VF: 2}), ContainerSpec("gpu", {GPU: 2})]
    containers.sort(key=lambda one: one.name != first)
    async with server(root, ["N", "G (GN) (GN)"]) as site:
        site.pods_api = True
        async with site.serving():
            admission = await site.kubelet.admit(pod("p", containers=tuple(containers)))
    assert (site.got(admission, "gpu"), site.got(admission, "net")) == ("G1 G2", "N1 N2")


def job(name, *requests):
    """Return a pod whose last request is the main container's, and the others are init containers'."""
    *inits, main = requests
    return pod(
        name,
        init_containers=tuple(ContainerSpec(f"init{number}", one) for number, one in enumerate(inits)),
        containers=(ContainerSpec("main", main),),
    )


@ORDERS
@pytest.mark.parametrize(
    ("size", "affinity"), [(8, None), (4, 0b10), (3, None)], ids=["all GPUs", "all aligned GPUs", "some GPUs"]
)
async def test_each_gpu_has_its_port_after_init_containers(root, size, affinity, order):
    """Each pod ends before a List has shown all its devices, so the next one needs them freed."""
    both, gpus, vfs = {GPU: size, VF: size}, {GPU: size}, {VF: size}
    inits = [
        [both],
        [both],
        [gpus],
        [vfs],
        [gpus, gpus, vfs],
        [vfs, gpus],
        [{GPU: 1, VF: size}],
        [{GPU: 1, VF: 1}],
        [],
    ]
    async with server(root, servers.XE9680) as site:
        site.pods_api = True
        async with site.serving(strategy="most-allocated"):
            for number, requests in enumerate(inits):
                spec = job(f"p{number}", *requests, both)
                got = site.got(
                    await site.kubelet.admit(spec, resource_order=order, affinity=affinity)
                ).split()
                assert [name.replace("G", "N") for name in got[:size]] == got[size:], requests
                await site.kubelet.remove(spec)


@pytest.mark.parametrize(
    ("sizes", "affinity"), [([8], None), ([4], 0b10), ([2, 2], None)], ids=["all", "all aligned", "reused"]
)
async def test_the_devices_of_a_short_pod_are_free_at_the_next_list(root, sizes, affinity):
    async with server(root, servers.XE9680) as site:
        site.pods_api = True
        async with site.serving() as served:
            services, spec = served.node.services, job("short", *({GPU: size} for size in sizes))
            await site.admit("stays", {VF: 1})
            await site.kubelet.admit(spec, affinity=affinity)
            await site.kubelet.remove(spec)
            await services.poller.live(timeout_seconds=30)
            assert not services.state.now.in_use(GPU)


async def test_relayed_vfs_are_spread_over_their_ports(root):
    async with server(root, ["Nn", "Nn"]) as site, relay_site(site) as relay:
        devices = [Device(id_, (one.numa,)) for id_, one in site.functions.items()]
        async with relay.serving(SRIOV, http=http_anywhere()) as served:
            await relay.vendor(SRIOV, devices=devices)
            await relay.at_kubelet(SRIOV.resource, len(devices))

            async def located():
                return json.loads((await served.page("/topology"))[1]).get("devices")

            await until(located)
            ports = [site.got(await site.admit(f"p{number}", {SRIOV.resource: 1})) for number in range(4)]
    assert sorted(ports) == ["N0", "N1", "N2", "N3"]


async def test_a_search_that_exceeds_the_deadline_fails_no_pod(root, monkeypatch):
    monkeypatch.setattr(decider, "cpu_limit", lambda seconds: Deadline(lambda: seconds + 1, seconds))
    async with server(root, servers.XE9680) as site:
        site.pods_api = True
        async with site.serving() as served:
            assert (await site.admit("p", {GPU: 2, VF: 2}, resource_order=(VF, GPU))).admitted
            assert served.count("numaplace_fallbacks_total", reason="deadline") == 2


@asynccontextmanager
async def pinning(root, numa_nodes, mode):
    runtime = FakeRuntime(root / "nri.sock")
    async with server(root, numa_nodes) as site, runtime.running():
        site.pods_api = True
        node = Node(site, runtime)
        async with node.serving(mode, strategy="most-allocated"):
            yield node


@pytest.mark.parametrize("mode", ["follow", "exclusive"])
async def test_shared_cpus_are_beside_the_gpu_and_not_the_nic(root, mode):
    async with pinning(root, ["N", "G"], mode) as node:
        container = await node.run("p", {GPU: 1, VF: 1}, cores=1)
        assert node.now(container).cpus == "8-15"


async def test_in_a_burst_cpus_are_reserved_beside_the_chosen_devices(root):
    """The merge of hints alone would reserve all four CPUs of the first pod on NUMA node 0."""
    sizes = {"train": ({GPU: 2}, 4), "dpdk": ({}, 7), "more": ({}, 3)}
    async with pinning(root, ["G N", "G N"], "exclusive") as node:
        specs = {
            name: pod(name, containers=(ContainerSpec("main", devices, cpus=cpus, memory_bytes=1 << 30),))
            for name, (devices, cpus) in sizes.items()
        }
        admissions = {name: await node.site.kubelet.admit(spec) for name, spec in specs.items()}
        for name in ("dpdk", "more", "train"):
            quota = {"cpu_quota": sizes[name][1] * 100_000, "cpu_period": 100_000}
            limits = Resources(cpu_shares=1024 * sizes[name][1], memory_limit_bytes=1 << 30, **quota)
            container = await node.start(node.sandbox(specs[name], admissions[name]), "main", limits)
        assert Counter(cpu // 8 for cpu in parse_cpulist(node.now(container).cpus)) == {0: 2, 1: 2}


@pytest.mark.parametrize("closeness", ["auto", "off"])
async def test_the_metric_and_the_commands_count_the_same_gpus(root, closeness):
    async def command(*argv):
        console = Console(
            out=io.StringIO(), err=io.StringIO(), env={"NUMAPLACE_CONFIG": str(root / "config.yaml")}
        )
        assert await asyncio.to_thread(main, (*argv, "-o", "json"), console) == 0, console.err.getvalue()
        return json.loads(console.out.getvalue())

    settings = {"closeness": closeness, "strategy": "most-allocated", "http": http_anywhere()}
    async with server(root, ["(GGNN) (GN)", "(GGNN) (GN)"]) as site:
        kubelet = {**site.document()["kubelet"], "configFile": str(site.kubelet_file())}
        async with site.serving(kubelet=kubelet, **settings) as served:
            for name, size in (("a", 3), ("b", 1), ("c", 1), ("d", 1)):
                await site.admit(name, {GPU: size, VF: size}, resource_order=(GPU, VF))
            await served.listed(2)
            metrics = await served.scrape()
            report, assessed = await command("report"), await command("assess")
            (root / "node.json").write_text(json.dumps(await command("simulate", "--from-node")))
    compared = await command("simulate", str(root / "node.json"), "--compare", "--runs", "1")
    near, far, shared = (
        total(metrics, "numaplace_gpus_with_nics", link=one) for one in ("near", "far", "shared")
    )
    assert near + far + shared == 6
    assert (far > 0, shared > 0) == (closeness == "off",) * 2
    expected = {"gpusWithoutNearNic": far, "gpusSharingPort": shared}
    assert {key: sum(one[key] for one in report["gpus"]) for key in expected} == expected
    expected |= {"gpusWithNics": 6, "splitContainers": total(metrics, "numaplace_misaligned_containers")}
    assert expected.items() <= assessed["groups"][0]["now"].items()
    assert expected.items() <= compared["now"].items()


@pytest.mark.parametrize("others", [{}, {VF: 1}], ids=["alone", "with a VF"])
async def test_a_smaller_init_container_goes_where_its_heir_has_room(site, others):
    site.pods_api = True
    async with site.serving(strategy="most-allocated"):
        await site.admit("most", {GPU: 3})
        main, init = ContainerSpec("main", {GPU: 2, **others}), ContainerSpec("init", {GPU: 1})
        admission = await site.kubelet.admit(pod("p", containers=(main,), init_containers=(init,)))
    assert site.nodes_of(admission) == {1}
