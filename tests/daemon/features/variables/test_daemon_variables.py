"""The variables in each order of the kubelet's calls, through NRI, and after failures."""

import asyncio
import io
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import permutations

import grpc
import pytest
from cluster_site import NODE, connected, env_of, known
from daemon_site import GPU, MACHINE, SOURCES, VF, Site, http_anywhere, pod, until
from demo.emulator.smallplugin import SmallPlugin, device
from doubles import shared_rdma
from doubles.host import FakeHost
from doubles.runtime import FakeRuntime
from doubles.shared_rdma import SHARED, SHARES, SharedRdmaPlugin
from dra_objects import PCI, claim, entry, resource_slice
from expected_variables import expected, install_with_rdma, ours, ports_of
from nri_site import PATIENT_RUNTIME, Node
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.nri import answers
from numaplace.adapters.nri.api import nri_pb2 as nri
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.daemon.features.variables import feature
from numaplace.daemon.features.variables.hardware import Hardware
from numaplace.demo.emulator import ContainerSpec, KubeletEmulator
from servers import XE9680

PORTS = ports_of(XE9680)
OMITTED = "numaplace_variables_omitted_total"
ONLY_GPUS = [{"name": GPU, **SOURCES[GPU]}]


@pytest.fixture
async def site(root, monkeypatch):
    monkeypatch.setattr(answers, "LONGEST_SECONDS", 10.0)
    host = FakeHost(root / "host")
    for node in (0, 1):
        host.numa_node(node, cpus=f"{node * 8}-{node * 8 + 7}", memory_bytes=32 << 30)
    functions = install_with_rdma(host, XE9680, vfs=2)
    async with KubeletEmulator(
        root, replace(MACHINE, static_cpus=False, static_memory=False), seed=7
    ) as kubelet:
        made = Site(root, host, kubelet, {id_: one.numa for id_, one in functions.items()}, pods_api=True)
        made.functions = functions
        yield made


def given(admission, container="main"):
    """Merge the responses. The kubelet would take a random one of two values, so they must agree."""
    merged = {}
    for edits in admission.edits[container].values():
        for name, value in ours(edits.env).items():
            assert merged.setdefault(name, value) == value
    return merged


def right(site, admission, container="main", *, nics=None):
    held = admission.containers[container]
    return expected(site.root / "host", held[GPU], held.get(VF, ()) if nics is None else nics)


def announce(api, name, *, container, **spec):
    metadata = {"namespace": "default", "name": name, "uid": f"uid-{name}"}
    spec |= {"nodeName": NODE, "containers": [{"name": "main", **container}]}
    api.put({"metadata": metadata, "spec": spec})


async def command(site, *argv):
    console = Console(
        out=io.StringIO(), err=io.StringIO(), env={"NUMAPLACE_CONFIG": str(site.root / "config.yaml")}
    )
    await asyncio.to_thread(main, argv, console)
    return console.out.getvalue() or console.err.getvalue()


@asynccontextmanager
async def shared_plugin(site, nics, directory=None, **options):
    plugin = SharedRdmaPlugin(
        directory or site.kubelet.device_plugins_dir, site.host.roots.sysfs, nics, **options
    )
    with plugin.serving():
        await asyncio.to_thread(plugin.register)
        await site.kubelet.wait_registered(shared_rdma.SHARED, count=SHARES)
        yield plugin


async def test_each_container_has_its_own_values_in_either_order(site):
    containers = tuple(ContainerSpec(name, {GPU: 2, VF: 2}) for name in "ab")
    async with site.serving(variables=True) as served:
        for number, order in enumerate(permutations((GPU, VF))):
            spec = pod(f"p{number}", containers=(*containers, ContainerSpec("vf", {VF: 1})))
            admission = await site.kubelet.admit(spec, resource_order=order)
            assert [given(admission, name) for name in "ab"] == [
                right(site, admission, name) for name in "ab"
            ]
            assert given(admission, "vf") == {}
        assert not served.count(OMITTED)


async def test_they_are_off_by_default(site):
    async with site.serving():
        assert given(await site.admit("p", {GPU: 1, VF: 1})) == {}


