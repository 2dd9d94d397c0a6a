"""Where the devices of each source are on the PCI bus."""

from pathlib import Path
from typing import Any

import pytest
from doubles.host import FakeHost
from numaplace.adapters.host.data_direct import DataDirect
from numaplace.adapters.host.described import HostFunctions
from numaplace.adapters.host.functions_by_id import find_places, places_by_resource
from numaplace.adapters.host.places import PciPlaces, Place, topology_file_problems
from numaplace.adapters.host.switch_ports import SwitchPorts
from numaplace.adapters.host.topology_file import load_topology_file
from numaplace.adapters.host.vendor_numa import topology_file_lookup
from numaplace.core.model.located import locate
from numaplace.core.model.names import DeviceId
from numaplace.core.model.pci import DeviceKind, Level, level_between
from numaplace.core.variables.function import Function
from numaplace.util.errors import ConfigError

SWITCH = ("pci0000:15", "0000:15:01.0", "0000:16:00.0")
GPU, PF = "0000:18:00.0", "0000:19:00.0"


@pytest.fixture
def below_a_switch(host: FakeHost) -> FakeHost:
    host.put_below(GPU, *SWITCH, "0000:17:00.0")
    host.put_below(PF, *SWITCH, "0000:17:01.0")
    host.put_below("0000:19:00.1", *SWITCH, "0000:17:01.0")
    return host


def level(*scans: Any) -> Level:
    one, other = (next(iter(locate("example.com/x", scan.devices).sites.values())) for scan in scans)
    return level_between(one, other)


@pytest.mark.parametrize("vendor", ["nvidia", "amd", "intel"])
def test_a_gpu_and_a_vf_under_one_switch(vendor: str, below_a_switch: FakeHost, source: Any) -> None:
    below_a_switch.gpu(vendor, GPU, numa=0)
    below_a_switch.pf(PF, "ens1f0", numa=0, vfs=2)
    gpus, vfs = source("gpu", vendor=vendor).scan(), source("sriov").scan()
    assert [device.kind for device in (*gpus.devices, *vfs.devices)] == ["gpu", "nic", "nic"]
    assert {device.pci_path for device in vfs.devices} == {(*SWITCH, "0000:17:01.0", PF)}, "where their PF is"
    assert level(gpus, vfs) is Level.PIX


def test_a_subfunction_is_where_its_pf_is_and_has_its_own_rdma_device(below_a_switch: FakeHost) -> None:
    host, ids = below_a_switch, [DeviceId(f"mlx5_core.sf.{number}") for number in (2, 3, 4)]
    host.pf(PF, "ens1f0", numa=0)
    host.rdma(PF)
    for id_ in ids[:2]:
        host.tree.link(f"sys/bus/auxiliary/devices/{id_}", host.tree.directory(f"{host.tree.pci(PF)}/{id_}"))
    for name in ("infiniband/mlx5_7", "infiniband_verbs/uverbs7"):
        host.tree.directory(f"{host.tree.pci(PF)}/{ids[0]}/{name}")
    places = {id_: (place.path[-1], place.kind) for id_, place in find_places(host.roots, ids).items()}
    assert places == dict.fromkeys(ids[:2], (PF, DeviceKind.NIC))
    sysfs = host.roots.sysfs
    described = HostFunctions(
        host.roots, (0,), switch_ports=SwitchPorts(sysfs), data_direct=DataDirect(sysfs)
    )
    found = [
        (one.address, one.has_rdma, one.rdma_names) for one in described.completed([*map(Function, ids)])
    ]
    assert found == [(PF, True, ("mlx5_7",)), (PF, False, ()), ("", False, ())]


def test_vfs_of_both_ports_of_a_card_are_on_one_card(below_a_switch: FakeHost, source: Any) -> None:
    below_a_switch.pf(PF, "ens1f0", numa=0, vfs=2, vf_offset=0x80, vf_stride=2)
    below_a_switch.pf("0000:19:00.1", "ens1f1", numa=0, vfs=2, vf_offset=0x80, vf_stride=2)
    one, other = (source("sriov", pf_names=(name,)).scan() for name in ("ens1f0", "ens1f1"))
    assert level(one, other) is Level.CARD


def test_a_host_that_does_not_say_where_its_devices_are(host: FakeHost, source: Any) -> None:
    host.gpu("nvidia", GPU, numa=0)
    link = host.tree.path(f"sys/bus/pci/devices/{GPU}")
    folder = link.resolve()
    link.unlink()
    folder.rename(link)
    (gpu,) = source("gpu", vendor="nvidia").scan().devices
    assert (gpu.pci_path, gpu.nodes) == ((), (0,))


