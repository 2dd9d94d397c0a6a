"""No update reaches a container whose GPUs only NVIDIA's legacy hook has granted."""

from dataclasses import replace

import pytest
from cluster_site import NODE, env_of
from daemon_site import GPU, MACHINE, build_site, pod, until
from doubles.apiserver import FakeApiServer
from doubles.runtime import FakeRuntime
from nri_site import PATIENT_RUNTIME, Node, page
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import ANY, GpuRequest, Resources

ALL = frozenset(range(16))
SYSTEMD, CGROUPFS = "kubepods.slice:cri-containerd:1", "/kubepods/pod1/1"
DAEMON_SET = {"labels": {"controller-revision-hash": "5d8f", "pod-template-generation": "1"}}
STATEFUL_SET = {"labels": {"controller-revision-hash": "5d8f"}}
STATIC = {"annotations": {"kubernetes.io/config.source": "file"}}
METRIC = "numaplace_nri_degraded_containers"


def size(cpus):
    return Resources(max(2, int(cpus * 1024)), int(cpus * 100_000), 100_000, 1 << 30 if cpus else 0)


class GpuNode(Node):
    async def admit(self, name, gpus=0):
        """Return the sandbox of a new pod, and the value of its variable."""
        admission = await self.site.kubelet.admit(spec := pod(name, {GPU: gpus} if gpus else {}))
        return self.sandbox(spec, admission), ",".join(admission.containers.get("main", {}).get(GPU, ()))

    async def launch(self, name, *, gpus=0, cpus=0, visible="", sandbox=None, path=SYSTEMD, **spec):
        made, uuids = await self.admit(name, gpus)
        made = self.runtime.pods[made.id] = replace(made, **sandbox or {})
        request = GpuRequest(visible or uuids, **spec)
        return await self.start(made, "main", size(cpus), gpus=request, cgroups_path=path)

    def cpus(self, container):
        return parse_cpulist(self.now(container).cpus) or ALL

    async def databases(self):
        """Start a pod with exclusive CPUs on each NUMA node, and return those CPUs."""
        return frozenset().union(*[self.cpus(await self.launch(f"db-{n}", cpus=5)) for n in range(2)])


@pytest.fixture
async def node(root):
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.host.tree.file("proc/devices", "Character devices:\n195 nvidia\n509 nvidia-uvm\n510 nvidia-uvm-x")
    runtime = FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)
    async with site.kubelet, runtime.running():
        yield GpuNode(site, runtime)


async def reported(served):
    return [(one["pod"], one["reason"]) for one in (await page(served))["degraded"]]


async def test_a_new_container_gets_its_device_nodes_and_then_updates_like_any_other(node):
    async with node.serving("exclusive"):
        await node.launch("first", gpus=1)
        made = await node.launch("gpu", gpus=2)
    files = node.site.host.tree.path("proc/driver/nvidia/gpus").glob("*/information")
    texts = [file.read_text() for file in files]
    own = [text for text in texts if any(uuid in text for uuid in made.gpus.visible.split(","))]
    minors = {int(text.split("Device Minor:")[1].split()[0]) for text in own}
    assert len(minors) == 2
    assert made.gpus.allowed == {(195, minor) for minor in (*minors, 254, 255)} | {(509, 0), (509, 1)}
    async with node.serving("exclusive") as served:
        assert (await node.databases()).isdisjoint(node.cpus(made))
        assert await reported(served) == []


@pytest.mark.parametrize(
    "kind",
    [
        {"visible": "all", "sandbox": DAEMON_SET},
        {"visible": "all", "sandbox": STATIC},
        {"visible": "MIG-1", "cpus": 0.5},
        {"gpus": 1, "has_user_namespace": True},
        {"gpus": 1, "has_channels": True},
    ],
    ids=str,
)
async def test_a_container_at_risk_keeps_all_cpus_and_is_reported(node, kind):
    async with node.serving("exclusive", nri={"memory": True}) as served:
        await node.launch("early", cpus=2)
        made = await node.launch("gpu", **kind)
        await node.databases()
        assert await reported(served) == [("gpu", "gpu-at-risk")]
        assert "gpu" not in [one["pod"] for one in (await page(served))["containers"]]
        await served.shows(1, METRIC, reason="gpu-at-risk")
    for mode in ("exclusive", "follow"):
        async with node.serving(mode):
            assert (node.now(made).cpus, node.now(made).mems, made.gpus.allowed) == ("", "", set())
    assert made.id not in node.runtime.updated


