"""Where a resource's devices come from, and what a container gets with them.

``HostSupply`` finds them on the host. Another supply may be a device plugin of a vendor, whose answers are
passed on as they are.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, cast

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, Ids
from numaplace.daemon.preference.request import Choose
from numaplace.daemon.resources.context import ResourceSettings
from numaplace.daemon.resources.front import Front

UNKNOWN_DEVICE = "NOT_FOUND"
"""``PeerError.code`` of an Allocate for a device that the supply has never had."""

PutDevices = Callable[[tuple[Device, ...] | None], None]
"""Takes all devices of the resource as they are now; ``None`` withdraws the resource from the kubelet."""


class Supply(Protocol):
    """Supplies one resource. Called on the event loop."""

    @property
    def external(self) -> bool:
        """Whether another process supplies it, at its own time: nobody waits for its first devices."""

    @property
    def awaited(self) -> bool:
        """Whether that process has never come or has stayed away, and there is nothing to register."""

    @property
    def away(self) -> bool:
        """Whether that process has gone: it may have registered with the kubelet instead."""

    @property
    def front(self) -> Front | None:
        """Set while that process serves the kubelet itself, and the daemon only stands in front of it."""

    @property
    def unusable(self) -> Ids:
        """Devices that are there only for the containers that hold them: another one could not start."""

    @property
    def options(self) -> pb.DevicePluginOptions:
        """What the supply asks of the kubelet, ``pre_start_required`` above all."""

    async def run(self, put: PutDevices) -> None:
        """Keep the devices up to date until cancelled; the first call says that they are known."""

    def reload(self, settings: ResourceSettings) -> None: ...

    @property
    def choose(self) -> Choose | None:
        """The vendor's GetPreferredAllocation; ``None`` if there is no vendor's plugin."""

    async def allocate(self, request: pb.AllocateRequest) -> pb.AllocateResponse:
        """Return what the one container gets with its devices; it reaches the kubelet with unknown fields.

        Devices removed just before are answered for, too. ``PeerError`` fails the pod.
        """

    async def pre_start(self, request: pb.PreStartContainerRequest) -> pb.PreStartContainerResponse:
        """Prepare devices for a container that is about to start; ``PeerError`` fails it."""


def allocated_ids(request: pb.AllocateRequest) -> Sequence[DeviceId]:
    """Return the ids of a request for one container."""
    ids = [one for container in request.container_requests for one in container.devices_ids]
    return cast(list[DeviceId], ids)
