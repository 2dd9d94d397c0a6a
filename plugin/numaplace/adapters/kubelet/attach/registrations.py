"""Calls the kubelet's Register method to change its state for a resource, without serving the resource.

The kubelet lets any process register any socket. For each resource, a kubelet before 1.37 keeps a *current
client*, which is its connection to the socket that was registered last. When any ListAndWatch stream of the
resource ends, the kubelet closes the current client. The calls here replace or clear that client;
``core.attaching`` explains why. Failures raise ``PeerError`` or ``OSError``.
"""

import asyncio
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import grpc

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.channel import new_server, open_channel, response_of, serving, unix_target
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_DIRECTORY, VERSION
from numaplace.adapters.kubelet.sockets import (
    SocketIdentity,
    foreign_listener,
    reachable_path,
    socket_identity,
)
from numaplace.core.model.names import ResourceName
from numaplace.util.errors import PeerError

CALL_SECONDS = 5.0
"""The timeout of each call. It is short because the chart's pod has only 15 s to terminate."""
SETTLE_SECONDS = 0.1
"""The time that the kubelet gets to act on the end of a stream. No API shows when the kubelet has acted."""

_REJECTED = "UNKNOWN"
"""The gRPC code of the kubelet's own errors."""


@dataclass(frozen=True, slots=True)
class Registrations:
    """Registers sockets for one resource.

    ``kubelet`` identifies the kubelet's socket at the time when the caller decided to register. If the
    kubelet has restarted since then, the registration fails, because that decision is out of date.
    """

    directory: Path
    resource: ResourceName
    kubelet: SocketIdentity

    async def register(self, socket: Path, *, timeout_seconds: float = CALL_SECONDS) -> None:
        kubelet_socket = self.directory / KUBELET_SOCKET
        if socket_identity(kubelet_socket) != self.kubelet:
            raise PeerError("the kubelet has restarted", code="ABORTED")
        endpoint = str(socket.relative_to(self.directory))
        request = pb.RegisterRequest(version=VERSION, endpoint=endpoint, resource_name=self.resource)
        async with open_channel(kubelet_socket) as channel:
            call = rpc.RegistrationStub(channel).Register(request, timeout=timeout_seconds)
            await response_of(call, what=f"Register {self.resource} at {kubelet_socket}")

    async def clear_client(self) -> None:
        """Clear the kubelet's current client for the resource, by a registration that fails.

        The registered socket is the kubelet's own. That socket rejects GetDevicePluginOptions, so the kubelet
        logs an error.
        """
        try:
            await self.register(self.directory / KUBELET_SOCKET)
        except PeerError as error:
            if error.code != _REJECTED:
                raise

    async def connect_and_disconnect(self, *, unless: Callable[[], bool] = lambda: False) -> None:
        """Register a server that lacks ListAndWatch, so that the new endpoint disconnects at once.

        A kubelet before 1.37 then marks the devices as unhealthy. A newer kubelet switches to another
        endpoint of the resource, if one is still connected.

        ``unless`` is called when the kubelet requests the server's options, which is the last chance to
        withdraw the registration. If ``unless`` returns true, the registration fails. The check is made so
        late because a daemon that is starved of CPU may reach this point long after the caller has decided to
        register.
        """

        async def empty_options(_request: bytes, context: grpc.aio.ServicerContext[bytes, bytes]) -> bytes:
            if unless():
                await context.abort(grpc.StatusCode.ABORTED, "numaplace has withdrawn this registration")
            return b""

        server = new_server()
        service = pb.DESCRIPTOR.services_by_name["DevicePlugin"].full_name
        handler: grpc.RpcMethodHandler[bytes, bytes] = grpc.unary_unary_rpc_method_handler(empty_options)
        methods = {"GetDevicePluginOptions": handler}
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, methods),))
        socket = self.directory / OWN_DIRECTORY / f"brief-{secrets.token_hex(4)}.sock"
        socket.parent.mkdir(mode=0o700, exist_ok=True)
        try:
            server.add_insecure_port(unix_target(socket))
        except RuntimeError as error:
            raise PeerError(f"{socket}: {error}", code="UNAVAILABLE") from error
        try:
            async with serving(server):
                await self.register(socket)
        finally:
            with suppress(OSError):
                socket.unlink()
        await asyncio.sleep(SETTLE_SECONDS)


async def check_plugin_responds(socket: Path, *, timeout_seconds: float) -> None:
    """Raise ``PeerError`` unless a trusted device plugin responds at the socket."""
    if refusal := foreign_listener(socket):
        raise PeerError(f"{socket.name}: {refusal}", code="UNAVAILABLE")
    with reachable_path(socket) as reachable:
        async with open_channel(reachable) as channel:
            call = rpc.DevicePluginStub(channel).GetDevicePluginOptions(pb.Empty(), timeout=timeout_seconds)
            await response_of(call, what=f"GetDevicePluginOptions at {socket.name}")