@pytest.mark.parametrize(
    "kind",
    [
        {"visible": "all"},
        {"visible": "all", "sandbox": STATEFUL_SET},
        {"visible": "all", "sandbox": DAEMON_SET, "allowed": frozenset({(ANY, ANY)})},
        {"visible": "all", "sandbox": DAEMON_SET, "path": CGROUPFS},
        {"visible": "void", "sandbox": DAEMON_SET},
        {"visible": "GPU-1", "allowed": frozenset({(195, 0)})},
    ],
    ids=str,
)
async def test_a_safe_container_leaves_exclusive_cpus_and_gets_no_device(node, kind):
    before = await node.launch("before", **kind)
    async with node.serving("exclusive") as served:
        after = await node.launch("after", **kind)
        shared = ALL - await node.databases()
        assert node.cpus(before) == node.cpus(after) == shared
        assert after.gpus.allowed == kind.get("allowed", set())
        assert await reported(served) == []


@pytest.mark.parametrize("owner", ["DaemonSet", "ReplicaSet", ""])
async def test_without_the_label_the_owner_shows_a_daemon_set(node, owner):
    """Each of these pods was created with its node's name."""
    metadata = {"namespace": "default", "name": "gpu", "uid": "uid-gpu"}
    metadata["managedFields"] = [{"fieldsV1": {"f:spec": {"f:nodeName": {}}}}]
    metadata["ownerReferences"] = [{"kind": owner, "name": "o", "uid": "o", "controller": True}] * bool(owner)
    api = FakeApiServer()
    api.put({"metadata": metadata, "spec": {"nodeName": NODE, "containers": [{"name": "main"}]}})
    with api.serving():
        async with node.serving("exclusive", env=env_of(node.site, api)) as served:
            await until(lambda: served.knows("gpu"))
            await node.launch("gpu", visible="all", sandbox={"uid": "uid-gpu"})
            assert await reported(served) == [("gpu", "gpu-at-risk")] * (owner == "DaemonSet")


def manifest(**env_by_container):
    containers = [{"name": name, "env": env} for name, env in env_by_container.items()]
    metadata = {"namespace": "default", "name": "gpu", "uid": "uid-gpu"}
    return {"metadata": metadata, "spec": {"nodeName": NODE, "containers": containers}}


async def launch_with_sidecar(node):
    """Both containers have the value ``all``, as every CUDA image does."""
    main = await node.launch("gpu", visible="all", sandbox={"uid": "uid-gpu"})
    sandbox = node.runtime.pods[main.pod_id]
    return main, await node.start(sandbox, "sidecar", size(0), gpus=main.gpus, cgroups_path=SYSTEMD)


@pytest.mark.parametrize("source", [{"value": "all"}, {"valueFrom": {"configMapKeyRef": {"key": "gpus"}}}])
@pytest.mark.parametrize("order", ["daemon, spec, pod", "spec, pod, daemon", "daemon, pod", "pod, daemon"])
async def test_only_the_container_whose_manifest_sets_all_gets_no_update(node, order, source):
    """Where the order lacks the spec, it arrives only after the databases."""
    api = FakeApiServer()
    spec = manifest(main=[{"name": "NVIDIA_VISIBLE_DEVICES", **source}], sidecar=[{"name": "OTHER"}])
    if "spec" in order:
        api.put(spec)
    if not order.startswith("daemon"):
        main, sidecar = await launch_with_sidecar(node)
    with api.serving():
        async with node.serving("exclusive", env=env_of(node.site, api)) as served:
            if order.startswith("daemon"):
                main, sidecar = await launch_with_sidecar(node)
            exclusive = await node.databases()
            api.put(spec)
            await until(lambda: node.cpus(sidecar) == ALL - exclusive)
            degraded = (await page(served))["degraded"]
            assert [(one["container"], one["reason"]) for one in degraded] == [("main", "gpu-at-risk")]
            if "spec" in order:
                assert len(served.log.events("a container lacks its CPUs or memory")) == 1
    assert main.id not in node.runtime.updated


async def test_a_limit_of_the_pod_that_fits_keeps_its_container_beside_its_gpu(node):
    api, spec = FakeApiServer(), manifest(main=[])
    spec["spec"]["resources"] = {"requests": {"cpu": "1"}, "limits": {"cpu": "2"}}
    api.put(spec)
    with api.serving():
        async with node.serving("exclusive", env=env_of(node.site, api)) as served:
            await until(lambda: served.node.services.cluster.specs.pods)
            exclusive = await node.databases()
            made = await node.launch("gpu", gpus=1, cpus=2, sandbox={"uid": "uid-gpu"}, path=CGROUPFS)
            [numa] = node.numa_nodes("gpu")
            assert node.cpus(made) == set(range(8 * numa, 8 * numa + 8)) - exclusive