async def test_two_gpu_resources_form_one_list_and_a_plugins_own_variable_stays(site):
    other = "example.com/gpu"
    declared = {"id": "x", "kind": "gpu", "numaNode": 1, "pciPath": ["pci0000:00", "0000:00:01.0"]}
    file = site.write({"devices": [{**declared, "env": {"NUMAPLACE_GPU_CPUS": "9"}}]}, "devices.yaml")
    async with site.serving(
        variables=True, resources=[*ONLY_GPUS, {"name": other, "declared": {"file": str(file)}}]
    ):
        for number, order in enumerate(permutations((GPU, other))):
            admission = await site.admit(f"p{number}", {GPU: 1, other: 1}, resource_order=order)
            found = given(admission)
            assert (found["PCI"], found["CPUS"]) == (f"0000:00:01.0 {right(site, admission)['PCI']}", "9")
            await site.kubelet.remove(("default", f"p{number}"))


@pytest.mark.parametrize("form", ["plain", "cdi", "redirected"])
async def test_the_first_pod_with_a_shared_rdma_device_gets_its_nics(site, form):
    directory = site.root / "np/device-plugins" if form == "redirected" else None
    relay = {"directory": str(directory), "accept": [SHARED]} if directory else {}
    async with (
        site.serving(variables=True, relay=relay) as served,
        shared_plugin(site, PORTS, directory, cdi=form == "cdi") as plugin,
    ):
        for number, order in enumerate(permutations((GPU, SHARED))):
            admission = await site.admit(f"p{number}", {GPU: 2, SHARED: 1}, resource_order=order)
            assert given(admission) == right(site, admission, nics=PORTS)

        plugin.nics = PORTS[:2]
        [state] = site.host.roots.sysfs.glob(f"bus/pci/devices/{PORTS[0]}/infiniband/*/ports/1/state")
        state.write_text("1: DOWN\n")
        admission = await site.admit("later", {GPU: 4, SHARED: 1}, resource_order=(GPU, SHARED))
        assert given(admission)["NIC_PCI"].split() == [PORTS[1]] * 4
        assert not served.count(OMITTED)


async def test_an_excluded_plugin_is_not_called(site):
    relay = {"attach": True, "exclude": ["rdma/*"]}
    async with shared_plugin(site, PORTS) as plugin, site.serving(variables=True, relay=relay):
        admission = await site.admit("p", {GPU: 1, SHARED: 1})
    assert given(admission) == right(site, admission)
    assert len(plugin.calls) == 1


async def test_the_hosts_network_gives_its_ports_and_only_a_privileged_container_their_rdma_names(site, api):
    site.pods_api = False
    async with connected(site, api, variables=True, resources=ONLY_GPUS) as served:
        for name, on_host, privileged, absent in (
            ("both", True, True, ()),
            ("host", True, False, ("NIC_RDMA",)),
            ("privileged", False, True, ("NIC_PCI", "NIC_RDMA")),
        ):
            container = {"resources": {"limits": {GPU: "2"}}, "securityContext": {"privileged": privileged}}
            announce(api, name, container=container, hostNetwork=on_host)
            await known(served, name)
            admission = await site.admit(name, {GPU: 2})
            full = right(site, admission, nics=PORTS)
            assert given(admission) == {key: full[key] for key in full if key not in absent}


async def test_a_containers_own_vfs_come_before_the_hosts_network(site, api):
    site.pods_api = False
    async with connected(site, api, variables=True) as served:
        announce(api, "p", container={"resources": {"limits": {GPU: "2", VF: "2"}}}, hostNetwork=True)
        await known(served, "p")
        admission = await site.admit("p", {GPU: 2, VF: 2})
    assert given(admission) == right(site, admission)


async def test_each_gpu_lists_its_vf_and_a_shared_nic_of_another_network(site):
    async with site.serving(variables=True), shared_plugin(site, PORTS[-1:]):
        admission = await site.admit("p", {GPU: 2, VF: 2, SHARED: 1})
    vfs = right(site, admission)["NIC_PCI"].split()
    assert given(admission)["NIC_PCI"].split() == [f"{vf},{PORTS[-1]}" for vf in vfs]


