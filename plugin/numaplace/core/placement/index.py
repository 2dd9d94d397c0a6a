"""Builds lookup tables of a resource's devices when those change, so that no call has to."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from numaplace.core.model.device import Device, natural_key
from numaplace.core.model.mask import union_of
from numaplace.core.model.names import DeviceId


@dataclass(frozen=True)
class DeviceIndex:
    """The order, NUMA nodes and groups of one resource's devices."""

    rank: Mapping[DeviceId, int]
    """Each id's position in natural order, in which ``gpu2`` comes before ``gpu10``."""
    mask: Mapping[DeviceId, int]
    """Each device's NUMA nodes as a bit mask; 0 if it has none."""
    group: Mapping[DeviceId, str]
    """Each device's group, such as the PF of a VF. A device without a group has its own id here."""
    on_node: Mapping[int, frozenset[DeviceId]]
    """The devices of each NUMA node."""
    grouped: bool
    """Whether any device belongs to a group. VFs do, and whole GPUs do not."""

    def same_but_health(self, devices: Collection[Device]) -> bool:
        """Return whether the index is still valid for these devices. Their health does not affect it."""
        mask, group = self.mask, self.group
        return len(devices) == len(mask) and all(
            mask.get(one.id) == one.mask and group.get(one.id) == (one.group or one.id) for one in devices
        )

    def mask_of(self, ids: Iterable[DeviceId]) -> int:
        """Return the NUMA nodes of these devices."""
        return union_of(self.mask.get(device, 0) for device in ids)

    def ordered(self, ids: Iterable[DeviceId]) -> list[DeviceId]:
        """Return the distinct ids in natural order. Ids that are not in the index come last."""
        distinct = set(ids)
        known = sorted(filter(self.rank.__contains__, distinct), key=self.rank.__getitem__)
        if len(known) < len(distinct):
            known += sorted(distinct.difference(known), key=natural_key)
        return known


def index_devices(devices: Iterable[Device]) -> DeviceIndex:
    """Index all devices of a resource."""
    ordered = sorted(devices, key=lambda device: natural_key(device.id))
    return DeviceIndex(
        rank={device.id: rank for rank, device in enumerate(ordered)},
        mask={device.id: device.mask for device in ordered},
        group={device.id: device.group or device.id for device in ordered},
        on_node={
            node: frozenset(device.id for device in ordered if node in device.nodes)
            for node in {*device.nodes for device in ordered}
        },
        grouped=any(device.group for device in ordered),
    )
