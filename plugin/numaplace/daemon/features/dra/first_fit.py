"""The order in which the scheduler allocates the devices of each DeviceClass."""

from collections.abc import Iterable, Mapping, Sequence

from numaplace.core.model.names import ResourceName
from numaplace.core.scheduling.keys import DEVICE_CLASS_PREFIX, MAX_RESOURCES
from numaplace.core.state.claims import ClaimedDevice
from numaplace.daemon.features.dra.cards import Card
from numaplace.daemon.features.dra.objects import DeviceClass, DeviceKey, SliceDevice

MAX_ORDERS = 2 * MAX_RESOURCES
"""Bounds the work that computing the fit labels (``core.scheduling.labels``) does on the event loop.

A *device order* is the sorted list of devices that ``first_fit_orders`` returns for one resource name. With
this many orders, a node already exceeds the limit on labels, and some labels are omitted anyway.
"""


def first_fit_orders(
    entries: Sequence[SliceDevice], classes: Iterable[DeviceClass], *, cards: Mapping[DeviceKey, Card]
) -> dict[ResourceName, tuple[ClaimedDevice, ...]]:
    """Return each class's untainted devices, under each resource name by which a pod can request the class.

    The order follows ``GatherPools`` of the scheduler's allocator. Devices are sorted by driver and pool.
    Within a pool they keep the order of ``entries``, which is by the slice's name and then by the position in
    the slice. A class that selects partitions or shared devices is left out. The reason is that their
    physical device (``Card``), once in use, may or may not be able to serve another request.
    """
    ordered = sorted((entry for entry in entries if not entry.tainted), key=lambda entry: entry.key[:2])
    orders: dict[ResourceName, tuple[ClaimedDevice, ...]] = {}
    for device_class in classes:
        if len(orders) >= MAX_ORDERS:
            break
        selected = list(filter(device_class.selects, ordered))
        devices = tuple((cards[entry.key].resource, cards[entry.key].device.id) for entry in selected)
        if devices and len(set(devices)) == len(devices) and not any(entry.shared for entry in selected):
            for name in filter(None, (DEVICE_CLASS_PREFIX + device_class.name, device_class.resource)):
                orders.setdefault(ResourceName(name), devices)
    return orders
