"""The gRPC service of the device plugin API (v1beta1) for one resource.

A ``PluginHandler`` makes the decisions.

Errors are handled according to their effect in the kubelet (``cm/devicemanager``):

- GetPreferredAllocation: an error rejects the pod, although any available device would work. So after a
  failure, the service calls ``on_error``, and still sends a valid response (``preference.fallback``). The
  only exception is ``PodRefusedError``, with which the handler rejects a pod on purpose.
- Allocate: an error rejects the pod, and an empty response starts a container without its device. The handler
  should therefore also respond for devices that have just disappeared, and raise only for unknown ids. The
  handler's error reaches the kubelet with its gRPC code. Requests and responses keep fields that numaplace
  does not know.
- ListAndWatch: an empty list removes the resource, whereas the end of a stream only marks its devices as
  unhealthy until the next registration. So when numaplace ends a stream, it sends no further message.
"""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NoReturn, Protocol, cast

import grpc
from google.protobuf.message import Message
from grpc import aio

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.calls import serialise
from numaplace.adapters.kubelet.plugin.devicelist import DeviceList, DeviceListBroadcaster, StreamCursor
from numaplace.adapters.kubelet.plugin.preference import (
    fallback,
    request_problem,
    response_problem,
)
from numaplace.adapters.kubelet.plugin.render import device_list
from numaplace.core.model.names import DeviceId, Ids, ResourceName
from numaplace.util.cancelling import being_cancelled
from numaplace.util.errors import PeerError, PodRefusedError

ErrorCallback = Callable[[str, Exception], None]
"""Is called with the RPC's name and the exception, for each error that the service catches."""

Prefer = Callable[[Ids, Sequence[DeviceId], int], Awaitable[Sequence[DeviceId]]]
"""Chooses devices. Its arguments are the available ids, the must-include ids and the number to choose.

It returns that many ids, among them all must-include ids.
"""

PREFERRED_LIMIT_SECONDS = 60.0
"""The time limit for the handler's response to GetPreferredAllocation.

The handler has its own, shorter limits, so this limit is only a safety net. The handler may need up to 10 s
for its decision, and 45 s for calls to vendor plugins.
"""

QUIET_SECONDS = 0.1
"""A server counts as idle only when this time has passed since its last call.

Until then, further calls may already be on their way.
"""
NO_PODS_SECONDS = 1.0
"""After this long without a call, the kubelet is assumed not to be admitting a burst of pods."""
ALLOCATE_SECONDS = 5.0
"""How long a starved node may take from a response to GetPreferredAllocation to the Allocate that follows."""
LAST_CALL_SECONDS = 12.0
"""How long a stopping server waits for a slow call. The chart's pod has 15 s to terminate."""

_SERVICE = pb.DESCRIPTOR.services_by_name["DevicePlugin"].full_name
_LOG = logging.getLogger(__name__)

_Context = aio.ServicerContext[Any, Any]


class PluginHandler(Protocol):
    """Makes the decisions for one resource. It is called on the event loop, by several RPCs at a time.

    ``broadcaster`` has the device list to publish. The service enters the context manager ``following`` for
    as long as a ListAndWatch stream is open.
    """

    @property
    def resource(self) -> ResourceName: ...

    @property
    def options(self) -> pb.DevicePluginOptions:
        """The options for Register and GetDevicePluginOptions. The kubelet uses the latter."""

    @property
    def broadcaster(self) -> DeviceListBroadcaster: ...

    def following(self) -> AbstractContextManager[StreamCursor]: ...

    def begin_preference(self) -> Prefer:
        """Note that a GetPreferredAllocation call has begun; return the function that handles its request."""

    async def allocate(self, request: pb.AllocateRequest) -> pb.AllocateResponse:
        """Return the response to a request for a single container. An exception rejects the pod."""

    async def pre_start(self, request: pb.PreStartContainerRequest) -> pb.PreStartContainerResponse:
        """Prepare these devices for a container. An exception fails the container's start."""


