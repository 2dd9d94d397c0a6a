"""The interface between a resource and the origin of its devices.

A *supply* provides one resource's devices, and the response to Allocate: the device nodes, mounts and
variables that a container needs for them. ``HostSupply`` finds devices by scanning the host. ``RelaySupply``
gets them from a vendor's device plugin, and forwards that plugin's responses unchanged.
"""

from collections.abc import Callable, Sequence
from typing import Protocol, cast

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, Ids
from numaplace.daemon.preference.request import Choose
from numaplace.daemon.resources.context import ResourceSettings
from numaplace.daemon.resources.front import Front

UNKNOWN_DEVICE = "NOT_FOUND"
"""The ``PeerError.code`` of an Allocate call for a device that the supply does not know."""

PutDevices = Callable[[tuple[Device, ...] | None], None]
"""Receives the resource's complete device list. ``None`` withdraws the resource from the kubelet."""


class Supply(Protocol):
    """Provides the devices of one resource. All methods are called on the event loop."""

    @property
    def external(self) -> bool:
        """Whether the devices come from somewhere other than a scan of the host, such as a vendor plugin.

        Resources run their first scans of the host one after another. They do not wait for an external
        supply, because a vendor plugin may send its devices at any time.
        """

    @property
    def awaited(self) -> bool:
        """Whether the supply is waiting for its vendor plugin, and has no devices to register.

        Either the plugin has sent no devices yet, or it has disconnected and not reconnected within its grace
        period.
        """

    @property
    def away(self) -> bool:
        """Whether the vendor plugin has disconnected. It may have registered with the kubelet instead."""

    @property
    def front(self) -> Front | None:
        """The registration in front of the vendor plugin, or ``None`` if numaplace is not attached to it.

        An attached plugin is itself registered with the kubelet, and numaplace only forwards calls to it (see
        the module ``front``).
        """

    @property
    def unusable(self) -> Ids:
        """The devices that are listed only because containers hold them.

        These devices are missing from the host, so a new container could not use them.
        """

    @property
    def options(self) -> pb.DevicePluginOptions:
        """The device plugin options that the supply needs, in particular ``pre_start_required``."""

    async def run(self, put: PutDevices) -> None:
        """Call ``put`` as soon as the devices are known, and after each change, until cancelled."""

    def reload(self, settings: ResourceSettings) -> None: ...

    @property
    def choose(self) -> Choose | None:
        """Calls the vendor plugin's GetPreferredAllocation; ``None`` if there is no vendor plugin."""

    async def allocate(self, request: pb.AllocateRequest) -> pb.AllocateResponse:
        """Return the response to Allocate for one container. ``PeerError`` fails the pod.

        Devices that were removed just before the call must be accepted too. Fields of the response that
        numaplace does not know reach the kubelet unchanged.
        """

    async def pre_start(self, request: pb.PreStartContainerRequest) -> pb.PreStartContainerResponse:
        """Prepare devices for a container that is about to start; ``PeerError`` fails the start."""


def allocated_ids(request: pb.AllocateRequest) -> Sequence[DeviceId]:
    """Return the ids of a request for one container."""
    ids = [*container.devices_ids for container in request.container_requests]
    return cast(list[DeviceId], ids)
