"""``excludeTopology``: devices that have no NUMA node for the kubelet, as in the SR-IOV device plugin."""

from __future__ import annotations

from dataclasses import replace

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import Ids
from numaplace.daemon.preference.request import Choose
from numaplace.daemon.resources.context import ResourceSettings
from numaplace.daemon.resources.front import Front
from numaplace.daemon.resources.supply import PutDevices, Supply


class WithoutTopology:
    """Implements ``Supply`` with another one, whose devices it hands on without their NUMA nodes."""

    def __init__(self, supply: Supply) -> None:
        self._supply = supply

    @property
    def external(self) -> bool:
        return self._supply.external

    @property
    def awaited(self) -> bool:
        return self._supply.awaited

    @property
    def away(self) -> bool:
        return self._supply.away

    @property
    def front(self) -> Front | None:
        return self._supply.front

    @property
    def unusable(self) -> Ids:
        return self._supply.unusable

    @property
    def options(self) -> pb.DevicePluginOptions:
        return self._supply.options

    async def run(self, put: PutDevices) -> None:
        def put_without(devices: tuple[Device, ...] | None) -> None:
            put(None if devices is None else tuple(replace(device, nodes=()) for device in devices))

        await self._supply.run(put_without)

    def reload(self, settings: ResourceSettings) -> None:
        self._supply.reload(settings)

    @property
    def choose(self) -> Choose | None:
        return self._supply.choose

    async def allocate(self, request: pb.AllocateRequest) -> pb.AllocateResponse:
        return await self._supply.allocate(request)

    async def pre_start(self, request: pb.PreStartContainerRequest) -> pb.PreStartContainerResponse:
        return await self._supply.pre_start(request)