async def test_a_call_that_two_containers_may_wait_for_gets_no_nics(site, api):
    """By its spec, the first pod still waits for a GPU. Only that pod may use the host's NICs."""
    site.pods_api = False
    async with connected(site, api, variables=True, resources=ONLY_GPUS) as served:
        for name, amounts in (("first", {}), ("second", {GPU: 1})):
            announce(api, name, container={"resources": {"limits": {GPU: "1"}}}, hostNetwork=name == "first")
            await known(served, name)
            admission = await site.admit(name, amounts)
        assert given(admission) == right(site, admission, nics=())
        assert served.count(OMITTED, reason="container-unknown") == 1


@pytest.mark.parametrize("has_file", [False, True])
async def test_a_flat_bus_gives_all_near_nics_unless_a_topology_file_has_the_pairs(site, has_file):
    gpus, nics = ["0001:00:00.0", "0002:00:00.0"], ["0101:00:00.0", "0102:00:00.0"]
    switches = ""
    for number, (gpu, nic) in enumerate(zip(gpus, nics[::-1], strict=True)):
        for address in (gpu, nic):
            site.host.put_below(address, f"pci{address[:7]}")
        site.host.gpu("amd", gpu, numa=0)
        site.host.pf(nic, f"ib{number}", numa=0)
        site.host.rdma(nic)
        inside = f'<pci busid="{gpu}" class="0x030200"/><pci busid="{nic}" class="0x020700"/>'
        switches += f'<pci busid="ffff:ff:0{number}.0" class="0x060400">{inside}</pci>'
    file = site.root / "topology.xml"
    file.write_text(f'<system version="1"><cpu numaid="0">{switches}</cpu></system>')
    host = site.document()["host"] | {"topologyFile": str(file) if has_file else ""}
    resources = [{"name": "amd.com/gpu", "gpu": {"vendor": "amd"}}]
    async with shared_plugin(site, nics), site.serving(variables=True, resources=resources, host=host):
        found = given(await site.admit("p", {"amd.com/gpu": 2, SHARED: 1}))
    assert found["NIC_PCI"].split() == (nics[::-1] if has_file else [",".join(nics)] * 2)


async def test_without_a_spec_the_nics_are_absent_and_doctor_says_so(site):
    site.pods_api = False
    async with site.serving(variables=True, http=http_anywhere()):
        admission = await site.admit("p", {GPU: 2, VF: 2})
        await site.admit("next", {GPU: 2, VF: 2})
        findings = json.loads(await command(site, "doctor", "-o", "json"))["findings"]
    assert given(admission) == right(site, admission, nics=())
    [finding] = (one for one in findings if one["code"] == "variables-omitted")
    assert "container-unknown: 4 " in str(finding)


@pytest.mark.parametrize("reason", ["error", "deadline"])
async def test_a_failure_is_counted_and_the_pod_keeps_the_other_variables(site, monkeypatch, reason):
    async def fail(*_):
        if reason == "error":
            raise RuntimeError("a bug")
        await asyncio.Event().wait()

    async with site.serving(variables=True, rescanInterval="1h") as served:
        await site.admit("first", {GPU: 1})
        monkeypatch.setattr(Hardware, "nics", fail)
        if reason == "deadline":
            monkeypatch.setattr(feature.VariablesFeature, "_limit_seconds", 0.05)
        admission = await site.admit("p", {GPU: 1, VF: 1}, resource_order=(VF, GPU))
        assert served.count(OMITTED, reason=reason)
    assert given(admission) == right(site, admission, nics=())


async def test_a_plugins_error_still_reaches_the_kubelet(site):
    request = pb.AllocateRequest(container_requests=[pb.ContainerAllocateRequest(devices_ids=["none"])])
    async with site.serving(variables=True) as served, site.plugin(GPU) as stub:
        with pytest.raises(grpc.RpcError, match="NOT_FOUND"):
            await stub.Allocate(request)
        assert not served.count(OMITTED)


