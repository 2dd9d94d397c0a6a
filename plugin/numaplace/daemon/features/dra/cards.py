"""Converts the entries of ResourceSlices to devices: one for each card, with its NUMA node and PCI path.

A *card* is a physical device, such as a GPU. A ResourceSlice lists each partition of a card as a separate
entry, and these partitions overlap. So all entries with the same PCI address or the same counter set become
one device.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from numaplace.adapters.host.pci import PCI_ADDRESS, read_numa_node
from numaplace.adapters.host.places import PciPlaces, Place
from numaplace.adapters.host.roots import HostRoots
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.daemon.features.dra.objects import DeviceClass, DeviceKey, SliceDevice


@dataclass(frozen=True, slots=True)
class Card:
    """A device, and the resource name under which it is counted."""

    resource: ResourceName
    device: Device


def cards_of(
    entries: Sequence[SliceDevice],
    classes: Sequence[DeviceClass],
    *,
    numa_nodes: Collection[int],
    roots: HostRoots,
) -> dict[DeviceKey, Card]:
    """Return the card of each entry.

    A card's NUMA node is read from sysfs. The driver's NUMA attribute is used only if sysfs gives no valid
    NUMA node.
    """
    places = PciPlaces(roots)
    places.refresh()
    cards: dict[DeviceKey, Card] = {}
    used: set[tuple[str, str]] = set()
    for address, parts in _by_card(entries):
        driver, pool, name = min((part.key for part in parts), key=lambda key: (len(key[2]), key))
        serving = (found.resource for found in classes if found.resource and any(map(found.selects, parts)))
        resource = ResourceName(next(serving, driver))
        # A device name is unique only within its pool.
        id_ = f"{driver}/{pool}/{name}" if (resource, name) in used else name
        used.add((resource, name))
        in_sysfs = places.node_of(address, read_numa_node(roots.sysfs, address)) if address else None
        stated = (value for part in parts for value in part.numa_nodes)
        nodes = [node for node in (in_sysfs, *stated) if type(node) is int and node in numa_nodes]
        place = places.place_of(address) if address else Place()
        healthy = not all(part.tainted for part in parts)
        device = Device(
            DeviceId(id_),
            tuple(nodes[:1]),
            healthy=healthy,
            pci_path=place.path,
            kind=place.kind,
            address=address,
            manages_switches=place.manages_switches,
        )
        cards |= dict.fromkeys((part.key for part in parts), Card(resource, device))
    return cards


def _by_card(entries: Sequence[SliceDevice]) -> Iterator[tuple[str, list[SliceDevice]]]:
    """Yield each card's PCI address, which may be empty, and its entries."""
    addresses = {entry.key: _address(entry) for entry in entries}
    of_counters: Mapping[tuple[str, ...], str] = {
        (*entry.key[:2], entry.counter_set): addresses[entry.key]
        for entry in entries
        if entry.counter_set and addresses[entry.key]
    }
    groups: dict[tuple[str, ...], list[SliceDevice]] = {}
    for entry in entries:
        driver, pool, name = entry.key
        address = addresses[entry.key] or of_counters.get((driver, pool, entry.counter_set), "")
        fallback_key = () if address else (pool, entry.counter_set, "" if entry.counter_set else name)
        groups.setdefault((address, driver, *fallback_key), []).append(entry)
    return ((key[0], parts) for key, parts in groups.items())


def _address(entry: SliceDevice) -> str:
    for value in entry.addresses:
        domain, _, after_domain = str(value).lower().partition(":")
        # NVML writes the domain with eight digits, sysfs with at least four.
        if PCI_ADDRESS.fullmatch(address := f"{domain.lstrip('0').zfill(4)}:{after_domain}"):
            return address
    return ""
