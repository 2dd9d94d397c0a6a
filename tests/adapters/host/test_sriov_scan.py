import errno
import os
from functools import partial
from typing import Any

import pytest
from doubles.host import INFINIBAND
from numaplace.adapters.host.sriov.function import rdma_devices

PF = "0000:3b:00.0"


def offered(scan: Any) -> list[str]:
    return [device.id for device in scan.devices]


def reason(scan: Any, address: str) -> str:
    return str(next(entry.reason for entry in scan.left_out if entry.id == address))


def test_interleaved_vfs_of_a_dual_port_card_are_grouped_by_pf(host: Any, source: Any) -> None:
    first = host.pf(PF, "ens1f0", numa=1, vfs=3, vf_offset=0x80, vf_stride=2)
    second = host.pf("0000:3b:00.1", "ens1f1", numa=1, vfs=3, vf_offset=0x80, vf_stride=2)
    scan = source("sriov").scan()
    assert offered(scan) == [vf for pair in zip(first, second, strict=True) for vf in pair]
    assert [device.group for device in scan.devices] == [PF, "0000:3b:00.1"] * 3
    assert {device.nodes for device in scan.devices} == {(1,)}
    assert all(device.healthy for device in scan.devices)


def test_a_gap_in_the_vf_links_keeps_the_indexes(host: Any, source: Any) -> None:
    host.pf(PF, "ens1f0", vfs=5, vf_gaps=(1, 2))
    scan = source("sriov", pf_names=("ens1f0#3-4",)).scan()
    assert offered(scan) == [host.vf(PF, 3), host.vf(PF, 4)]


def test_ten_and_more_vfs_are_told_apart(host: Any, source: Any) -> None:
    host.pf(PF, "ens1f0", vfs=12)
    assert offered(source("sriov", pf_names=("ens1f0#1",)).scan()) == [host.vf(PF, 1)]
    assert offered(source("sriov", pf_names=("ens1f0#11",)).scan()) == [host.vf(PF, 11)]


def test_without_selectors_only_vfs_are_offered(host: Any, source: Any) -> None:
    host.default_route("eno1")
    host.pf(PF, "ens1f0", vfs=0)
    host.pci("0000:01:00.0", vendor="8086", device="1533", pci_class="020000", driver="igb")
    host.pci("0000:00:1f.0", vendor="8086", device="a30a", pci_class="060100")
    scan = source("sriov").scan()
    assert scan.matched_nothing
    because = "not a VF: without selectors only VFs are offered"
    assert {entry.id: entry.reason for entry in scan.left_out} == {PF: because, "0000:01:00.0": because}


def test_a_card_without_vfs_is_offered_where_a_selector_names_it(host: Any, source: Any) -> None:
    """SR-IOV device plugin #195, #302: its selectors take any network function."""
    host.default_route("eno1")
    host.pf(PF, "ens1f0", numa=1, vfs=0)
    looking = source("sriov", pf_names=("ens1f0",), whole_cards=True)
    (device,) = looking.scan().devices
    assert (device.id, device.nodes, device.group) == (PF, (1,), PF)
    vfs = host.pf(PF, "ens1f0", numa=1, vfs=2)
    scan = looking.scan()
    assert offered(scan) == list(vfs)
    assert reason(scan, PF) == "a PF with 2 VFs: only they are offered"


STORAGE = "0000:af:00.0"


