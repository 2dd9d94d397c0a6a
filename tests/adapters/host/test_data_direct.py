"""A NIC with Data Direct has the position of its Data Direct function, as on a GB300."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.host import data_direct
from numaplace.adapters.host.data_direct import DataDirect
from numaplace.adapters.host.described import HostFunctions
from numaplace.adapters.host.places import PciPlaces
from numaplace.adapters.host.switch_ports import SwitchPorts
from numaplace.adapters.host.vpd import read_only_field, read_vpd
from numaplace.core.model.pci import GPUDIRECT, level_between, site_of

NICS, GPUS = ("0000:03:00.0", "0002:03:00.0"), ("0008:06:00.0", "0009:06:00.0")
DIRECT = ("0008:03:00.0", "0009:03:00.0")
CROSSED = [(GPUS[0], NICS[1]), (GPUS[1], NICS[0])]


def section(tag, content):
    return bytes([tag]) + len(content).to_bytes(2, "little") + content


def field(keyword, value):
    return keyword + bytes([len(value)]) + value


def vpd_with(uuid):
    """Other sections and fields contain the keyword too."""
    decoy = field(b"V3", b"0" * 32)
    read_only = field(b"PN", decoy) + field(b"VA", b"x" * 250) + field(b"V3", uuid) + field(b"RV", b"\1")
    return section(0x82, decoy) + section(0x90, read_only) + section(0x91, decoy) + b"\x78"


def tray(host, uuids=(b"a" * 32, b"b" * 32)):
    """One socket. Each NIC is below a root port of its own, and belongs to the other NIC's GPU."""
    for gpu, nic in CROSSED:
        domain, number = gpu[:4], GPUS.index(gpu)
        switch = (f"pci{domain}:00", f"{domain}:00:00.0", f"{domain}:01:00.0")
        host.put_below(gpu, *switch, f"{domain}:02:01.0", f"{domain}:04:00.0", f"{domain}:05:00.0")
        host.gpu("nvidia", gpu, numa=0)
        host.put_below(DIRECT[number], *switch, f"{domain}:02:00.0")
        host.pci(DIRECT[number], vendor="15b3", device="2100", pci_class="080100", numa=0)
        host.put_below_root_port(nic)
        host.pf(nic, f"ib{number}", numa=0, vfs=2)
        host.connectx(nic)
        host.rdma(nic)
        for address in (nic, DIRECT[number]):
            vpd_file(host, address).write_bytes(vpd_with(uuids[number]))
    return host


def vpd_file(host, address):
    return host.tree.path(f"{host.tree.pci(address)}/vpd")


def pairs(path_of):
    def site(address):
        return site_of(path_of(address), 1)

    return [(gpu, nic) for gpu in GPUS for nic in NICS if level_between(site(gpu), site(nic)) <= GPUDIRECT]


@pytest.fixture
def vpd_reads(monkeypatch):
    reads = []
    monkeypatch.setattr(data_direct, "read_vpd", lambda path: reads.append(path.name) or read_vpd(path))
    return reads


@pytest.mark.parametrize("uuids", [(b"a" * 32, b"b" * 32), (b"1-2", b"1-3"), (b"a" * 36, b"a" * 35 + b"b")])
def test_each_gpu_is_near_its_own_nic_and_that_nics_vfs(host, source, uuids):
    places = PciPlaces(tray(host, uuids).roots)
    assert pairs(places.path_of) == CROSSED
    assert pairs(lambda one: places.place_of(host.vf(one, 1) if one in NICS else one).path) == CROSSED
    assert {one.pci_path for one in source("sriov").scan().devices} == set(map(places.path_of, NICS))


@pytest.mark.parametrize("uuids", [(b"", b""), (b"  ", b"\0\0"), (b"same", b"same")])
def test_a_uuid_that_identifies_nothing_makes_no_pair(host, uuids):
    assert pairs(PciPlaces(tray(host, uuids).roots).path_of) == []


def test_a_nic_whose_vpd_cannot_be_read_keeps_its_own_position(host):
    vpd_file(tray(host), NICS[0]).unlink()
    assert pairs(PciPlaces(host.roots).path_of) == CROSSED[:1]


def test_a_topology_file_wins(host, tmp_path):
    switches = "".join(
        f'<pci busid="ffff:ff:0{number}.0"><pci busid="{gpu}"/><pci busid="{nic}"/></pci>'
        for number, (gpu, nic) in enumerate(zip(GPUS, NICS, strict=True))
    )
    (file := tmp_path / "topology.xml").write_text(f'<system><cpu numaid="0">{switches}</cpu></system>')
    places = PciPlaces(replace(tray(host).roots, topology_file=file))
    places.refresh()
    assert pairs(places.path_of) == list(zip(GPUS, NICS, strict=True))


def test_no_vpd_is_read_on_a_host_without_data_direct(host, vpd_reads):
    tray(host)
    for address in DIRECT:
        host.remove(address)
    assert pairs(PciPlaces(host.roots).path_of) == vpd_reads == []


def test_the_variables_read_no_vpd_after_the_start(host, vpd_reads):
    direct = DataDirect(tray(host).roots.sysfs)
    direct.read_ahead()
    assert sorted(vpd_reads) == sorted(NICS + DIRECT)
    functions = HostFunctions(
        host.roots, (0,), switch_ports=SwitchPorts(host.roots.sysfs), data_direct=direct
    )
    paths = {nic.address: nic.path for nic in functions.host_rdma_nics()}
    assert len(vpd_reads) == 4
    assert pairs(lambda one: paths.get(one) or PciPlaces(host.roots).path_of(one)) == CROSSED


def test_a_field_that_is_cut_off_is_missing():
    whole = vpd_with(b"uuid")
    assert {read_only_field(whole[:length], b"V3") for length in range(len(whole) + 1)} == {b"", b"uuid"}


@given(st.binary(max_size=40))
def test_any_bytes_give_a_part_of_themselves(garbage):
    assert read_only_field(b"\x90" + garbage, b"V3") in garbage
