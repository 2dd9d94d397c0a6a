"""The positions of each resource's devices in the machine."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from numaplace.core.model.device import Device, natural_key
from numaplace.core.model.mask import mask_of
from numaplace.core.model.names import DeviceId, Ids, ResourceName
from numaplace.core.model.pairs import usual_kind
from numaplace.core.model.pci import NOWHERE, DeviceKind, PciPath, Site, site_of

Placed = tuple[DeviceId, Site]
"""A device and its site."""


class Port(NamedTuple):
    """Devices that share a link: the VFs of a PF, or the shares of a GPU. ``mask`` has its NUMA nodes."""

    site: Site
    name: str
    mask: int


_UNKNOWN = Port(NOWHERE, "", 0)


@dataclass(frozen=True, slots=True)
class Located:
    """The devices of one resource. A decision reads its few ``ports``, not hundreds of VFs.

    ``ports`` are in the order of their ids. ``sites`` and ``port_of`` omit devices without a PCI path.
    """

    kind: DeviceKind
    ports: Mapping[Port, Ids]
    sites: Mapping[DeviceId, Site]
    port_of: Mapping[DeviceId, str]

    @property
    def at(self) -> Mapping[Site, Ids]:
        """The devices with a known PCI path, by site."""
        found: dict[Site, list[DeviceId]] = {}
        for device, site in self.sites.items():
            found.setdefault(site, []).append(device)
        return {site: frozenset(ids) for site, ids in found.items()}

    def by_port(self, ids: Ids) -> dict[Port, Ids]:
        """Return the ids by port. Devices that are not located yet share a port without a position."""
        if not ids:
            return {}
        found = {port: here for port, there in self.ports.items() if (here := there & ids)}
        if sum(map(len, found.values())) < len(ids):
            unknown = ids.difference(*found.values())
            found[_UNKNOWN] = found.get(_UNKNOWN, unknown) | unknown
        return found


LocatedResources = Mapping[ResourceName, Located]
NOT_LOCATED = Located(DeviceKind.OTHER, {}, {}, {})


def locate(resource: ResourceName, devices: Iterable[Device]) -> Located:
    """Locate devices. The kind is that of the first one that has any; without PCI paths, the name's."""
    kind = DeviceKind.OTHER
    # Hundreds of VFs or time slices have only a few positions.
    by_position: dict[tuple[PciPath, tuple[int, ...], str], list[Device]] = defaultdict(list)
    for device in devices:
        by_position[device.pci_path, device.nodes, device.group].append(device)
    ports: dict[Port, list[DeviceId]] = {}
    sites, port_of = {}, {}
    for (path, nodes, group), there in by_position.items():
        if kind is DeviceKind.OTHER:
            kind = next((device.kind for device in there if device.kind is not kind), kind)
        mask, name, ids = mask_of(nodes), group or "".join(path[-1:]), [device.id for device in there]
        port = Port(site_of(path, mask), name, mask)
        ports.setdefault(port, []).extend(ids)
        if path:
            sites.update(dict.fromkeys(ids, port.site))
            port_of.update(dict.fromkeys(ids, name))
    if kind is DeviceKind.OTHER and not sites:
        kind = usual_kind(resource)
    ordered = sorted(ports, key=lambda port: natural_key(min(ports[port])))
    return Located(kind, {port: frozenset(ports[port]) for port in ordered}, sites, port_of)


def kinds_of(located: LocatedResources) -> Mapping[ResourceName, DeviceKind]:
    return {name: there.kind for name, there in located.items()}