@pytest.mark.parametrize(
    ("selectors", "vfs", "whole"),
    [
        ({"vendors": ["8086"]}, True, False),
        ({"link_types": ["ether"]}, True, False),
        ({"drivers": ["iavf", "i40e"]}, True, False),
        ({"devices": ["154c", "1572"]}, True, False),
        ({"pf_names": ["ens1f0", "ens9"]}, True, False),
        ({"root_devices": [PF, STORAGE]}, True, False),
        ({"vendors": ["8086"], "whole_cards": True}, True, True),
        ({"whole_cards": True}, True, True),
        ({"pci_addresses": ["0000:3b:02.0", STORAGE]}, True, True),
        ({"any_of": [{"vendors": ["8086"]}, {"devices": ["1572"]}]}, True, True),
        ({"any_of": [{"vendors": ["8086"]}, {"pf_names": ["ens9"]}]}, True, False),
        ({"pf_names": ["ens9"]}, False, False),
        ({"root_devices": [STORAGE]}, False, False),
        ({"pf_names": ["ens9"], "drivers": ["i40e", "iavf"]}, False, False),
        ({"root_devices": [STORAGE], "devices": ["1572", "154c"]}, False, False),
        ({"pf_names": ["ens9"], "whole_cards": True}, False, True),
        ({"devices": ["1572"]}, False, True),
        ({"drivers": ["i40e"]}, False, True),
        ({"pf_names": ["ens9"], "whole_cards": False}, False, False),
        ({"pci_addresses": [STORAGE], "whole_cards": False}, False, False),
    ],
    ids=str,
)
def test_selectors_that_match_vfs_offer_whole_cards_only_on_request(selectors, vfs, whole, host, source):
    host.default_route("eno1")
    host.pf("0000:01:00.0", "eno1", vfs=0)
    (vf,) = host.pf(PF, "ens1f0", vfs=1)
    host.pf(STORAGE, "ens9", vfs=0)
    assert offered(source("sriov", **selectors).scan()) == [vf] * vfs + [STORAGE] * whole


@pytest.mark.parametrize(
    "selectors", [{"vendors": ["8086"]}, {"pf_names": ["ens1f0"]}, {"drivers": ["mlx5_core"]}], ids=str
)
def test_no_card_is_offered_whose_vfs_are_still_to_be_created(selectors, host, source):
    host.default_route("eno1")
    host.pf(PF, "ens1f0", vfs=0, driver="mlx5_core")
    scan = source("sriov", **selectors).scan()
    assert offered(scan) == []
    assert "wholeCards: true" in reason(scan, PF)


def test_no_whole_card_is_offered_while_the_vfs_of_another_are_recreated(host, source):
    host.default_route("eno1")
    (vf,) = host.pf(PF, "ens1f0", vfs=1)
    host.pf(STORAGE, "ens9", vfs=0)
    looking = source("sriov", pf_names=["ens1f0", "ens9"])
    assert offered(looking.scan()) == [vf]
    host.remove(vf)
    host.pf(PF, "ens1f0", vfs=0)
    assert offered(looking.scan()) == []


def test_a_pf_that_is_offered_whole_without_the_key_gets_a_warning(host, source):
    host.default_route("eno1")
    host.pf(PF, "ens1f0", vfs=0)
    [warning] = source("sriov", drivers=["i40e"]).scan().warnings
    assert PF in warning
    assert "wholeCards" in warning
    assert source("sriov", drivers=["i40e"], whole_cards=True).scan().warnings == ()


def test_a_card_is_not_offered_while_its_vfs_are_made_anew(host: Any, source: Any) -> None:
    host.default_route("eno1")
    vfs = host.pf(PF, "ens1f0", vfs=2)
    looking = source("sriov", pf_names=("ens1f0",))
    assert offered(looking.scan()) == list(vfs)
    for one in vfs:
        host.remove(one)
    host.pf(PF, "ens1f0", vfs=0)
    scan = looking.scan()
    assert offered(scan) == []
    assert "VFs were removed" in reason(scan, PF)


