"""Finds out from sysfs whether each resource is a GPU or a NIC, and where its devices are on the PCI bus.

The daemon and the command ``numaplace doctor`` both use this module, so that they get the same results.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace

from numaplace.adapters.host.functions_by_id import places_by_resource
from numaplace.adapters.host.places import Place
from numaplace.adapters.host.roots import HostRoots
from numaplace.core.model.device import Device
from numaplace.core.model.located import LocatedResources, locate
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pci import DeviceKind


def classify(
    roots: HostRoots, devices: Mapping[ResourceName, Collection[Device]], *, sockets: Collection[str]
) -> LocatedResources:
    """Classify and locate the devices of each resource. This reads files, and never raises.

    ``sockets`` are the names of the device plugins' sockets on the node.
    """
    ids = {name: [device.id for device in found] for name, found in devices.items()}
    places = places_by_resource(roots, ids, sockets=sockets)
    return {
        name: locate(
            name, (_with_place(device, places[name].get(device.id)) for device in found), sockets=sockets
        )
        for name, found in devices.items()
    }


def _with_place(device: Device, place: Place | None) -> Device:
    if place is None:
        return device
    kind = device.kind if place.kind is DeviceKind.OTHER else place.kind
    return replace(
        device, pci_path=place.path, kind=kind, hive=place.hive, manages_switches=place.manages_switches
    )
