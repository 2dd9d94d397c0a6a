"""Handlers that tests hand to the device-plugin service."""

from collections.abc import Callable, Sequence

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as dp
from numaplace.adapters.kubelet.plugin.devicelist import DeviceList, DeviceListBroadcaster
from numaplace.adapters.kubelet.plugin.render import container_response, plugin_options
from numaplace.core.model.device import ContainerEdits, Device
from numaplace.util.errors import PeerError

RESOURCE = "example.com/widget"


class Handler:
    """Publishes its devices, prefers the last ids, and allocates any id ever published."""

    def __init__(self, *ids: str, resource: str = RESOURCE) -> None:
        self.resource = resource
        self.broadcaster = DeviceListBroadcaster(DeviceList(1, tuple(Device(one) for one in ids)))
        self.prefer: Callable[..., object] = lambda available, must, size: sorted(available)[-size:]
        self.edits: dict[str, ContainerEdits] = {}
        self.reply: dp.AllocateResponse | None = None
        self.options = plugin_options()
        self.known = set(ids)
        self.started: list[list[str]] = []
        self.pre_start_fails = ""

    def publish(self, *devices: Device | str) -> None:
        new = [Device(one) if isinstance(one, str) else one for one in devices]
        self.known.update(one.id for one in new)
        self.broadcaster.publish(self.broadcaster.current.replaced_by(new))

    def following(self):
        return self.broadcaster.following()

    def begin_preference(self):
        return self.preferred

    async def preferred(self, available, must_include, size) -> Sequence[str]:
        answer = self.prefer(available, must_include, size)
        return await answer if hasattr(answer, "__await__") else answer

    async def allocate(self, request) -> dp.AllocateResponse:
        ids = request.container_requests[0].devices_ids
        for one in ids:
            if one not in self.known:
                raise PeerError(f"unknown device {one}", code="NOT_FOUND")
        edits = self.edits.get(ids[0], ContainerEdits()) if ids else ContainerEdits()
        return self.reply or dp.AllocateResponse(container_responses=[container_response(edits)])

    async def pre_start(self, request) -> dp.PreStartContainerResponse:
        self.started.append(list(request.devices_ids))
        if self.pre_start_fails:
            raise PeerError(self.pre_start_fails, code="UNKNOWN")
        return dp.PreStartContainerResponse()
