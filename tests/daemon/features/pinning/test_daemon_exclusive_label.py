"""Pods that are not Guaranteed under ``nri.mode: exclusive``, and the label with which a pod chooses.

The node has two NUMA nodes with 7 assignable CPUs, 32 GiB and 8 VFs each.
"""

import asyncio
import io
import json
from dataclasses import replace
from typing import NamedTuple

import msgspec
import pytest
from cluster_site import NODE, attributes, env_of, free
from daemon_site import MACHINE, VF, build_site, fetch, until
from doubles.apiserver import FakeApiServer
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import GpuRequest, Resources
from numaplace.api.state import State
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL
from numaplace.core.scheduling.room import Arrival, Room
from numaplace.core.state.claims import NO_CLAIMS
from numaplace.demo.emulator import ContainerSpec, PodSpec

GIB = 1 << 30


class Box(NamedTuple):
    """A container. ``cpus`` and ``gib`` are pairs of a request and a limit, in which 0 is unset."""

    name: str
    cpus: tuple[float, float] = (0, 0)
    gib: tuple[int, int] = (0, 0)
    vfs: int = 0
    pages: int = 0

    @property
    def cgroup(self):
        request, limit = self.cpus
        cpu = max(2, int(request * 1024)), int(limit * 100_000), 100_000
        return Resources(*cpu, self.gib[1] * GIB, hugepages={"1GB": self.pages * GIB} if self.pages else {})

    @property
    def manifest(self):
        def amounts(side):
            all_ = {"cpu": self.cpus[side], "memory": self.gib[side] * GIB, VF: self.vfs}
            all_["hugepages-1Gi"] = self.pages * GIB
            return {name: str(amount) for name, amount in all_.items() if amount}

        return {"name": self.name, "resources": {"requests": amounts(0), "limits": amounts(1)}}


DATABASE, BACKUP, PROXY = Box("main", (3, 3), (4, 4)), Box("side"), Box("side", (0.1, 2), (1, 2))


class LabelNode(Node):
    """A node whose pods' specs come from the API server."""

    def __init__(self, site, runtime, api):
        super().__init__(site, runtime)
        self.api, self.has_specs = api, True

    def exclusive(self, strategy="least-allocated", *, memory="prefer", **more):
        return self.serving(
            "exclusive",
            nri={"reservedCPUs": "0,8", "memory": memory},
            strategy=strategy,
            placement={"scope": "pod"},
            env=env_of(self.site, self.api) if self.has_specs else None,
            **more,
        )

    def publish(self, name, boxes, label=None, *, owner=None, **spec):
        metadata = {"namespace": "default", "name": name, "uid": f"uid-{name}"}
        metadata["labels"] = {EXCLUSIVE_LABEL: label} if label else {}
        if owner:
            metadata["ownerReferences"] = [{"kind": owner, "name": "o", "uid": "o", "controller": True}]
        spec |= {"nodeName": NODE, "containers": [one.manifest for one in boxes]}
        self.api.put({"metadata": metadata, "spec": spec, "status": {"phase": "Running"}})

    async def launch(self, served, name, boxes, label=None, **more):
        self.publish(name, boxes, label, **more)
        if self.has_specs:
            await until(lambda: served.knows(name))
        containers = tuple(ContainerSpec(one.name, {VF: one.vfs} if one.vfs else {}) for one in boxes)
        spec = PodSpec("default", name, containers, uid=f"uid-{name}")
        is_guaranteed = all(0 < low == high for one in boxes for low, high in (one.cpus, one.gib))
        sandbox = replace(
            self.sandbox(spec, await self.site.kubelet.admit(spec)),
            cgroup_parent="/kubepods/x" if is_guaranteed else "/kubepods/burstable/x",
            labels={EXCLUSIVE_LABEL: label} if label else {},
        )
        self.runtime.pods[sandbox.id] = sandbox
        for one in boxes:
            await self.start(sandbox, one.name, one.cgroup)

    async def document(self, *argv):
        env = {"NUMAPLACE_CONFIG": str(self.site.root / "config.yaml"), "NODE_NAME": NODE}
        console = Console(out=io.StringIO(), err=io.StringIO(), env=env)
        await asyncio.to_thread(main, [*argv, "-ojson"], console)
        return json.loads(console.out.getvalue())

    async def hints(self):
        """Return the details of the warnings of ``doctor`` about NRI, by their codes."""
        found = (await self.document("doctor"))["findings"]
        return {
            one["code"]: one["detail"] for one in found if (one["check"], one["level"]) == ("nri", "warning")
        }

    async def delete(self, name):
        await self.runtime.stop_pod(f"sandbox-{name}")
        self.api.delete("default", name)

    def exclusive_cpus(self, name, container="main"):
        """Return the container's CPUs, unless they include the reserved ones, which only the pool has."""
        cpus = parse_cpulist(self.made(name, container).resources.cpus)
        return frozenset() if cpus & {0, 8} else cpus

    def mems(self, name, container="main"):
        return parse_cpulist(self.made(name, container).resources.mems) or {0, 1}