class DevicePluginService:
    """The service of one gRPC server. ``on_streams`` is called with the number of open ListAndWatch streams.

    ``in_front`` is given if a vendor plugin stays registered for the same resource (see the module
    ``front``). The service then awaits ``in_front()`` before it responds to GetDevicePluginOptions. The
    service also sends no device list, because its list would replace the plugin's list in the kubelet.
    """

    def __init__(
        self,
        handler: PluginHandler,
        *,
        on_error: ErrorCallback,
        on_streams: Callable[[int], None] = lambda _: None,
        preferred_limit_seconds: float = PREFERRED_LIMIT_SECONDS,
        in_front: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._in_front = in_front
        self._handler = handler
        self._on_error = on_error
        self._on_streams = on_streams
        self._preferred_limit_seconds = preferred_limit_seconds
        self._streams = 0
        self._last_message: tuple[DeviceList, pb.ListAndWatchResponse] | None = None
        self._calls = _CallsInFlight()
        self._draining = False
        self._divert: Callable[[], Awaitable[bool]] | None = None

    def add_to(self, server: aio.Server) -> None:
        """Add the service's methods to the server.

        GetPreferredAllocation is declared as a stream of one request, which is the same on the wire. gRPC
        then reports the call before it reads the request, and the handler uses that time to request the
        node's state.
        """
        unary = grpc.unary_unary_rpc_method_handler
        methods: list[tuple[Any, Any, type[Message]]] = [
            (unary, self.GetDevicePluginOptions, pb.Empty),
            (grpc.unary_stream_rpc_method_handler, self.ListAndWatch, pb.Empty),
            (
                grpc.stream_unary_rpc_method_handler,
                self.GetPreferredAllocation,
                pb.PreferredAllocationRequest,
            ),
            (unary, self.Allocate, pb.AllocateRequest),
            (unary, self.PreStartContainer, pb.PreStartContainerRequest),
        ]
        handlers = {one.__name__: kind(one, request.FromString, serialise) for kind, one, request in methods}
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(_SERVICE, handlers),))

    def drain(self) -> None:
        """End all open streams without another message. Streams that open later end at once."""
        self._draining = True
        self._handler.broadcaster.wake()

    async def drain_between_calls(
        self, timeout_seconds: float, divert: Callable[[], Awaitable[bool]]
    ) -> None:
        """End the streams at a moment when the kubelet is unlikely to have a call pending.

        The moment matters, because the kubelet cancels its pending calls when a stream ends.

        While the kubelet is admitting pods, the best moment is right after an Allocate response, because the
        kubelet is then busy writing its checkpoint. ``divert`` is awaited before each such response, and may
        try to direct the kubelet to another endpoint. If ``divert`` returns true, the next pods may go to
        that endpoint, and the streams stay open. If ``divert`` returns false, the streams end with this
        response.

        The streams also end after a pause without calls. That pause must be twice as long as the longest
        recent pause, because a shorter one may be only the gap before the next pod. Once ``timeout_seconds``
        have passed, a pause of ``NO_PODS_SECONDS`` is enough. Waiting for a pause lets a pending call finish.
        A pause after a GetPreferredAllocation must last ``ALLOCATE_SECONDS``, because that pod's admission is
        not over. After ``LAST_CALL_SECONDS``, the streams end in any case.
        """
        clock, calls = asyncio.get_running_loop().time, self._calls
        self._divert, began = divert, clock()
        no_pods_seconds = max([NO_PODS_SECONDS, *(2 * one for one in calls.pauses if one < timeout_seconds)])
        while self._divert is divert and (now := clock()) < began + LAST_CALL_SECONDS:
            pause_seconds = no_pods_seconds if now < began + timeout_seconds else NO_PODS_SECONDS
            if calls.expects_allocate:
                pause_seconds = max(pause_seconds, ALLOCATE_SECONDS)
            if not calls.count and now - calls.last_ended_at > pause_seconds:
                break
            await asyncio.sleep(QUIET_SECONDS / 4)
        self._divert = None
        self.drain()

    async def idle(self, timeout_seconds: float) -> None:
        """Wait until no call has been open for ``QUIET_SECONDS``, or until the time limit."""
        clock = asyncio.get_running_loop().time
        calls = self._calls
        calls.last_ended_at = clock()
        end = calls.last_ended_at + timeout_seconds
        while (now := clock()) < end and (calls.count or now - calls.last_ended_at < QUIET_SECONDS):  # noqa: ASYNC110
            await asyncio.sleep(QUIET_SECONDS / 4)

    async def GetDevicePluginOptions(  # noqa: N802 - the protocol's name
        self, request: pb.Empty, context: _Context
    ) -> pb.DevicePluginOptions:
        if self._in_front is not None:
            await self._in_front()
        return self._handler.options

    async def ListAndWatch(  # noqa: N802
        self, request: pb.Empty, context: _Context
    ) -> AsyncIterator[pb.ListAndWatchResponse]:
        """Send the device list at once and after each change, until the kubelet or ``drain`` ends the stream.

        ``cursor`` records which version of the list this stream has written. It is updated after the
        ``yield``, because gRPC resumes the generator only when it has written the message.
        """
        with self._counted_stream(), self._handler.following() as cursor:
            sent: pb.ListAndWatchResponse | None = None
            current: DeviceList | None = None
            while not self._draining:
                try:
                    current = await self._next_list(current)
                    if self._draining:
                        return
                    message = self._cached_message(current)
                except Exception as error:
                    self._report_error("ListAndWatch", error)
                    raise
                if message != sent and self._in_front is None:
                    sent = message
                    yield message
                self._handler.broadcaster.written(cursor, current.version)

    async def GetPreferredAllocation(  # noqa: N802
        self, _requests: object, context: _Context
    ) -> pb.PreferredAllocationResponse:
        """Return one response for each container request. Only a deliberate rejection returns an error."""
        try:
            with self._calls:
                prefer = self._begin_preference()
                request = await context.read() or pb.PreferredAllocationRequest()
                chosen = [await self._prefer_or_fall_back(prefer, one) for one in request.container_requests]
                self._calls.expects_allocate = True
                return pb.PreferredAllocationResponse(
                    container_responses=[
                        pb.ContainerPreferredAllocationResponse(deviceIDs=ids) for ids in chosen
                    ]
                )
        except PodRefusedError as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))

    async def Allocate(  # noqa: N802
        self, request: pb.AllocateRequest, context: _Context
    ) -> pb.AllocateResponse:
        try:
            with self._calls:
                responses = [await self._handler.allocate(one) for one in _per_container(request)]
                is_last = self._divert is not None and not await self._divert()
        except Exception as error:  # noqa: BLE001 - a failure of ours must name its reason in the pod's status
            await self._abort("Allocate", error, context)
        response = responses[0] if responses else pb.AllocateResponse()
        for other in responses[1:]:
            response.MergeFrom(other)
        if is_last and not self._calls.count:
            self._divert = None
            # The response is written in this iteration of the event loop, and the streams end in a later one.
            self.drain()
        return response

    async def PreStartContainer(  # noqa: N802
        self, request: pb.PreStartContainerRequest, context: _Context
    ) -> pb.PreStartContainerResponse:
        try:
            with self._calls:
                return await self._handler.pre_start(request)
        except Exception as error:  # noqa: BLE001 - a failure of ours must name its reason in the pod's status
            await self._abort("PreStartContainer", error, context)

    def _begin_preference(self) -> Prefer:
        try:
            return self._handler.begin_preference()
        except Exception as error:  # noqa: BLE001 - an error would fail the pod; it is reported
            self._report_error("GetPreferredAllocation", error)
            return _fallback_preference

    async def _prefer_or_fall_back(
        self, prefer: Prefer, request: pb.ContainerPreferredAllocationRequest
    ) -> Sequence[DeviceId]:
        # There may be hundreds of ids. A slice copies them in one call, which is faster than iterating.
        available = cast(Ids, frozenset(request.available_deviceIDs[:]))
        must_include = cast(list[DeviceId], request.must_include_deviceIDs[:])
        size = request.allocation_size
        try:
            return await self._checked_preference(prefer, available, must_include, size)
        except asyncio.CancelledError as error:
            # If the kubelet has cancelled the call, pass that on. Otherwise only something that the handler
            # awaited was cancelled, such as a call on a closed channel, and the kubelet still needs a
            # response.
            if being_cancelled():
                raise
            self._report_error(
                "GetPreferredAllocation", PeerError(f"{error!r} in the handler", code="CANCELLED")
            )
        except PodRefusedError:
            raise
        except Exception as error:  # noqa: BLE001 - an error would fail the pod; it is reported
            self._report_error("GetPreferredAllocation", error)
        return fallback(available, must_include, size)

    async def _checked_preference(
        self, prefer: Prefer, available: Ids, must_include: Sequence[DeviceId], size: int
    ) -> Sequence[DeviceId]:
        """Return the handler's response.

        Raise if the request is invalid, or the response is invalid or late.
        """
        resource = self._handler.resource
        if problem := request_problem(available, must_include, size):
            raise PeerError(f"{resource}: {problem}", code="INVALID_ARGUMENT")
        async with asyncio.timeout(self._preferred_limit_seconds):
            response = await prefer(available, must_include, size)
        if problem := response_problem(response, available=available, must_include=must_include, size=size):
            raise ValueError(f"{resource}: {problem}")
        return response

    async def _next_list(self, current: DeviceList | None) -> DeviceList:
        """Return the next device list that a stream should send.

        For a new stream, ``current`` is ``None``, and the latest list is returned at once. Otherwise this
        waits until the list differs from ``current``, or until ``drain`` is called.
        """
        broadcaster = self._handler.broadcaster
        if current is None:
            return broadcaster.current
        return await broadcaster.wait_change(current.version, ended=lambda: self._draining)

    def _cached_message(self, devices: DeviceList) -> pb.ListAndWatchResponse:
        """Return the list's message. It is built once, and all streams share it."""
        if self._last_message is None or self._last_message[0] is not devices:
            self._last_message = devices, self._render(devices)
        return self._last_message[1]

    def _render(self, devices: DeviceList) -> pb.ListAndWatchResponse:
        message, left_out = device_list(devices.devices)
        if left_out:
            text = f"{self._handler.resource}: {left_out} devices do not fit the kubelet's message limit"
            self._report_error("ListAndWatch", PeerError(text, code="RESOURCE_EXHAUSTED"))
        return message

    async def _abort(self, method: str, error: Exception, context: _Context) -> NoReturn:
        self._report_error(method, error)
        name = error.code if isinstance(error, PeerError) else ""
        code = grpc.StatusCode.__members__.get(name, grpc.StatusCode.INTERNAL)
        await context.abort(code, f"{self._handler.resource}: {error}")

    def _report_error(self, method: str, error: Exception) -> None:
        """Call ``on_error``. If that fails too, the failure is logged, and does not reach the kubelet."""
        try:
            self._on_error(method, error)
        except Exception:  # noqa: BLE001 - logged
            _LOG.exception("on_error failed", extra={"resource": self._handler.resource, "rpc": method})

    @contextmanager
    def _counted_stream(self) -> Iterator[None]:
        self._streams += 1
        self._on_streams(self._streams)
        try:
            yield
        finally:
            self._streams -= 1
            self._on_streams(self._streams)


class _CallsInFlight:
    """A context manager around each call.

    It counts the pending calls, and keeps the recent pauses between calls.
    """

    def __init__(self) -> None:
        self.count = 0
        self.last_ended_at = 0.0
        self.expects_allocate = False
        self.pauses: deque[float] = deque(maxlen=32)

    def __enter__(self) -> None:
        self.pauses.append(asyncio.get_running_loop().time() - self.last_ended_at)
        self.count += 1
        self.expects_allocate = False

    def __exit__(self, *_: object) -> None:
        self.count -= 1
        self.last_ended_at = asyncio.get_running_loop().time()


def _per_container(request: pb.AllocateRequest) -> Iterator[pb.AllocateRequest]:
    """Yield one copy of the request for each container, with only that container's request in it."""
    if len(request.container_requests) == 1:
        yield request
        return
    for container in request.container_requests:
        one = pb.AllocateRequest()
        one.CopyFrom(request)
        del one.container_requests[:]
        one.container_requests.append(container)
        yield one


async def _fallback_preference(
    available: Ids, must_include: Sequence[DeviceId], size: int
) -> Sequence[DeviceId]:
    return fallback(available, must_include, size)