# As cloud images have it: the buses of GPUs and NICs are flat, the file has the switches.
CLOUD = """
<system version="1">
  <cpu numaid="0" affinity="0000ffff" arch="x86_64" vendor="AuthenticAMD" familyid="23" modelid="49">
    <pci busid="ffff:ff:01.0" class="0x060400" link_speed="16 GT/s" link_width="16">
      <pci busid="0000:18:00.0" class="0x030200" link_speed="16 GT/s" link_width="16"/>
      <pci busid="0000:19:00.0" class="0x020700" link_speed="16 GT/s" link_width="16"/>
      <pci busid="ffff:ff:02.0" class="0x060400">
        <pci busid="0000:1A:00.0" class="0x020700"><nic><net name="mlx5_2"/></nic></pci>
      </pci>
    </pci>
    <pci busid="0000:1b:00.0" class="0x020700"/>
  </cpu>
</system>
"""


@pytest.fixture
def file(host: FakeHost, tmp_path: Path) -> Path:
    found = tmp_path / "topo.xml"
    found.write_text(CLOUD)
    object.__setattr__(host.roots, "topology_file", found)
    return found


@pytest.mark.parametrize(
    ("pf", "expected"),
    [(PF, "PIX"), ("0000:1a:00.0", "PXB"), ("0000:1b:00.0", "PHB"), ("0000:1c:00.0", "NODE")],
)
def test_a_virtual_machine_with_a_topology_file(
    pf: str, expected: str, host: FakeHost, source: Any, file: Path
) -> None:
    host.gpu("nvidia", GPU, numa=0)
    host.pf(pf, "ib0", numa=0, vfs=1)
    assert level(source("gpu", vendor="nvidia").scan(), source("sriov").scan()) is Level[expected]


def test_an_unlisted_port_is_beside_function_0_of_its_card(host, source, file):
    host.gpu("nvidia", GPU, numa=-1)
    host.pf("0000:19:00.1", "ib1", numa=-1, vfs=1)
    vfs = source("sriov").scan()
    assert level(source("gpu", vendor="nvidia").scan(), vfs) is Level.PIX
    assert [(vf.pci_path[-1], vf.nodes) for vf in vfs.devices] == [("0000:19:00.1", (0,))]


@pytest.mark.parametrize(
    ("between", "expected"),
    [((), "PIX"), (("0000:17:00.0",), "PIX"), (("0000:17:00.0", "0000:20:00.0", "0000:21:00.0"), "PXB")],
)
def test_an_unlisted_gpu_joins_the_nearest_listed_bridge(between, expected, host, source, file):
    host.put_below(GPU, *SWITCH, *between)
    host.gpu("nvidia", GPU, numa=-1)
    host.pf(PF, "ib0", numa=-1, vfs=1)
    tree = f'<pci busid="{SWITCH[1]}"><pci busid="{SWITCH[2]}"><pci busid="{PF}"/></pci></pci>'
    file.write_text(f'<system><cpu numaid="1">{tree}</cpu></system>')
    gpus = source("gpu", vendor="nvidia").scan()
    assert level(gpus, source("sriov").scan()) is Level[expected]
    assert (gpus.devices[0].nodes, topology_file_problems(host.roots)) == ((1,), ())


def test_entities_are_rejected_in_utf_16_too(file):
    file.write_text(f'<!DOCTYPE a [<!ENTITY b "c">]>{CLOUD}', encoding="utf-16")
    with pytest.raises(ConfigError, match="XML entities"):
        load_topology_file(file)


def test_a_bad_topology_file_is_said_and_changes_nothing(host: FakeHost, source: Any, file: Path) -> None:
    host.gpu("nvidia", GPU, numa=0)
    gpus = source("gpu", vendor="nvidia")
    before = gpus.scan()
    assert before.warnings == ()
    file.write_text("<system")
    after = gpus.scan()
    assert after.devices == before.devices
    assert str(file) in after.warnings[0]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "is not XML"),
        ("<system/>", "has no <pci busid=...> below a <cpu>"),
        ('<!DOCTYPE a [<!ENTITY b "c">]><system/>', "XML entities"),
        (None, "cannot be read"),
    ],
)
def test_topology_files_that_are_refused(text: str | None, says: str, tmp_path: Path) -> None:
    file = tmp_path / "topo.xml"
    if text is not None:
        file.write_text(text)
    with pytest.raises(ConfigError, match=says):
        load_topology_file(file)


