"""Removes the NIC ports that only manage NVSwitches from a machine's devices, because they reach no network.

The daemon recognises these ports by their Vital Product Data (``adapters.host.switch_ports``), which a
topology file lacks. This module recognises a port by two other properties, which were seen in the ``lstopo``
output of AWS's p6-b200 instances. First, the port has the same PCI ids as the ConnectX-7 that manages the
NVSwitches there. Second, its PCIe link has only two lanes, whereas a ConnectX-7 for a network has eight or
more.
"""

from collections.abc import Sequence
from dataclasses import replace

from numaplace.core.model.text import listed
from numaplace.simulate.topology.hardware import Hardware

_PCI_IDS = ("15b3", "1021", "15b3", "0087")


def manages_switches(pci_ids: Sequence[str], *, has_two_lanes: bool) -> bool:
    """Return whether a port manages NVSwitches.

    ``pci_ids`` are the ids of the vendor, the device, the subsystem's vendor and the subsystem's device.
    """
    return tuple(pci_ids) == _PCI_IDS and has_two_lanes


def without_switch_ports(hardware: Hardware) -> Hardware:
    ports = [device.id for device in hardware.devices if device.manages_switches]
    if not ports:
        return hardware
    note = f"Ignoring {listed(ports)}: such ports manage the NVSwitches, and reach no network."
    devices = tuple(device for device in hardware.devices if not device.manages_switches)
    return replace(hardware, devices=devices, notes=(*hardware.notes, note))