async def test_follow_returns_all_cpus_to_a_container_whose_spec_arrives_late(node):
    api = FakeApiServer()
    async with node.serving("exclusive"):
        exclusive = await node.databases()
        main, sidecar = await launch_with_sidecar(node)
    assert node.cpus(sidecar) == ALL - exclusive
    with api.serving():
        async with node.serving("follow", env=env_of(node.site, api)) as served:
            assert await reported(served) == [("gpu", "gpu-at-risk")] * 2
            api.put(manifest(main=[{"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"}], sidecar=[]))
            await until(lambda: node.cpus(sidecar) == ALL)
            assert await reported(served) == [("gpu", "gpu-at-risk")]
    assert main.id not in node.runtime.updated


async def test_an_exporter_is_safe_on_a_node_without_gpus(node):
    node.site.resources = ()
    for gpu in [*node.site.host.tree.path("proc/driver/nvidia/gpus").iterdir()]:
        node.site.host.remove(gpu.name)
    node.site.host.tree.remove("proc/driver/nvidia")
    async with node.serving("exclusive"):
        made = await node.launch("exporter", visible="all", sandbox=DAEMON_SET)
        assert (await node.databases()).isdisjoint(node.cpus(made))


async def test_the_variable_opens_no_gpu_of_another_pod(node):
    async with node.serving("exclusive"):
        owner = await node.launch("owner", gpus=1)
        for gpus in (0, 1):
            made = await node.launch(f"other-{gpus}", gpus=gpus, visible=owner.gpus.visible)
            assert made.gpus.allowed == set()


@pytest.mark.parametrize(("mode", "cpus"), [("follow", 0), ("exclusive", 0), ("exclusive", 2)])
async def test_a_running_container_is_pinned_only_by_its_restart(node, mode, cpus):
    async with node.site.serving():
        made = await node.launch("gpu", gpus=1, cpus=cpus)
    async with node.serving(mode) as served:
        assert await reported(served) == [("gpu", "gpu-at-risk")]
        assert (await page(served))["containers"] == []
        assert not served.log.events("pinned")
        await served.shows(1, METRIC, reason="gpu-at-risk")
        await node.runtime.stop_container(made.id)
        sandbox = node.runtime.pods[made.pod_id]
        again = await node.start(sandbox, "main", size(cpus), gpus=made.gpus, cgroups_path=SYSTEMD)
        assert len(node.cpus(again)) == (cpus or 8)
        assert await reported(served) == []
    assert not node.runtime.updated


async def test_exclusive_cpus_change_only_with_the_containers_own_resize(node):
    async with node.serving("exclusive"):
        made = await node.launch("mig", visible="MIG-1", cpus=2)
    async with node.serving("exclusive") as served:
        assert (len(node.cpus(made)), await reported(served), node.runtime.updated) == (2, [], set())
        await node.runtime.update_container(made.id, size(6))
        assert (len(node.cpus(made)), await reported(served)) == (6, [])
        await node.runtime.update_container(made.id, size(1.5))
        assert (node.cpus(made), await reported(served)) == (ALL, [("mig", "gpu-at-risk")])


async def test_the_removal_reports_a_container_that_cannot_return_its_cpus(node):
    async with node.serving("exclusive"):
        made = await node.launch("mig", visible="MIG-1", cpus=2)
    async with node.serving("follow") as served:
        assert await reported(served) == [("mig", "gpu-at-risk")]
    assert made.id not in node.runtime.updated


async def test_follow_pins_a_new_container_but_sends_it_no_changed_cpus(node):
    async with node.serving("follow", rescanInterval="1s") as served:
        made = await node.launch("gpu", gpus=1)
        cpus = node.cpus(made)
        assert len(cpus) == 8
        online = ",".join(map(str, sorted(ALL - {max(cpus)})))
        node.site.host.tree.file("sys/devices/system/cpu/online", online)
        await until(lambda: served.log.events("a container lacks its CPUs or memory"))
        await node.launch("next")
        assert await reported(served) == [("gpu", "gpu-at-risk")]
    assert made.id not in node.runtime.updated