def test_declared_devices_say_where_they_are(below_a_switch: FakeHost, source: Any, tmp_path: Path) -> None:
    below_a_switch.pf(PF, "ib0", numa=0, vfs=1)
    file = tmp_path / "hcas.yaml"
    file.write_text(
        f"- {{id: hca-0, numaNode: 0, pciAddress: {PF}}}\n"
        "- {id: hca-1, numaNode: 0, kind: nic, pciPath: [pci0000:15, 0000:15:01.0, 0000:16:00.0, b, c]}\n"
        "- {id: hca-2, numaNode: 0}\n"
    )
    devices = source("declared", resource="example.com/widget", file=file).scan().devices
    assert [(one.pci_path, one.kind) for one in devices] == [
        ((*SWITCH, "0000:17:01.0", PF), DeviceKind.NIC),
        ((*SWITCH, "b", "c"), DeviceKind.NIC),
        ((), DeviceKind.OTHER),
    ]
    named = source("declared", resource="rdma/hca", file=file).scan().devices
    assert {one.kind for one in named} == {DeviceKind.NIC}, "as the resource's name says"


@pytest.mark.parametrize(
    ("pci_class", "kind"),
    [
        ("020000", "nic"),
        ("020700", "nic"),
        ("030200", "gpu"),
        ("120000", "gpu"),
        ("010802", "other"),
        ("0c0600", "nic"),
        ("0c0330", "other"),
    ],
)
def test_kinds_by_pci_class(pci_class: str, kind: str, below_a_switch: FakeHost) -> None:
    below_a_switch.pci(GPU, vendor="15b3", device="1021", pci_class=pci_class)
    found = PciPlaces(below_a_switch.roots).place_of(GPU)
    assert found == Place((*SWITCH, "0000:17:00.0", GPU), DeviceKind(kind))


def test_ids_of_vendors_plugins_lead_to_their_functions(below_a_switch: FakeHost) -> None:
    host = below_a_switch
    uuid = host.gpu("nvidia", GPU, numa=0)
    host.gpu("intel", "0000:03:00.0", numa=0)
    host.pf(PF, "ib0", numa=0, vfs=1, rdma=True)
    vf = host.vf(PF, 0)
    host.tree.link("sys/class/infiniband/mlx5_0", f"{host.tree.pci(vf)}/infiniband/mlx5_0")
    host.tree.link(f"{host.tree.pci(vf)}/infiniband/mlx5_0/device", host.tree.pci(vf))
    ids = [uuid, f"{uuid}::1", vf, "card0-1", "mlx5_0", "7", "MIG-1", "../card0", "", "\0"]
    found = find_places(host.roots, [DeviceId(one) for one in ids])
    assert {id_: (place.path[-1], place.kind) for id_, place in found.items()} == {
        uuid: (GPU, "gpu"),
        f"{uuid}::1": (GPU, "gpu"),
        vf: (PF, "nic"),
        "card0-1": ("0000:03:00.0", "gpu"),
        "mlx5_0": (PF, "nic"),
    }


def test_shares_and_partitions_have_the_path_of_their_gpu(host):
    host.gpu("nvidia", "0000:03:00.0", numa=0)
    uuid = host.gpu("nvidia", GPU, numa=0, uuid="GPU-8f6e2c1a-0b1c-4d2e-8f3a-123456789012")
    host.gpu("amd", "0000:c1:00.0", numa=1, partitions=2)
    host.gpu("amd", "0000:c2:00.0", numa=1, partitions=2, partition_mark=".")
    nvidia = [uuid, f"{uuid}::12", f"{uuid}-0", f"{uuid}-10", f"{uuid}-_-3"]
    gke = ["nvidia1", "nvidia1/vgpu3", "nvidia1/gi13", "nvidia1/gi0/vgpu1"]
    unknown = ["nvidia10", "nvidia1x", "nvidiactl", f"{uuid}0", f"MIG-{uuid[4:]}", "1", "amdgpu_xcp_9"]
    found = find_places(host.roots, [*nvidia, *gke, "amdgpu_xcp_0", "amdgpu_xcp.0", *unknown])
    assert {id_: place.path[-1] for id_, place in found.items()} == {
        **dict.fromkeys(nvidia + gke, GPU),
        "amdgpu_xcp_0": "0000:c1:00.0",
        "amdgpu_xcp.0": "0000:c2:00.0",
    }
    assert {place.kind for place in found.values()} == {DeviceKind.GPU}