async def create(runtime, name, uid, env):
    """Return the adjustment of a new container with these variables, and one that is not UTF-8."""
    items = [b"RAW=\xff", *(f"NUMAPLACE_GPU_{key}={value}".encode() for key, value in env.items())]
    request = nri.ContainerRequest(
        pod=nri.PodSandbox(id=name, namespace="default", name=name, uid=uid),
        container=nri.Container(id=f"{name}-{len(env)}", pod_sandbox_id=name, name="main", env=items),
    )
    response = await runtime.send("CreateContainer", request.SerializeToString())
    return nri.CreateContainerResponse.FromString(response).adjust


def added(adjustment):
    return ours({one.key: one.value for one in adjustment.env})


@pytest.mark.parametrize("rdma_mode", ["shared", "exclusive"])
async def test_nri_adds_the_nics_of_a_plugin_that_is_not_relayed(site, rdma_mode):
    """In RDMA's exclusive mode, the sandbox has taken the RDMA devices before the container is created."""
    node = Node(site, FakeRuntime(site.root / "nri.sock", PATIENT_RUNTIME))
    vfs = [device(site.host.vf(port, 0)) for port in PORTS]
    async with (
        node.runtime.running(),
        node.serving(variables=True, resources=ONLY_GPUS) as served,
        SmallPlugin(site.kubelet.device_plugins_dir, VF, vfs) as plugin,
    ):
        await plugin.register()
        await site.kubelet.wait_registered(VF, count=len(vfs))
        admission = await site.admit("p", {GPU: 8, VF: 8}, resource_order=(GPU, VF))
        early, full = given(admission), right(site, admission)
        assert early == right(site, admission, nics=())
        assert not served.count(OMITTED)
        node.sandbox(pod("p"), admission)
        for port in PORTS if rdma_mode == "exclusive" else ():
            site.host.tree.remove(f"{site.host.tree.pci(site.host.vf(port, 0))}/infiniband")
        assert added(await create(node.runtime, "p", admission.uid, early)) == {
            name: full[name] for name in ("NIC_PCI", "NIC_RDMA")
        }
        assert added(await create(node.runtime, "p", admission.uid, {"IDS": "others"})) == {}
        assert added(await create(node.runtime, "p", "the-uid-of-a-successor", {})) == {}


async def test_without_nri_such_nics_are_known_only_if_they_come_first(site):
    vfs = [device(site.host.vf(port, 0)) for port in PORTS]
    async with (
        site.serving(variables=True, resources=ONLY_GPUS) as served,
        SmallPlugin(site.kubelet.device_plugins_dir, VF, vfs) as plugin,
    ):
        await plugin.register()
        await site.kubelet.wait_registered(VF, count=len(vfs))
        first = await site.admit("first", {GPU: 1, VF: 1}, resource_order=(VF, GPU))
        assert (given(first)["NIC_PCI"],) == first.containers["main"][VF]
        last = await site.admit("last", {GPU: 1, VF: 1}, resource_order=(GPU, VF))
        assert given(last) == right(site, last, nics=())
        assert served.count(OMITTED) == served.count(OMITTED, reason="not-relayed") == 1


async def test_nri_describes_claimed_devices_and_still_pins(site, api):
    node = Node(site, FakeRuntime(site.root / "nri.sock", PATIENT_RUNTIME))
    [uuid], vf = [id_ for id_, one in site.functions.items() if one.name == "G5"], site.host.vf(PORTS[5], 1)
    api.put(resource_slice([entry("gpu-5", {PCI: site.functions[uuid].path[-1]})]))
    api.put(resource_slice([entry("vf", {PCI: vf})], name="nics", driver="dra.net"))
    api.put(claim("gpu", {"gpu": "gpu-5"}))
    api.put(claim("nic", {"nic": "vf"}, driver="dra.net"))
    claims = [{"name": name, "resourceClaimName": name} for name in ("gpu", "nic")]
    announce(
        api,
        "p",
        container={"resources": {"claims": [{"name": "gpu"}, {"name": "nic"}]}},
        resourceClaims=claims,
    )
    async with (
        node.runtime.running(),
        node.serving(variables=True, resources=[], wait=False, env=env_of(site, api)) as served,
    ):
        await until(lambda: served.knows("p"))
        adjustment = await create(node.runtime, "p", "uid-p", {})
    assert added(adjustment) == expected(site.root / "host", [uuid], [vf]) | {"IDS": "gpu-5"}
    assert adjustment.linux.resources.cpu.cpus == "8-15"


