"""Leaves out the ports that manage NVSwitches.

The daemon recognises them by their Vital Product Data (``adapters.host.switch_ports``), which a topology file
lacks. So a port counts only if it has two properties, both as in the ``lstopo`` of AWS's p6-b200. It has the
PCI ids of that board's ConnectX-7. And its PCIe link has only two lanes, whereas a ConnectX-7 for a network
has eight or more.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from numaplace.core.model.text import listed
from numaplace.simulate.topology.hardware import Hardware

_PCI_IDS = ("15b3", "1021", "15b3", "0087")


def manages_switches(pci_ids: Sequence[str], *, has_two_lanes: bool) -> bool:
    """Return whether a port manages NVSwitches. ``pci_ids`` are vendor, device, and the subsystem's two."""
    return tuple(pci_ids) == _PCI_IDS and has_two_lanes


def without_switch_ports(hardware: Hardware) -> Hardware:
    ports = [device.id for device in hardware.devices if device.manages_switches]
    if not ports:
        return hardware
    note = f"Ignoring {listed(ports)}: such ports manage the NVSwitches, and reach no network."
    devices = tuple(device for device in hardware.devices if not device.manages_switches)
    return replace(hardware, devices=devices, notes=(*hardware.notes, note))
