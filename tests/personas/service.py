"""The DevicePlugin service of a fake vendor plugin, which records the calls that it receives."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, NoReturn

import grpc
from google.protobuf.message import Message
from grpc import aio
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.signals import Signal
from numaplace.core.model.device import Device

from personas.vendor import CrashError, Exit, RefusedError, Vendor

Context = aio.ServicerContext[Any, Any]
AllocateHook = Callable[[pb.AllocateRequest], Awaitable[pb.AllocateResponse | None]]


class Registered(Enum):
    """The outcome of one attempt to register."""

    ACCEPTED = "accepted"
    MISSING = "no kubelet"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class Call:
    """One call that has reached the vendor: the RPC's name, and its request."""

    method: str
    request: Message


_Lists = asyncio.Queue[pb.ListAndWatchResponse | None]
"""The device lists that a stream has yet to send. None ends the stream."""


class VendorService(rpc.DevicePluginServicer):
    """Responds as the vendor's plugin does, and calls ``on_death`` where that plugin would crash.

    ``options`` may be replaced at any time. ``allocate_hook`` is awaited in each Allocate, and its result
    becomes the response unless it is None.
    """

    def __init__(
        self, vendor: Vendor, resource: str, devices: Sequence[Device], *, on_death: Callable[[Exit], None]
    ) -> None:
        self.vendor = vendor
        self.resource = resource
        self.options = pb.DevicePluginOptions(get_preferred_allocation_available=vendor.prefer is not None)
        self.allocate_hook: AllocateHook | None = None
        self.choosing = asyncio.Event()
        """While it is cleared, GetPreferredAllocation does not return, and other calls do."""
        self.choosing.set()
        self.calls: list[Call] = []
        self.lists_sent = 0
        self.changed = Signal()
        self.running = asyncio.Event()
        self.running.set()
        self._devices: dict[str, Device] = {one.id: one for one in devices}
        self._lost: frozenset[str] = frozenset()
        self._on_death = on_death
        self._streams: list[_Lists] = []
        self._handlers: list[_Lists] = []
        """The stream handlers that wait for a list, longest wait first. Their streams may be closed."""
        self._exit_at_next_list: Exit | None = None
        self.ending = False

    @property
    def streams(self) -> int:
        """The number of open ListAndWatch streams."""
        return len(self._streams)

    @property
    def devices(self) -> tuple[Device, ...]:
        return tuple(self._devices.values())

    def new_process(self) -> None:
        self._exit_at_next_list = None
        self.ending = False
        self._handlers.clear()

    def restarted(self) -> None:
        """Update the state after the server has restarted within the same process."""
        self.ending = False
        self._handlers = [handler for handler in self._handlers if handler in self._streams]
        if self.vendor.stream_closed_at_next_list:
            self._exit_at_next_list = self.vendor.stream_closed

    def set_devices(self, devices: Sequence[Device]) -> None:
        self._devices = {one.id: one for one in devices}
        if self.vendor.list_on_change:
            self.publish()

    def set_health(self, *ids: str, healthy: bool) -> None:
        """Change the devices' health, and send lists as the vendor's plugin would."""
        changed = [one for one in self.devices if one.id in ids and one.healthy is not healthy]
        for number, one in enumerate(changed, start=1):
            self._devices[one.id] = replace(one, healthy=healthy)
            last = number == len(changed)
            if self.vendor.list_on_change and (last or self.vendor.one_list_per_device):
                self.publish()

    def lose(self, *ids: str) -> None:
        """Take devices off the bus: they are unhealthy, and GetPreferredAllocation fails from now on."""
        self._lost |= set(ids)
        self.set_health(*ids, healthy=False)

    def publish(self) -> None:
        """Send the current list. Some vendors' plugins crash instead if a stream was closed earlier."""
        if self._exit_at_next_list is not None:
            self._on_death(self._exit_at_next_list)
            return
        message = self._list()
        if not self.vendor.one_stream_per_list:
            for stream in self._streams:
                stream.put_nowait(message)
        elif self._handlers and (stream := self._handlers.pop(0)) in self._streams:
            self._handlers.append(stream)
            stream.put_nowait(message)

    def end_streams(self) -> None:
        """End all streams with the status OK."""
        self.ending = True
        for stream in self._streams:
            stream.put_nowait(None)

    async def GetDevicePluginOptions(  # noqa: N802 - the protocol's name
        self, request: pb.Empty, context: Context
    ) -> pb.DevicePluginOptions:
        await self.enter("GetDevicePluginOptions", request)
        return self.options

    async def ListAndWatch(  # type: ignore[override]  # noqa: N802 - it writes instead of yielding
        self, request: pb.Empty, context: Context
    ) -> None:
        await self.enter("ListAndWatch", request)
        with self._stream() as stream:
            if self.vendor.empty_list_first:
                stream.put_nowait(pb.ListAndWatchResponse())
            stream.put_nowait(self._list())
            while (message := await stream.get()) is not None:
                await self.running.wait()
                await context.write(message)
                self.lists_sent += 1
                self.changed.notify()

    async def GetPreferredAllocation(  # noqa: N802
        self, request: pb.PreferredAllocationRequest, context: Context
    ) -> pb.PreferredAllocationResponse:
        await self.enter("GetPreferredAllocation", request)
        await self.choosing.wait()
        if (prefer := self.vendor.prefer) is None:
            return pb.PreferredAllocationResponse()
        try:
            if self._lost:
                raise RefusedError(f"the device is lost: {sorted(self._lost)}")  # noqa: TRY301
            return pb.PreferredAllocationResponse(
                container_responses=[
                    pb.ContainerPreferredAllocationResponse(deviceIDs=prefer(one, self._devices))
                    for one in request.container_requests
                ]
            )
        except RefusedError as error:
            await context.abort(grpc.StatusCode.UNKNOWN, str(error))
        except CrashError as error:
            await self._die(error)

    async def Allocate(self, request: pb.AllocateRequest, context: Context) -> pb.AllocateResponse:  # noqa: N802
        await self.enter("Allocate", request)
        if self.allocate_hook and (answer := await self.allocate_hook(request)):
            return answer
        devices = enumerate(self.devices)
        places: dict[str, tuple[int, Device]] = {one.id: (place, one) for place, one in devices}
        wanted = [list(one.devices_ids) for one in request.container_requests]
        for one in (one for ids in wanted for one in ids):
            if one not in places:
                await context.abort(grpc.StatusCode.UNKNOWN, f"unknown device {one!r}")
            if not (self.vendor.allocates_unhealthy or places[one][1].healthy):
                await context.abort(grpc.StatusCode.UNKNOWN, f"device {one!r} is unhealthy")
        if self.vendor.last_of_batch_for_all:
            wanted = [wanted[-1]] * len(wanted)
        contents = [self.vendor.content(self.resource, [places[one] for one in ids]) for ids in wanted]
        return pb.AllocateResponse(container_responses=contents)

    async def PreStartContainer(  # noqa: N802
        self, request: pb.PreStartContainerRequest, context: Context
    ) -> pb.PreStartContainerResponse:
        await self.enter("PreStartContainer", request)
        if self.vendor.pre_start_error and not self.options.pre_start_required:
            await context.abort(grpc.StatusCode.UNKNOWN, self.vendor.pre_start_error)
        return pb.PreStartContainerResponse()

    async def enter(self, method: str, request: Message) -> None:
        await self.running.wait()
        self.calls.append(Call(method, request))
        self.changed.notify()

    async def _die(self, error: CrashError) -> NoReturn:
        """Report the crash, and never respond."""
        self._on_death(error.exit)
        while True:
            await asyncio.Event().wait()

    def _list(self) -> pb.ListAndWatchResponse:
        return pb.ListAndWatchResponse(devices=[self.vendor.published(one) for one in self.devices])

    @contextmanager
    def _stream(self) -> Iterator[_Lists]:
        self._streams.append(stream := _Lists())
        self._handlers.append(stream)
        self.changed.notify()
        try:
            yield stream
        finally:
            self._streams.remove(stream)
            if stream in self._handlers and not self.vendor.closed_stream_takes_a_list:
                self._handlers.remove(stream)
            self.changed.notify()
            if not self.ending and (end := self.vendor.stream_closed):
                if self.vendor.stream_closed_at_next_list:
                    self._exit_at_next_list = end
                else:
                    self._on_death(end)