@pytest.fixture
async def node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    runtime, api = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME), FakeApiServer()
    with api.serving():
        async with site.kubelet, runtime.running():
            yield LabelNode(site, runtime, api)


@pytest.mark.parametrize("has_specs", [True, False])
async def test_the_label_decides_which_containers_are_pinned_and_a_restart_keeps_that(node, has_specs):
    node.has_specs = has_specs
    pods = {
        "backed-up": ([BACKUP, DATABASE], "true", 3),
        "meshed": ([DATABASE._replace(gib=(2, 4)), PROXY], "True", 3),
        "plain": ([DATABASE._replace(cpus=(1, 1))], None, 1),
        "unlabelled": ([DATABASE, BACKUP], None, 0),
        "mistyped": ([DATABASE, BACKUP], "ture", 0),
        "declined": ([DATABASE], "false", 0),
        "range": ([DATABASE._replace(cpus=(2, 4))], "true", 0),
        "fraction": ([DATABASE._replace(cpus=(1.5, 1.5)), BACKUP], "true", 0),
        "unlimited": ([DATABASE._replace(gib=(4, 0))], "true", 0),
    }
    async with node.exclusive(memory=True) as served:
        for name, (boxes, label, _) in pods.items():
            await node.launch(served, name, boxes, label)
        before = {id_: one.resources for id_, one in node.runtime.containers.items()}
    await node.runtime.until_connected(connected=False)
    async with node.exclusive(memory=True):
        assert {id_: one.resources for id_, one in node.runtime.containers.items()} == before
    for name, (boxes, _, count) in pods.items():
        cpus = node.exclusive_cpus(name)
        assert (name, len(cpus), node.mems(name)) == (name, count, {cpu // 8 for cpu in cpus} or {0, 1})
        if len(boxes) > 1:
            assert (node.exclusive_cpus(name, "side"), node.mems(name, "side")) == (set(), {0, 1})
    assert node.mems("backed-up") != node.mems("meshed")


@pytest.mark.parametrize("has_specs", [True, False])
async def test_a_resize_pins_only_what_would_be_pinned_at_its_creation(node, has_specs):
    node.has_specs = has_specs
    ranged = Box("main", (2, 8), (2, 8))
    pods = {
        "cpu": ([ranged], None, ranged._replace(cpus=(3, 8)), 0),
        "memory": ([ranged._replace(cpus=(1, 8))], None, Box("main", (1, 8), (2, 4)), 0),
        "capped": ([ranged], None, ranged._replace(cpus=(3, 3)), 0),
        "sidecar": ([DATABASE, PROXY], None, PROXY._replace(cpus=(1, 2)), 0),
        "declined": ([DATABASE], "false", DATABASE._replace(cpus=(4, 4)), 0),
        "proxy": ([DATABASE._replace(cpus=(1, 1)), PROXY], "true", PROXY._replace(cpus=(1, 2)), 0),
        "grown": ([DATABASE, BACKUP], "true", DATABASE._replace(cpus=(4, 4)), 4),
        "uncapped": ([DATABASE, BACKUP], "true", DATABASE._replace(cpus=(3, 8)), 0),
    }
    async with node.exclusive(memory=True) as served:
        for name, (boxes, label, resized, count) in pods.items():
            await node.launch(served, name, boxes, label)
            # The runtime is ahead of the API server's watch, whose spec is stale.
            await node.runtime.update_container(node.made(name, resized.name).id, resized.cgroup)
            assert (name, len(node.exclusive_cpus(name, resized.name))) == (name, count)
            if not count:
                assert node.mems(name, resized.name) == {0, 1}
                assert node.made(name, resized.name).resources.cpu_quota == resized.cgroup.cpu_quota
    await node.runtime.until_connected(connected=False)
    async with node.exclusive(memory=True):
        counts = {name: len(node.exclusive_cpus(name, one[2].name)) for name, one in pods.items()}
    assert counts == {name: one[3] for name, one in pods.items()}


async def test_a_new_label_moves_no_running_container(node):
    async with node.exclusive() as served:
        await node.launch(served, "shared", [DATABASE, BACKUP])
        await node.launch(served, "pinned", [DATABASE, BACKUP], "true")
    node.publish("shared", [DATABASE, BACKUP], "true")
    node.publish("pinned", [DATABASE, BACKUP], "false")
    await node.runtime.until_connected(connected=False)
    async with node.exclusive():
        assert [len(node.exclusive_cpus(name)) for name in ("shared", "pinned")] == [0, 3]


async def test_only_the_pinned_container_s_memory_limit_counts(node):
    small = Box("main", (1, 1), (1, 12))
    async with node.exclusive("most-allocated") as served:
        for name in ("a", "b", "c"):
            await node.launch(served, name, [small, Box("side", (0.1, 0), (20, 20))], "true")
    assert [min(node.exclusive_cpus(name)) // 8 for name in ("a", "b", "c")] == [0, 0, 1]


async def test_a_labelled_pod_s_device_goes_where_its_cpus_fit(node):
    async with node.exclusive("most-allocated") as served:
        await node.launch(served, "big", [DATABASE._replace(cpus=(5, 5))])
        await node.launch(served, "db", [BACKUP, DATABASE._replace(vfs=1)], "true")
    assert node.numa_nodes("db") == {cpu // 8 for cpu in node.exclusive_cpus("db")} == {1}


async def test_a_device_follows_cpus_that_only_another_container_s_label_gives(node):
    """The VF's own container has no CPUs, and the declining pod's CPUs must not count."""
    async with node.exclusive("most-allocated") as served:
        await node.launch(served, "big", [DATABASE._replace(cpus=(5, 5))])
        await node.launch(served, "declined", [DATABASE._replace(vfs=1)], "false")
        await node.launch(served, "db", [BACKUP._replace(vfs=1), DATABASE], "true")
    assert node.numa_nodes("declined") == {0}
    assert node.site.nodes_of(node._admissions["db"], "side") == {1}
    assert {cpu // 8 for cpu in node.exclusive_cpus("db")} == {1}


@pytest.mark.parametrize("order", [1, -1], ids=["sidecar first", "database first"])
async def test_the_hugepages_of_a_shared_sidecar_count_beside_its_device(node, order):
    for numa in (0, 1):
        directory = f"sys/devices/system/node/node{numa}/hugepages/hugepages-1048576kB"
        node.site.host.tree.file(f"{directory}/nr_hugepages", "8")
    async with node.exclusive("most-allocated") as served:
        await node.launch(served, "db", [PROXY._replace(vfs=1, pages=6), DATABASE][::order], "true")
        await node.launch(served, "next", [Box("main", (1, 1), (1, 1), pages=4)])
    assert [cpu // 8 for name in ("db", "next") for cpu in node.exclusive_cpus(name)] == [0, 0, 0, 1]
    assert not node.exclusive_cpus("db", "side")


CLAIM = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}


async def test_doctor_names_the_sidecar_of_a_database_but_no_ordinary_service(node):
    pods = {
        "operated": ([DATABASE, PROXY], {"owner": "Cluster", **CLAIM}),
        "set": ([DATABASE, BACKUP], {"owner": "StatefulSet"}),
        "web": ([DATABASE, PROXY], {"owner": "ReplicaSet"}),
        "ray": ([DATABASE, PROXY], {"owner": "RayCluster"}),
        "job": ([DATABASE, BACKUP], {"owner": "Job", "restartPolicy": "Never", **CLAIM}),
        "agent": ([DATABASE, BACKUP], {"owner": "DaemonSet", **CLAIM}),
        "small": ([DATABASE._replace(cpus=(1, 1)), BACKUP], {"owner": "StatefulSet"}),
        "elastic": ([DATABASE._replace(cpus=(2, 4)), BACKUP], {"owner": "StatefulSet"}),
        "alone": ([DATABASE._replace(gib=(2, 4))], {"owner": "StatefulSet"}),
        "guaranteed": ([DATABASE], {"owner": "StatefulSet"}),
    }
    async with node.exclusive() as served:
        for name, (boxes, more) in pods.items():
            await node.launch(served, name, boxes, **more)
        assert await node.hints() == {
            "databases-unpinned": "default/operated shares the CPUs of main, as container side requests less "
            "cpu and memory than its limit\ndefault/set shares the CPUs of main, as container side has no "
            "limit for cpu or memory"
        }


async def test_each_remedy_of_a_hint_removes_it(node):
    boxes, unlimited = [DATABASE, BACKUP], [DATABASE._replace(gib=(4, 0)), BACKUP]

    async def relabel(label):
        known = served.node.services.pods
        node.publish("db", boxes, label)
        await until(lambda: known.specs.pods["default", "db"].wants_exclusive is (label == "true"))

    async with node.exclusive() as served:
        await node.launch(served, "db", boxes)
        assert (await node.hints()).keys() == {"databases-unpinned"}
        await relabel("false")
        assert await node.hints() == {}
        await relabel("true")
        assert await node.hints() == {
            "label-changed": "default/db started with a label for 0 exclusive CPUs, and now has one for 3"
        }
        await node.delete("db")
        await node.launch(served, "unlimited", unlimited, "true")
        assert (await node.hints()).keys() == {"label-without-effect"}
        await node.delete("unlimited")
        await node.launch(served, "limited", boxes, "true")
        assert await node.hints() == {}


async def test_the_state_and_the_fit_labels_count_what_the_label_pins(node):
    """``assess`` and ``report`` replay the state's pods, and the fit labels subtract arriving pods."""
    pods = {"asks": ([DATABASE, BACKUP], "true"), "declines": ([DATABASE._replace(cpus=(2, 2))], "false")}

    async def unpinned():
        await served.listed(1)
        state = msgspec.json.decode((await fetch(served.node.port, "/state"))[1], type=State)
        return {one.name: one.cpus for one in state.unpinned}

    async with node.serving("follow", env=env_of(node.site, node.api)) as served:
        for name, (boxes, label) in pods.items():
            await node.launch(served, name, boxes, label)
        assert await unpinned() == {"asks": {"main": 3}}
    await node.runtime.until_connected(connected=False)
    async with node.exclusive() as served:
        assert await unpinned() == {}
        services = served.node.services
        for name, (boxes, label) in pods.items():
            node.publish(f"next-{name}", boxes, label)
            await until(lambda name=name: served.knows(f"next-{name}"))
        arrivals = [Arrival(services.pods.specs.pods["default", f"next-{name}"]) for name in pods]
        free = [
            sum(Room(services.view(), NO_CLAIMS, arrivals=some).compute["cpu"].free.values())
            for some in ((), arrivals[:1], arrivals[1:])
        ]
        assert free == [11, 8, 11]


async def test_assess_report_and_the_zones_count_what_the_label_pins(node):
    """Three labelled databases are packed, and a Guaranteed pod declines. The goal then becomes spread."""
    boxes = [DATABASE._replace(cpus=(2, 2)), BACKUP]
    async with node.exclusive("most-allocated") as served:
        for name in ("a", "b", "c"):
            await node.launch(served, name, boxes, "true", owner="StatefulSet")
        await node.launch(served, "declines", [DATABASE], "false", owner="StatefulSet")
    await node.runtime.until_connected(connected=False)
    kubelet = node.site.document()["kubelet"] | {"configFile": str(node.site.kubelet_file())}
    async with node.exclusive(cluster={"nodeResourceTopology": True}, kubelet=kubelet):
        # Neither of the schedulers' rules for the other method counts a Burstable pod.
        await until(lambda: attributes(node.api).get("nodeTopologyPodsFingerprintMethod") == "all")
        await until(lambda: free(node.api, "cpu") == [1, 7])
        assert free(node.api, "memory") == [20 * GIB, 32 * GIB]
        [group], [balance] = (
            (await node.document("assess"))["groups"],
            (await node.document("report"))["balance"],
        )
    assert (group["containers"], group["now"]["unpinnedContainers"]) == (3, 0)
    unpinned = {one["enforcement"]: one["unpinnedContainers"] for one in group["estimates"]}
    assert unpinned == {"off": 3, "preferred": 3, "nri": 0}
    assert (balance["imbalancePercent"], balance["imbalanceAfterPercent"]) == ({"cpu": 85.7}, {"cpu": 28.6})
    assert len(balance["recreate"]) == 1


@pytest.mark.parametrize(
    ("parent", "quota"),
    [("", DATABASE.cgroup.cpu_quota), ("/kubepods/burstable/x", 0)],
    ids=["no-pod-cgroups", "no-cfs-quota"],
)
async def test_a_labelled_pod_waits_for_its_spec_where_its_cgroups_mislead(node, parent, quota, monkeypatch):
    """The container has all shares of its pod, as under pod-level resources; or no quota shows its limit."""
    spec = PodSpec("default", "db", (ContainerSpec("side", {}), ContainerSpec("main", {})), uid="uid-db")
    async with node.exclusive() as served:
        specs = served.node.services.pods
        arrived = specs.arrived

        async def arrives_late(keys, **_):
            node.publish("db", [BACKUP, DATABASE], "true")
            await until(lambda: served.knows("db"))
            await arrived(keys, timeout_seconds=0, server_timeout_seconds=0)

        sandbox = replace(
            node.sandbox(spec, await node.site.kubelet.admit(spec)),
            cgroup_parent=parent,
            cpu_shares=DATABASE.cgroup.cpu_shares,
            labels={EXCLUSIVE_LABEL: "true"},
        )
        node.runtime.pods[sandbox.id] = sandbox
        await until(lambda: ("default", "db") in served.node.services.state.now.listed.entries)
        monkeypatch.setattr(specs, "arrived", arrives_late)
        await node.start(sandbox, "main", replace(DATABASE.cgroup, cpu_quota=quota))
        assert len(node.exclusive_cpus("db")) == 3


async def test_explain_shows_the_cpus_of_a_shared_container_before_and_after_a_neighbour(node, root):
    async def shown():
        (root / "pod.json").write_text(json.dumps({"kind": "Pod", **node.api.pods["default", "shared"]}))
        found = await node.document("explain", "-f", str(root / "pod.json"))
        return {one["name"]: one["sharedCpus"] for one in found["pods"][0]["containers"]}

    def sent():
        return {name: node.made("shared", name).resources.cpus or "0-15" for name in ("main", "side")}

    async with node.exclusive("most-allocated") as served:
        await node.launch(served, "shared", [Box("main", vfs=1), BACKUP])
        await served.listed(1)
        assert await shown() == sent() == {"main": "0-7", "side": "0-15"}
        await node.launch(served, "database", [DATABASE])
        assert await shown() == sent() != {"main": "0-7", "side": "0-15"}


async def test_explain_shows_no_shared_cpus_for_a_container_that_gets_no_updates(node, root):
    async with node.exclusive() as served:
        await node.launch(served, "exporter", [BACKUP])
        sandbox = node.runtime.pods["sandbox-exporter"]
        await node.runtime.stop_container(node.made("exporter", "side").id)
        hook = {"gpus": GpuRequest("0"), "cgroups_path": "kubepods.slice:cri-containerd:1"}
        made = await node.start(sandbox, "side", BACKUP.cgroup, **hook)
        await node.launch(served, "database", [DATABASE])
        await served.listed(2)
        (root / "pod.json").write_text(json.dumps({"kind": "Pod", **node.api.pods["default", "exporter"]}))
        found = await node.document("explain", "-f", str(root / "pod.json"))
    assert not node.now(made).cpus
    assert [one["sharedCpus"] for one in found["pods"][0]["containers"]] == [""]