def test_only_kubevirts_numbers_are_iommu_groups(host):
    audio, bridge, other, vgpu = (
        "0000:18:00.1",
        "0000:17:00.0",
        "0000:28:00.0",
        "c0ffee00-0000-4000-8000-00000000000a",
    )
    for address, pci_class in ((GPU, "030200"), (audio, "040300"), (bridge, "060400"), (other, "030200")):
        host.pci(address, vendor="10de", device="2330", pci_class=pci_class)
    host.tree.link(f"sys/bus/mdev/devices/{vgpu}", host.tree.directory(f"{host.tree.pci(other)}/{vgpu}"))
    groups = {"1": [bridge, GPU, audio], "2": [GPU, other], "3": [vgpu], "4": [bridge]}
    for group, members in groups.items():
        for name in members:
            host.tree.directory(f"sys/kernel/iommu_groups/{group}/devices/{name}")
    ids = {"nvidia.com/GH100": [*groups, "5", "1/../1", other, vgpu], "rdma/shared": [*groups]}
    found = places_by_resource(host.roots, ids, sockets=["kubevirt-GH100.sock"])
    assert found["rdma/shared"] == {}
    assert {id_: (place.path[-1], place.kind) for id_, place in found["nvidia.com/GH100"].items()} == {
        "1": (GPU, "gpu"),
        **dict.fromkeys(["3", other, vgpu], (other, "gpu")),
    }


def write_topology(file, *cpus):
    """Each of ``cpus`` is a numaid and the addresses below it."""
    elements = (
        f'<cpu numaid="{numaid}">' + "".join(f'<pci busid="{address}"/>' for address in addresses) + "</cpu>"
        for numaid, *addresses in cpus
    )
    file.write_text(f"<system>{''.join(elements)}</system>")


@pytest.mark.parametrize(
    ("sysfs", "numaid", "expected"),
    [(-1, 1, (1,)), (None, 1, (1,)), (0, 1, (0,)), (-1, -1, ()), (-1, "", ()), (-1, 2, ())],
)
def test_numaid_counts_where_sysfs_has_no_numa_node(sysfs, numaid, expected, host, source, file, tmp_path):
    uuid = host.gpu("nvidia", GPU, numa=sysfs)
    (vf,) = host.pf(PF, "ib0", numa=sysfs, vfs=1)
    write_topology(file, (numaid, f"0000{GPU}", PF))
    declared = tmp_path / "devices.yaml"
    declared.write_text(f"- {{id: hca, pciAddress: {PF}}}")
    for scan in (source("gpu", vendor="nvidia").scan(), source("sriov").scan()):
        assert [device.nodes for device in scan.devices] == [expected]
    # Declared and relayed devices take a NUMA node from sysfs only on request.
    expected = expected if sysfs != 0 else ()
    assert [device.nodes for device in source("declared", file=declared).scan().devices] == [expected]
    relayed = [f"{uuid}::1", "nvidia0", vf]
    assert topology_file_lookup(host.roots).nodes_of(relayed) == dict.fromkeys(
        relayed if expected else (), expected
    )


def test_one_numaid_that_the_host_lacks_voids_all(host, source, file):
    host.gpu("nvidia", GPU)
    host.gpu("nvidia", "0000:28:00.0")
    write_topology(file, (0, GPU), (2, "0000:28:00.0"))
    assert [device.nodes for device in source("gpu", vendor="nvidia").scan().devices] == [(), ()]


@pytest.mark.parametrize(
    ("cpus", "says"),
    [
        ([(0, GPU, PF, "0000:77:00.0")], None),
        ([(0, "0000:77:00.0")], "no GPU or NIC"),
        ([(0, "0000:00:1f.0")], "no GPU or NIC"),
        ([(0, PF)], GPU),
        ([(0, GPU), (3, PF)], "NUMA node 3"),
    ],
)
def test_a_topology_file_that_does_not_fit_the_host(cpus, says, host, file):
    host.gpu("nvidia", GPU)
    host.pf(PF, "ib0", vfs=1)
    host.pci("0000:00:1f.0", vendor="8086", device="a30a", pci_class="060100")
    write_topology(file, *cpus)
    assert [says in problem for problem in topology_file_problems(host.roots)] == [True] * bool(says)
