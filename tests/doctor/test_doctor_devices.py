"""NUMA nodes and devices that are not as they should be."""

from collections.abc import Callable
from dataclasses import replace

import pytest
from demo.emulator.smallplugin import SmallPlugin, device
from doctor_site import GPU_ONLY, VF_ONLY, Patient, Report
from doubles.host import FakeHost
from numaplace.core.model.device import Device
from numaplace.core.model.located import locate
from numaplace.core.model.topology import NumaTopology
from numaplace.doctor.checks.table import examine
from numaplace.doctor.facts import DaemonFact, Sample
from numaplace.doctor.findings import Level

PF = "0000:1b:00.0"
GPU = "0000:50:00.0"


async def test_firmware_that_does_not_say_the_numa_node(running: Patient) -> None:
    running.host.set_numa(GPU, -1)
    report = await running.examine()
    found = report.warning("numa", "devices-without-numa-node", "nvidia.com/gpu: 1 of 8", "is -1")
    assert "firmware" in found.advice


@pytest.mark.parametrize(("reported", "warned"), [(-1, False), (7, True)])
async def test_the_only_numa_node_need_not_be_reported(patient, reported, warned):
    patient.host.set_numa(GPU, reported)
    facts = replace(await patient.facts(), topology=NumaTopology((0,), {0: frozenset(range(16))}))
    assert bool(Report(examine(facts)).with_code("numa", "devices-without-numa-node")) == warned


async def test_a_numa_node_that_does_not_exist(running: Patient) -> None:
    running.host.set_numa(GPU, 7)
    report = await running.examine()
    found = report.warning("numa", "devices-without-numa-node", "1 of 8", "is 7", "0, 1")
    assert "offline" in found.advice
    assert not report.of("devices", Level.WARNING)


async def test_all_devices_on_one_node(running: Patient) -> None:
    for slot in range(4):
        running.host.set_numa(f"0000:6{slot}:00.0", 0)
    report = await running.examine()
    assert (
        "selectors"
        in report.warning("numa", "devices-on-one-numa-node", "nvidia.com/gpu", "NUMA node 0").advice
    )


async def test_a_node_without_devices_is_no_trouble(running: Patient) -> None:
    running.host.numa_node(2, cpus="", memory_bytes=1 << 30)
    report = await running.examine()
    report.one("numa", Level.OK, "devices-spread", "intel.com/vf", "2 NUMA nodes", "none on NUMA 2")
    report.one("numa", Level.OK, "numa-nodes-found", "3 NUMA nodes", "without CPUs: 2")


async def test_a_sysfs_without_numa(running: Patient) -> None:
    host = {name: str(running.site.root / "host" / name) for name in ("devfs", "procfs")}
    empty = running.site.root / "empty"
    (empty / "bus/pci/devices").mkdir(parents=True)
    report = await running.examine(host={"sysfs": str(empty), **host})
    assert "host.sysfs" in report.warning("numa", "no-numa-nodes").advice
    assert "sriov_numvfs" in report.problem("devices", "no-devices", "intel.com/vf").advice


async def test_no_sysfs_at_all(running: Patient) -> None:
    report = await running.examine(host={"sysfs": str(running.site.root / "nothing")})
    assert "host.sysfs" in report.problem("devices", "scan-failed", "intel.com/vf").advice


async def test_a_selector_that_matches_nothing(running: Patient) -> None:
    resources = [{"name": "intel.com/vf", "sriov": {"pfNames": ["ens9"]}}]
    report = await running.examine(resources=resources)
    found = report.problem("devices", "no-devices", "intel.com/vf", "[ens9]")
    assert "selectors" in found.advice
    report.warning("devices", "scan-warning", "ens9", "ens0, ens1")


def no_iommu(host: FakeHost) -> None:
    vf = host.vf(PF, 0)
    host.bind(vf, "vfio-pci")
    host.tree.remove(f"{host.tree.pci(vf)}/iommu_group")


def no_uio(host: FakeHost) -> None:
    vf = host.vf(PF, 0)
    host.bind(vf, "igb_uio")
    for number in range(4):
        host.tree.remove(f"{host.tree.pci(vf)}/uio/uio{number}")


def nvidia_facts(host: FakeHost, **facts: str) -> None:
    lines = {"GPU UUID": "GPU-1", "Device Minor": "0"} | {
        key.replace("_", " "): text for key, text in facts.items()
    }
    text = "\n".join(f"{key}: {value}" for key, value in lines.items())
    host.tree.file(f"proc/driver/nvidia/gpus/{GPU}/information", text)


def mig(host: FakeHost) -> None:
    host.tree.file("proc/driver/nvidia/capabilities/gpu0/mig/gi1/access", "")