async def test_simulate_and_explain_show_the_daemons_values(site):
    async with site.serving(variables=True, strategy="most-allocated"):
        found = given(await site.admit("p", {GPU: 8, VF: 8}))
    bus = site.host.roots.sysfs / "bus/pci/devices"
    devices = [
        {
            "resource": GPU if one.letter == "G" else VF,
            "ids": [id_],
            "numa": one.numa,
            "pciPath": one.path,
            "rdmaNames": [rdma.name for rdma in bus.glob(f"{id_}/infiniband/*")],
        }
        for id_, one in site.functions.items()
    ]
    scenario = {
        "node": {"numaNodes": [{"id": 0, "cpus": "0-7"}, {"id": 1, "cpus": "8-15"}], "devices": devices},
        "placement": {"goal": "pack"},
        "steps": [{"create": {"name": "p", "containers": [{"name": "main", GPU: 8, VF: 8}]}}],
    }
    file = str(site.write(scenario, "scenario.yaml"))
    [step] = json.loads(await command(site, "simulate", file, "-o", "json"))["steps"]
    assert ours(step["containers"][0]["variables"]) == found
    assert f"  NUMAPLACE_GPU_NIC_RDMA={found['NIC_RDMA']}\n" in await command(site, "explain", file)

    site.write(scenario | {"placement": {"goal": "pack", "variables": False}}, "scenario.yaml")
    assert "NUMAPLACE_GPU" not in await command(site, "explain", file)
    devices[0]["rdmaNames"] = ["a", "b"]
    site.write(scenario, "scenario.yaml")
    assert "rdmaNames: expected one name for each device (1), not 2" in await command(site, "simulate", file)


@pytest.mark.parametrize("name", ["gpu_direct", "fabric"])
async def test_the_rdma_shared_plugin_is_known_under_any_name(site, monkeypatch, name):
    monkeypatch.setattr(shared_rdma, "SHARED", resource := f"example.com/{name}")
    monkeypatch.setattr(shared_rdma, "_SOCKET", f"{name}.sock")
    async with site.serving(variables=True) as served, shared_plugin(site, PORTS):
        admission = await site.admit("p", {GPU: 2, resource: 1}, resource_order=(resource, GPU))
        assert given(admission) == right(site, admission, nics=PORTS)
        assert not served.count(OMITTED)


async def test_a_word_in_a_name_makes_no_entry(site):
    name = "example.com/gpu_license"
    async with (
        site.serving(variables=True) as served,
        SmallPlugin(site.kubelet.device_plugins_dir, name, [device("seat", [0])]) as plugin,
    ):
        await plugin.register()
        await site.kubelet.wait_registered(name, count=1)
        served.poller.refresh_allocatable()
        await until(lambda: name in served.node.services.state.now.located)
        admission = await site.admit("p", {GPU: 1, name: 1}, resource_order=(name, GPU))
        assert given(admission) == {}
        assert served.count(OMITTED) == 1


async def test_the_vfs_of_a_plugin_that_has_just_registered_count_under_any_name(site):
    name = "nvidia.com/compute"
    vf = next(id_ for id_, one in site.functions.items() if one.letter == "N")
    site.poll_seconds = 60
    async with (
        site.serving(variables=True, resources=ONLY_GPUS),
        shared_plugin(site, PORTS[-1:]),
        SmallPlugin(site.kubelet.device_plugins_dir, name, [device(vf, [0])]) as plugin,
    ):
        await plugin.register()
        await site.kubelet.wait_registered(name, count=1)
        admission = await site.admit("p", {GPU: 1, name: 1, SHARED: 1}, resource_order=(name, SHARED, GPU))
    assert set(given(admission)["NIC_PCI"].split(",")) == {vf, PORTS[-1]}
