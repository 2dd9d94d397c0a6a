"""Recognises the same hardware under different resource names.

The kubelet identifies a device by resource name and id. If two resources offered the same hardware, the
kubelet could give that hardware to two pods.

A *hardware id* means the same under every resource: it is a PCI address or a GPU's UUID. Other ids are not
comparable between plugins. Another plugin's device ``0`` need not be numaplace's device ``0``.
"""

import re
from collections.abc import Container, Iterable, Mapping

from numaplace.adapters.host.pci import PCI_ADDRESS
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.vendors import known_ids

HARDWARE_ID = re.compile(rf"{PCI_ADDRESS.pattern}|GPU-.+")


def cards_of_shares(ids: Iterable[DeviceId]) -> dict[DeviceId, DeviceId]:
    """Return the hardware id of each share (``core.model.sharing``): ``GPU-7d1e`` for ``GPU-7d1e::0``."""
    known = known_ids(list(filter(HARDWARE_ID.fullmatch, ids)))
    return {DeviceId(id_): DeviceId(one.card) for id_, one in known.items() if one.card}


def by_hardware(
    resource_of: Mapping[DeviceId, ResourceName], *, scanned: Container[ResourceName]
) -> dict[DeviceId, ResourceName]:
    """Return the same mapping with the ids that a scan of the host would give these devices.

    ``scanned`` are the resources that come from numaplace's own scans, so all their ids are comparable.
    Devices of other resources are omitted unless they have a hardware id.
    """
    cards = cards_of_shares(resource_of)
    return {
        cards.get(id_, id_): resource
        for id_, resource in resource_of.items()
        if resource in scanned or HARDWARE_ID.fullmatch(id_)
    }
