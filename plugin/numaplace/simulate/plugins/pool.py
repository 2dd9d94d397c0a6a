"""The facts that a vendor's plugin knows about the devices of one resource."""

from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.device import Device
from numaplace.core.model.located import Located
from numaplace.core.model.names import DeviceId
from numaplace.simulate.scenario.records import Links


@dataclass(frozen=True, slots=True)
class Pool:
    """The devices of one resource, as the input for a model of a vendor's plugin.

    ``devices`` includes the devices in use, and is in the order of the scenario file. ``located`` says which
    card each device belongs to. ``links`` counts the NVLinks or XGMI links of each pair of GPUs.
    """

    devices: Mapping[DeviceId, Device]
    located: Located
    links: Links

    def card_of(self, device: DeviceId) -> str:
        """Return the card of a partial device, such as a time slice. A whole device is its own card."""
        return self.located.sharing.card.get(device, device)

    def links_between(self, one: DeviceId, other: DeviceId) -> int:
        return self.links.get(frozenset((one, other)), 0)


def optional(call: PreferredCall) -> list[DeviceId]:
    """Return the call's available devices that are not must-include devices, in the order of the call."""
    return [device for device in call.available if device not in call.must_include]
