"""Only NVIDIA's sign makes a port one that manages NVSwitches."""

import pytest
from doubles.host import FakeHost
from numaplace.adapters.host.switch_ports import SwitchPorts

NIC, SIBLING, SIGNED = "0000:18:00.0", "0000:05:00.0", "0000:05:00.2"


@pytest.fixture
def host(tmp_path):
    made = FakeHost(tmp_path)
    for number, address in enumerate((NIC, SIBLING, SIGNED)):
        made.pf(address, f"ib{number}")
        made.connectx(address, manages_switches=address == SIGNED)
    return made


def found(ports):
    return list(filter(ports.manages_switches, (NIC, SIBLING, SIGNED)))


def test_the_sign_counts_for_its_whole_card(host):
    assert found(SwitchPorts(host.roots.sysfs)) == [SIBLING, SIGNED]


def test_a_port_with_unreadable_vpd_stays_a_nic(host):
    host.tree.remove(f"{host.tree.pci(SIGNED)}/vpd")
    assert found(SwitchPorts(host.roots.sysfs)) == []


def test_the_vpd_is_read_only_once(host):
    ports = SwitchPorts(host.roots.sysfs)
    ports.read_ahead()
    host.tree.remove(f"{host.tree.pci(SIGNED)}/vpd")
    assert found(ports) == [SIBLING, SIGNED]
