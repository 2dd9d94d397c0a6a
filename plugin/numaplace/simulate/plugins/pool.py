"""The facts that a vendor's plugin knows about the devices of one resource."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.device import Device
from numaplace.core.model.located import Located
from numaplace.core.model.names import DeviceId
from numaplace.simulate.scenario.records import Links


@dataclass(frozen=True, slots=True)
class Pool:
    """``devices`` has all of the resource's devices, including those in use, in the scenario's order."""

    devices: Mapping[DeviceId, Device]
    located: Located
    links: Links

    def card_of(self, device: DeviceId) -> str:
        """Return the card of a partial device, such as a time slice. A whole device is its own card."""
        return self.located.sharing.card.get(device, device)

    def links_between(self, one: DeviceId, other: DeviceId) -> int:
        return self.links.get(frozenset((one, other)), 0)


def optional(call: PreferredCall) -> list[DeviceId]:
    """Return the offered devices that the plugin may leave out, in the order of the call."""
    return [device for device in call.available if device not in call.must_include]
