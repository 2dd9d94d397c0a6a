"""Stores the device plugin registrations that numaplace has acknowledged, but does not use.

Such a registration is called *parked*. That happens, for example, if the configuration does not allow the
plugin's resource. The registration is kept because a reload of the configuration may allow the resource, and
the plugin would not register again.

It is not rejected, because some plugins exit when their registration fails.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.names import ResourceName
from numaplace.core.model.vendors import lasting_name
from numaplace.util.recent import Recent

MAX_PARKED = 256
STANDBY = "another device plugin supplies the resource; this one is used when the other exits"


@dataclass(frozen=True, slots=True)
class Parked:
    """An unused registration, with the reason."""

    resource: ResourceName
    socket: Path
    options: pb.DevicePluginOptions
    reason: str
    at_seconds: float


class ParkedRegistrations:
    """The most recent ``MAX_PARKED`` parked registrations."""

    def __init__(self) -> None:
        self._parked = Recent[tuple[ResourceName, Path], Parked](limit=MAX_PARKED)

    def __iter__(self) -> Iterator[Parked]:
        return iter(tuple(self._parked.values()))

    def has(self, resource: ResourceName) -> bool:
        return any(name == resource for name, _ in self._parked)

    def add(self, registration: Parked) -> bool:
        """Add a registration; return whether it is new or its reason has changed."""
        resource, socket = registration.resource, registration.socket
        key = resource, socket.with_name(lasting_name(socket.name, resource))
        former = self._parked.get(key)
        self._parked.put(key, registration)
        return former is None or former.reason != registration.reason

    def take_all(self) -> tuple[Parked, ...]:
        """Remove and return all registrations, so that they can be checked against a new configuration."""
        taken = tuple(self._parked.values())
        self._parked.clear()
        return taken