ANY_VF = [{"name": "intel.com/vf", "sriov": {}}]
RDMA = [{"name": "intel.com/vf", "sriov": {"rdma": True}}]
SPOILT = {
    "unbound": (ANY_VF, lambda host: host.bind(host.vf(PF, 0), None), "no driver is bound", "driverctl"),
    "no IOMMU": (ANY_VF, no_iommu, "without an IOMMU group", "intel_iommu=on"),
    "no UIO": (ANY_VF, no_uio, "without a userspace I/O device", "load the driver igb_uio"),
    "rdma": (RDMA, lambda host: None, "it has no RDMA device", "irdma"),
    "no UUID": (
        GPU_ONLY,
        lambda host: nvidia_facts(host, GPU_UUID="GPU-????????"),
        "no UUID yet",
        "nvidia-persistenced",
    ),
    "excluded": (GPU_ONLY, lambda host: nvidia_facts(host, GPU_Excluded="Yes"), "excluded", "NVreg_Excluded"),
    "off the bus": (
        GPU_ONLY,
        lambda host: host.tree.remove(f"proc/driver/nvidia/gpus/{GPU}/information"),
        "does not list it",
        "dmesg",
    ),
    "MIG": (GPU_ONLY, mig, "in MIG mode", "vendor's plugin"),
    "given to a VM": (
        GPU_ONLY,
        lambda host: host.bind(GPU, "vfio-pci"),
        "driver vfio-pci: needs nvidia",
        "load the driver (nvidia)",
    ),
    "without DRM": (
        [{"name": "amd.com/gpu", "gpu": {"vendor": "amd"}}],
        lambda host: host.pci(
            "0000:90:00.0", vendor="1002", device="74a1", pci_class="120000", numa=0, driver="amdgpu"
        ),
        "no DRM node yet",
        "dmesg",
    ),
    "shared by VFs": (
        [{"name": "intel.com/gpu", "gpu": {"vendor": "intel"}}],
        lambda host: host.tree.file(
            f"{host.tree.pci(host.gpu('intel', '0000:91:00.0', numa=0))}/sriov_numvfs", "2"
        ),
        "a PF with 2 VFs",
        "sriov_numvfs to 0",
    ),
}


@pytest.mark.parametrize("name", SPOILT)
async def test_devices_left_out(running: Patient, name: str) -> None:
    resources, spoil, reason, advice = SPOILT[name]
    spoil_host: Callable[[FakeHost], object] = spoil
    spoil_host(running.host)
    report = await running.examine(resources=resources)
    found = report.warning("devices", "devices-excluded", reason)
    assert advice in found.advice


async def test_devices_that_are_not_selected_are_no_trouble(running: Patient) -> None:
    resources = [{"name": "intel.com/vf", "sriov": {"pfNames": ["ens0#0-3"], "vendors": ["8086"]}}]
    report = await running.examine(resources=resources)
    assert not [one for one in report.worse_than_ok() if one.check == "devices"]


async def test_two_resources_with_the_same_device(running: Patient) -> None:
    resources = [
        {"name": "intel.com/vf", "sriov": {"drivers": ["iavf"]}},
        {"name": "intel.com/fast", "sriov": {"pfNames": ["ens0"]}},
    ]
    report = await running.examine(resources=resources)
    found = report.warning(
        "devices", "selectors-overlap", "8 devices", "intel.com/fast", "intel.com/vf keeps"
    )
    assert "exclude each other" in found.advice


async def test_a_declared_device_that_is_ill_and_one_without_a_node(running: Patient) -> None:
    file = running.site.root / "widgets.yaml"
    file.write_text("devices:\n- {id: a, numaNode: 0, healthy: false}\n- {id: b}\n- {id: c, numaNode: 1}\n")
    resources = [{"name": "example.com/widget", "declared": {"file": str(file)}}]
    report = await running.examine(resources=resources)
    found = report.warning("devices", "devices-unhealthy", "widget: 1 ")
    assert (found.detail, "repair" in found.advice) == ("a", True)
    assert "name one of 0, 1" in report.warning("numa", "devices-without-numa-node", "1 of 3").advice


async def test_a_device_that_the_kubelet_does_not_count(running: Patient) -> None:
    async with running.site.serving(resources=VF_ONLY):
        running.host.pf("0000:7b:00.0", "ens7", numa=0, vfs=1)
        report = await running.examine(resources=VF_ONLY)
    found = report.warning("devices", "devices-not-allocatable", "1 device")
    assert "run doctor again" in found.advice


