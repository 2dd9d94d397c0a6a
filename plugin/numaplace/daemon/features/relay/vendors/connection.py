"""The gRPC client for one vendor plugin.

Forwarded messages keep any fields that numaplace does not know, and errors keep their gRPC code. Every call
except ListAndWatch has a timeout, even if the kubelet sets no timeout for that call.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import cast

from google.protobuf.message import Message
from grpc import ChannelConnectivity, aio

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.pluginregistration_pb2 import InfoRequest, PluginInfo
from numaplace.adapters.kubelet.api.pluginregistration_pb2_grpc import RegistrationStub
from numaplace.adapters.kubelet.calls import parsed, serialise, too_large
from numaplace.adapters.kubelet.channel import open_channel, response_of
from numaplace.adapters.kubelet.constants import LIST_LIMIT_BYTES
from numaplace.adapters.kubelet.sockets import reachable_path
from numaplace.core.model.names import DeviceId

LARGEST_LIST_BYTES = 32 * 1024 * 1024
"""A device list that is larger than this ends the stream.

A list that is smaller than this, but exceeds the kubelet's limit, is received and then ignored.
"""

_SERVICE = "/v1beta1.DevicePlugin/"
_CALLS = ("GetDevicePluginOptions", "Allocate", "PreStartContainer", "GetPreferredAllocation")


class VendorConnection:
    """A channel that connects with its first call, and stays open until ``close``.

    The constructor raises ``OSError`` if the socket's directory does not exist.
    """

    def __init__(self, path: Path, *, connect_seconds: float) -> None:
        self._name = path.name
        with ExitStack() as stack:
            reachable = stack.enter_context(reachable_path(path))
            self._channel = open_channel(
                reachable, receive_limit_bytes=LARGEST_LIST_BYTES, connect_seconds=connect_seconds
            )
            self._open = stack.pop_all()
        self._calls: dict[str, aio.UnaryUnaryMultiCallable[Message, bytes]] = {
            name: self._channel.unary_unary(_SERVICE + name, request_serializer=serialise) for name in _CALLS
        }

    async def close(self) -> None:
        await self._channel.close()
        self._open.close()

    async def options(self, *, timeout_seconds: float) -> pb.DevicePluginOptions:
        return await self._call(
            "GetDevicePluginOptions", pb.Empty(), pb.DevicePluginOptions(), timeout_seconds=timeout_seconds
        )

    async def info(self, *, timeout_seconds: float) -> PluginInfo:
        """Call GetInfo of a plugin in ``plugins_registry``, which serves both APIs at its socket."""
        call = RegistrationStub(self._channel).GetInfo(InfoRequest(), timeout=timeout_seconds)
        return await response_of(call, what="GetInfo")

    async def disconnected(self) -> None:
        """Return when the connection has closed. gRPC also closes an idle connection, after 30 minutes."""
        while self._channel.get_state() is ChannelConnectivity.READY:
            await self._channel.wait_for_state_change(ChannelConnectivity.READY)

    async def lists(self) -> AsyncIterator[bytes]:
        """Yield the undecoded messages of one ListAndWatch stream. Raises ``PeerError`` if it fails."""
        method: aio.UnaryStreamMultiCallable[pb.Empty, bytes] = self._channel.unary_stream(
            _SERVICE + "ListAndWatch", request_serializer=pb.Empty.SerializeToString
        )
        stream = method(pb.Empty())
        what = f"ListAndWatch of {self._name}"
        while True:
            message = await response_of(stream.read(), what=what)
            if message is aio.EOF:
                return
            yield cast(bytes, message)

    async def allocate(self, request: pb.AllocateRequest, *, timeout_seconds: float) -> pb.AllocateResponse:
        return await self._call("Allocate", request, pb.AllocateResponse(), timeout_seconds=timeout_seconds)

    async def pre_start(
        self, request: pb.PreStartContainerRequest, *, timeout_seconds: float
    ) -> pb.PreStartContainerResponse:
        return await self._call(
            "PreStartContainer", request, pb.PreStartContainerResponse(), timeout_seconds=timeout_seconds
        )

    async def preferred(
        self,
        available: Sequence[DeviceId],
        must_include: Sequence[DeviceId],
        size: int,
        *,
        timeout_seconds: float,
    ) -> Sequence[DeviceId]:
        """Return the plugin's choice without validating it. Raises ``PeerError`` if the call fails."""
        request = pb.PreferredAllocationRequest(
            container_requests=[
                pb.ContainerPreferredAllocationRequest(
                    available_deviceIDs=available, must_include_deviceIDs=must_include, allocation_size=size
                )
            ]
        )
        response = await self._call(
            "GetPreferredAllocation",
            request,
            pb.PreferredAllocationResponse(),
            timeout_seconds=timeout_seconds,
        )
        if not response.container_responses:
            # The kubelet also treats this as no preference (``callGetPreferredAllocationIfAvailable``).
            return []
        return cast(list[DeviceId], list(response.container_responses[0].deviceIDs))

    async def _call[M: Message](
        self, method: str, request: Message, response: M, *, timeout_seconds: float
    ) -> M:
        """Return the response.

        Raises ``PeerError`` if the call fails, or if the kubelet would reject the response.
        """
        raw = await response_of(self._calls[method](request, timeout=timeout_seconds), what=method)
        what = f"{method}: the response of {self._name}"
        if len(raw) > LIST_LIMIT_BYTES:
            raise too_large(f"{len(raw)} bytes: the kubelet's limit is {LIST_LIMIT_BYTES}", what=what)
        return parsed(response, raw, what=what)