def test_functions_of_a_virtual_machine_are_served(host: Any, source: Any) -> None:
    """Azure's ND H100 guests: eight InfiniBand VFs whose PF stays with the hypervisor."""
    host.default_route("eth0")
    addresses = [f"010{number}:00:00.0" for number in range(1, 9)]
    for number, address in enumerate(addresses):
        host.pci(
            address, vendor="15b3", device="101e", pci_class="020700", numa=number // 4, driver="mlx5_core"
        )
        host.netdev(address, f"ib{number}", link_type=INFINIBAND)
        host.rdma(address)
    scan = source("sriov", link_types=("infiniband",), rdma=True).scan()
    assert [(device.id, device.nodes) for device in scan.devices] == [
        (address, (number // 4,)) for number, address in enumerate(addresses)
    ]


def test_a_virtio_card_is_known_by_its_name(host: Any, source: Any) -> None:
    """OpenStack's guests: the network device lies below the virtio device."""
    host.default_route("eth0")
    host.pci(PF, vendor="1af4", device="1000", pci_class="020000", driver="virtio-pci")
    host.tree.file(f"{host.tree.pci(PF)}/virtio3/net/eth1/type", "1")
    assert offered(source("sriov", pf_names=("eth1",), link_types=("ether",)).scan()) == [PF]


@pytest.mark.parametrize("over", [(), ("ens1f0",), ("ens9", "ens1f0")])
def test_the_card_of_the_hosts_default_route_is_never_offered(over: Any, host: Any, source: Any) -> None:
    """SR-IOV device plugin #156, #310, #335."""
    host.pf(PF, "ens1f0", vfs=0)
    (vf,) = host.pf("0000:3b:00.1", "ens1f1", vfs=1)
    device = "bond0" if over else "ens1f0"
    host.default_route(device, over=over)
    through = " (through bond0)" if over else ""
    scan = source("sriov", vendors=("8086",)).scan()
    assert offered(scan) == [vf]
    assert reason(scan, PF) == f"ens1f0 carries the host's default route{through}"


def test_a_vf_with_the_default_route_is_not_offered(host: Any, source: Any) -> None:
    uplink, free = host.pf(PF, "ens1f0", vfs=2)
    host.default_route("ens1f0v0")
    scan = source("sriov").scan()
    assert offered(scan) == [free]
    assert reason(scan, uplink) == "ens1f0v0 carries the host's default route"


def test_a_default_route_by_open_vswitch_or_ipv6_counts(host: Any, source: Any) -> None:
    host.pf(PF, "ens1f0", vfs=0)
    host.default_route("br-ex")
    host.tree.directory("sys/class/net/ovs-system/lower_ens1f0")
    assert "through br-ex" in reason(source("sriov", vendors=("8086",)).scan(), PF)
    host.tree.remove("sys/class/net/ovs-system")
    host.default_route("none")
    zeros = "0" * 32
    host.tree.file(
        "proc/1/net/ipv6_route", f"{zeros} 00 {zeros} 00 fe80{'0' * 28} 00000400 1 0 00000003 ens1f0"
    )
    assert "default route" in reason(source("sriov", vendors=("8086",)).scan(), PF)


def test_without_the_hosts_routes_only_vfs_are_offered(host: Any, source: Any) -> None:
    host.pf(PF, "ens1f0", vfs=0)
    (vf,) = host.pf("0000:3b:00.1", "ens1f1", vfs=1)
    scan = source("sriov", vendors=("8086",)).scan()
    assert offered(scan) == [vf]
    assert "mount /proc/1/net" in reason(scan, PF)


@pytest.mark.parametrize("calls", [("open",), ("open", "stat")], ids=["the file", "its directory"])
def test_if_the_routes_are_denied_no_device_that_is_up_is_offered(host, source, monkeypatch, calls):
    uplink, down, in_a_pod, unknown = host.pf(PF, "ens1f0", vfs=4)
    host.default_route("ens1f0v0")
    host.tree.file("sys/class/net/ens1f0v0/flags", "0x1003")
    host.tree.file("sys/class/net/ens1f0v1/flags", "0x1002")
    host.move_netdev(in_a_pod)

    def denying(call, path, *arguments, **options):
        if "proc/1/" in str(path):
            raise PermissionError(errno.EACCES, "Permission denied")
        return call(path, *arguments, **options)

    with monkeypatch.context() as patch:
        for name in calls:
            patch.setattr(os, name, partial(denying, getattr(os, name)))
        scan = source("sriov").scan()
    assert offered(scan) == [down, in_a_pod]
    assert all("may carry the default route" in reason(scan, one) for one in (uplink, unknown))
    assert any("route: Permission denied" in one and "spc_t" in one for one in scan.warnings)


def test_vfs_that_are_no_network_cards_are_named(host: Any, source: Any) -> None:
    """O-RAN's FEC accelerators: users look for them in the list."""
    host.pci("0000:f7:00.0", vendor="8086", device="57c0", pci_class="120000", driver="vfio-pci")
    host.pci("0000:f7:00.1", vendor="8086", device="57c1", pci_class="120000", driver="vfio-pci")
    host.tree.link(f"{host.tree.pci('0000:f7:00.1')}/physfn", host.tree.pci("0000:f7:00.0"))
    scan = source("sriov", vendors=("8086",)).scan()
    assert {one.id: one.reason for one in scan.left_out} == {
        "0000:f7:00.1": "a VF of PCI class 1200, not of a network card"
    }


def test_a_vf_without_driver_is_left_out_until_it_has_one(host: Any, source: Any) -> None:
    (vf,) = host.pf(PF, "ens1f0", vfs=1, vf_driver=None)
    sriov = source("sriov")
    assert reason(sriov.scan(), vf) == "no driver is bound"
    host.bind(vf, "vfio-pci")
    assert offered(sriov.scan()) == [vf]


@pytest.mark.parametrize(
    ("driver", "gone", "expected"),
    [
        ("vfio-pci", "iommu_group", "bound to vfio-pci without an IOMMU group: enable the IOMMU"),
        ("uio_pci_generic", "uio", "bound to uio_pci_generic without a userspace I/O device"),
    ],
)
def test_a_vf_that_a_container_could_not_open_is_left_out(
    driver: str, gone: str, expected: str, host: Any, source: Any
) -> None:
    (vf,) = host.pf(PF, "ens1f0", vfs=1, vf_driver=driver)
    host.tree.remove(f"{host.tree.pci(vf)}/{gone}")
    assert reason(source("sriov").scan(), vf) == expected


def test_a_vf_whose_netdev_is_in_a_pod_stays_selected(host: Any, source: Any) -> None:
    first, second = host.pf(PF, "ens1f0", vfs=2)
    for vf in (first, second):
        host.move_netdev(vf)
    assert offered(source("sriov", pf_names=("ens1f0",), link_types=("ether",)).scan()) == [first, second]


def test_a_pf_whose_netdev_moved_away_is_remembered(host: Any, source: Any) -> None:
    (vf,) = host.pf(PF, "ens1f0", vfs=1, vf_driver="vfio-pci")
    sriov = source("sriov", pf_names=("ens1f0#0",), link_types=("ether",))
    before = sriov.scan()
    host.move_netdev(PF)
    assert sriov.scan() == before
    # A source that never saw the name says what to do.
    scan = source("sriov", pf_names=("ens1f0#0",)).scan()
    assert "select it by rootDevices" in reason(scan, vf)


def test_a_renamed_pf_is_known_by_its_new_name_only(host: Any, source: Any) -> None:
    host.pf(PF, "eth0", vfs=1)
    old, new = source("sriov", pf_names=("eth0",)), source("sriov", pf_names=("ens1f0",))
    assert (len(old.scan().devices), len(new.scan().devices)) == (1, 0)
    host.move_netdev(PF)
    host.netdev(PF, "ens1f0")
    assert (len(old.scan().devices), len(new.scan().devices)) == (0, 1)


def test_rdma_in_exclusive_mode_stays_selected_with_its_name(host: Any, source: Any) -> None:
    """The next pod needs the name, also if the daemon has started while the previous pod had the VF."""
    (vf,) = host.pf(PF, "ens1f0", vfs=1, vf_driver="mlx5_core", rdma=True)
    before = source("sriov", rdma=True).scan()
    host.tree.remove(f"{host.tree.pci(vf)}/infiniband")
    (hidden,) = source("sriov", rdma=True).scan().devices
    (info,) = hidden.edits.env_json.values()
    assert (info[vf]["rdma"]["rdma_dev"], (hidden,)) == ("mlx5_0", before.devices)


def test_an_rdma_name_that_the_verbs_device_does_not_show(host: Any) -> None:
    """The kernel refuses the read of ``ibdev`` while it removes the RDMA device."""
    (vf,) = host.pf(PF, "ens1f0", vfs=1, vf_driver="mlx5_core", rdma=True)
    host.tree.remove(f"{host.tree.pci(vf)}/infiniband_verbs/uverbs0/ibdev")
    assert rdma_devices(str(host.tree.path(host.tree.pci(vf)))) == ("mlx5_0",)
    host.tree.remove(f"{host.tree.pci(vf)}/infiniband")
    assert rdma_devices(str(host.tree.path(host.tree.pci(vf)))) == ()


def test_an_unlisted_vf_matches_its_pf_but_no_range(host: Any, source: Any) -> None:
    (vf,) = host.pf(PF, "ens1f0", vfs=1)
    host.tree.remove(f"{host.tree.pci(PF)}/virtfn0")
    assert offered(source("sriov", pf_names=("ens1f0",)).scan()) == [vf]
    assert "VF index unknown" in reason(source("sriov", pf_names=("ens1f0#0",)).scan(), vf)


@pytest.mark.parametrize("numa", [-1, None, "", "garbage", "9999999999999999999999"])
def test_without_a_numa_node_there_is_no_topology(numa: Any, host: Any, source: Any) -> None:
    host.pf(PF, "ens1f0", numa=numa, vfs=1)
    (device,) = source("sriov").scan().devices
    assert device.nodes == ()


def test_a_numa_node_that_the_host_lacks_is_warned_of_and_not_published(host: Any, source: Any) -> None:
    (vf,) = host.pf(PF, "ens1f0", numa=7, vfs=1)
    scan = source("sriov").scan()
    assert [device.nodes for device in scan.devices] == [()]
    assert scan.warnings == (f"{vf}: NUMA node 7 does not exist (available: 0, 1); published without it",)


def test_a_missing_pci_bus_is_a_failed_scan(host: Any, source: Any) -> None:
    host.tree.remove("sys/bus")
    sriov = source("sriov")
    scan = sriov.scan()
    assert scan.failed
    assert not scan.matched_nothing
    assert "bus/pci/devices" in scan.warnings[0]
    assert sriov.watch_paths == ()


@pytest.mark.parametrize("name", ["vendor", "device", "class", "driver", "physfn", "net", "iommu_group"])
def test_no_damage_to_a_function_breaks_the_scan(name: str, host: Any, source: Any) -> None:
    damaged, whole = host.pf(PF, "ens1f0", vfs=2)
    path = f"{host.tree.pci(damaged)}/{name}"
    sriov = source("sriov", vendors=("8086",), pf_names=("ens1f0#0-9",))
    for damage in (
        lambda: host.tree.remove(path),
        lambda: host.tree.file(path, "\0garbage\n"),
        lambda: host.tree.remove(path),
        lambda: host.tree.path(path).symlink_to("nowhere"),
        lambda: host.tree.remove(path),
        lambda: host.tree.directory(path),
    ):
        damage()
        assert whole in offered(sriov.scan())


def test_a_function_that_vanishes_in_the_middle_is_not_offered(host: Any, source: Any) -> None:
    gone, whole = host.pf(PF, "ens1f0", vfs=2)
    host.tree.remove(host.tree.pci(gone))  # its link on the bus dangles
    assert offered(source("sriov").scan()) == [whole]


def test_watch_paths_are_existing_directories(host: Any, source: Any) -> None:
    sriov = source("sriov")
    assert sriov.watch_paths == (host.roots.sysfs / "bus/pci/devices",)
    host.node("vfio/vfio")
    assert sriov.watch_paths == (host.roots.sysfs / "bus/pci/devices", host.roots.devfs / "vfio")


def test_a_device_stays_with_the_first_resource_that_offers_it(host: Any, source: Any) -> None:
    first, second = host.pf(PF, "ens1f0", vfs=2)
    scan = source("sriov").scan().without({first: "offered as intel.com/a already"})
    assert offered(scan) == [second]
    assert reason(scan, first) == "offered as intel.com/a already"


def test_another_card_at_the_address_of_a_former_one_is_seen(host: Any, source: Any) -> None:
    host.pf(PF, "ens1f0", vfs=1)
    looking = source("sriov", devices=("154c",))
    (vf,) = offered(looking.scan())
    for address in (vf, PF):
        host.remove(address)
    host.pf(PF, "ens1f0", vfs=1, vendor="15b3", vf_device="1018")
    scan = looking.scan()
    assert offered(scan) == []
    assert "1018" in reason(scan, vf)