async def test_a_whole_card_that_is_left_out_is_named_with_the_key(running):
    running.host.default_route("eno1")
    running.host.pf("0000:c1:00.0", "ens9", vfs=0)
    resource = {"name": "intel.com/vf", "sriov": {"vendors": ["8086"]}}
    report = await running.examine(resources=[resource])
    assert "wholeCards: true" in report.warning("devices", "devices-excluded", "0000:c1:00.0").advice
    resource["sriov"]["wholeCards"] = False
    report = await running.examine(resources=[resource])
    assert [finding for finding in report.worse_than_ok() if finding.check == "devices"] == []


@pytest.mark.parametrize(
    "resources", [GPU_ONLY, [{"name": "nvidia.com/gpu", "relay": {}}]], ids=["own", "relayed"]
)
@pytest.mark.parametrize("text", ['<system><cpu><pci busid="0000:10:1c.0"/></cpu></system>', "<system"])
async def test_a_topology_file_that_is_of_no_use_is_reported_once(running, resources, text):
    file = running.site.root / "topo.xml"
    file.write_text(text)
    host = running.site.document()["host"] | {"topologyFile": str(file)}
    report = await running.examine(resources=resources, host=host)
    report.warning("devices", "topology-file-invalid", str(file))


@pytest.mark.parametrize(
    ("resource", "id_", "closeness", "level"),
    [
        ("nvidia.com/gpu", "nvidia0/vgpu1", "auto", None),
        ("nvidia.com/gpu", "42", "auto", Level.WARNING),
        ("nvidia.com/gpu", "42", "off", None),
        ("nvidia.com/mig-1g.10gb", "MIG-3f45d38c", "auto", Level.WARNING),
        ("nvidia.com/GA102GL_A10", "42", "auto", Level.WARNING),
        ("nvidia.com/large", "42", "auto", Level.UNKNOWN),
        ("nvidia.com/large", "42", [["nvidia.com/large", "intel.com/vf"]], Level.WARNING),
        ("gpu.intel.com/i915_monitoring", "all", "auto", None),
    ],
)
async def test_ids_that_cannot_be_located_for_pairs(running, resource, id_, closeness, level):
    async with SmallPlugin(running.kubelet.device_plugins_dir, resource, [device(id_, [0])]) as plugin:
        await plugin.register()
        await running.kubelet.wait_registered(resource, count=1)
        report = await running.examine(
            resources=[*VF_ONLY, {"name": resource, "relay": {}}], closeness=closeness
        )
    found = [finding for finding in report.worse_than_ok() if finding.check == "devices"]
    expected = [(level, "pci-path-unknown", True)] * bool(level)
    assert [(finding.level, finding.code, id_ in finding.detail) for finding in found] == expected


@pytest.mark.parametrize(
    ("id_", "nodes", "warned"), [("0", None, False), ("0", [0], True), ("a", None, True)]
)
async def test_shared_rdma_devices_need_no_pci_path(running, id_, nodes, warned):
    resource = "rdma/shared_ib"
    async with SmallPlugin(running.kubelet.device_plugins_dir, resource, [device(id_, nodes)]) as plugin:
        await plugin.register()
        await running.kubelet.wait_registered(resource, count=1)
        report = await running.examine(
            resources=[*VF_ONLY, {"name": resource, "relay": {}}], closeness=[[resource, "intel.com/vf"]]
        )
    assert ("pci-path-unknown" in {finding.code for finding in report.worse_than_ok()}) == warned


@pytest.mark.parametrize(
    ("blocked", "metric", "warned"),
    [(True, None, True), (False, None, False), (False, 1, True), (True, 0, False)],
)
async def test_device_info_files_that_cannot_be_written(running, blocked, metric, warned):
    if blocked:
        (running.site.root / "devinfo").write_text("")
    facts = await running.facts()
    if metric is not None:
        sample = Sample("numaplace_device_info_failed", {"resource": "intel.com/vf"}, metric)
        facts = replace(facts, daemon=DaemonFact("http://127.0.0.1:9477", 200, "ready", samples=(sample,)))
    found = Report(examine(facts)).with_code("devices", "device-info-not-writable")
    assert [(finding.level, "devinfo" in finding.detail) for finding in found] == [
        (Level.WARNING, True)
    ] * warned


async def test_one_numa_node(patient):
    facts = await patient.facts(strategy="least-allocated")
    facts = replace(facts, topology=NumaTopology((0,), {0: frozenset(range(16))}), scans={})

    def with_gpus(*ids):
        located = {"nvidia.com/gpu": locate("nvidia.com/gpu", [Device(id_, ()) for id_ in ids])}
        return Report(examine(replace(facts, positions=replace(facts.positions, located=located))))

    assert "pack" in with_gpus("GPU-a", "GPU-b").one("numa", Level.OK, "one-numa-node").summary
    report = with_gpus("GPU-a::0", "GPU-a::1")
    assert "sub-NUMA" in report.warning("numa", "one-numa-node").advice
    report.one("steering", Level.OK, "one-numa-node")
