"""The kubelet's side of the device plugin API: the Registration server, and one client per plugin.

A plugin is identified by its resource and its socket path. While the plugin waits for the response to
Register, the kubelet dials back and requests its options. The kubelet then keeps a ListAndWatch stream, and
considers the plugin gone when the stream ends. Several plugins of one resource may be connected at once, as
during an upgrade. All of them publish devices, and each device list replaces the previous one. The kubelet
sends its calls to the newest plugin.

Reimplements kubelet v1.37.2 ``pkg/kubelet/cm/devicemanager``: ``plugin/v1beta1/{server,handler,client}.go``,
``PluginConnected``, ``PluginDisconnected``, ``CleanupPluginDirectory``, ``endpoint.go``. That kubelet *falls
back* to another connected plugin when one is gone. If ``falls_back`` is false, this module instead follows
``connectClient`` and ``runClient`` of v1.36.8, which ``core.attaching`` explains.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import grpc
from grpc import aio

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import DevicePluginStub, RegistrationServicer
from numaplace.adapters.kubelet.channel import response_of, unix_target
from numaplace.adapters.kubelet.constants import VERSION
from numaplace.core.model.names import ResourceName, is_extended_resource
from numaplace.demo.emulator.node import Node
from numaplace.demo.emulator.values import Endpoint, Limits, Registration
from numaplace.demo.emulator.waiting import Changes
from numaplace.util.cancelling import being_cancelled
from numaplace.util.errors import InputError, PeerError

if TYPE_CHECKING:
    from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import DevicePluginAsyncStub

# The kubelet's client keeps gRPC's default limit of 4 MiB: a larger ListAndWatch message ends the stream.
_CLIENT_OPTIONS: tuple[tuple[str, int | str], ...] = (
    ("grpc.default_authority", "localhost"),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 2000),
    ("grpc.max_reconnect_backoff_ms", 100),
)


def remove_sockets(directory: Path) -> None:
    """Delete the directory's sockets, and leave its other entries (``CleanupPluginDirectory``)."""
    for path in directory.iterdir():
        if path.is_socket():
            path.unlink()


@dataclass(eq=False, slots=True)
class PluginClient:
    """The kubelet's connection to one device plugin."""

    resource: ResourceName
    socket_path: str
    channel: aio.Channel
    options: pb.DevicePluginOptions
    stopped: bool = False

    @property
    def stub(self) -> DevicePluginAsyncStub:
        """The gRPC stub for calls to the plugin. Raises ``PeerError`` once the plugin is gone."""
        if self.stopped:
            raise PeerError(f"the plugin of {self.resource} is gone", code="STOPPED")
        return DevicePluginStub(self.channel)


class PluginServer(RegistrationServicer):
    """Serves Registration, and connects to each plugin that registers.

    Each start of the kubelet creates a new ``PluginServer``.
    """

    def __init__(
        self,
        directory: Path,
        *,
        node: Node,
        tasks: asyncio.TaskGroup,
        changes: Changes,
        limits: Limits,
        on_publish: Callable[[ResourceName], None],
        falls_back: Callable[[], bool],
    ) -> None:
        self._falls_back = falls_back
        self._current: dict[ResourceName, PluginClient] = {}
        self._directory = directory
        self._node = node
        self._tasks = tasks
        self._changes = changes
        self._limits = limits
        self._on_publish = on_publish
        self._clients: list[PluginClient] = []
        self._connected: dict[ResourceName, dict[str, PluginClient]] = {}
        self._primary: dict[ResourceName, PluginClient] = {}
        self._streams: set[asyncio.Task[None]] = set()
        self.registrations: list[Registration] = []

    async def Register(  # noqa: N802
        self, request: pb.RegisterRequest, context: aio.ServicerContext[Any, Any]
    ) -> pb.Empty:
        """Validate the request, connect to the plugin's socket, and read the plugin's options.

        If any of these steps fails, the call ends with the gRPC status UNKNOWN.
        """
        problem = await self._register(request)
        self.registrations.append(
            Registration(
                resource=ResourceName(request.resource_name),
                endpoint=request.endpoint,
                version=request.version,
                problem=problem,
            )
        )
        self._changes.notify()
        if problem:
            await context.abort(grpc.StatusCode.UNKNOWN, problem)
        return pb.Empty()

    def primary(self, resource: ResourceName) -> PluginClient | None:
        """Return the plugin that the kubelet calls for the resource, even if that plugin is gone."""
        return self._primary.get(resource)

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        return tuple(
            Endpoint(
                resource=client.resource,
                socket_path=client.socket_path,
                preferred_allocation=client.options.get_preferred_allocation_available,
                primary=self._primary.get(client.resource) is client,
            )
            for clients in self._connected.values()
            for client in clients.values()
        )

    def stop(self) -> None:
        for stream in self._streams:
            stream.cancel()

    async def _register(self, request: pb.RegisterRequest) -> str:
        if request.version != VERSION:
            return f"version {request.version!r} is not supported, {VERSION!r} is"
        if not is_extended_resource(request.resource_name):
            return f"{request.resource_name!r} is not the name of an extended resource"
        resource = ResourceName(request.resource_name)
        # Go joins paths lexically, so even an absolute endpoint stays under the directory.
        socket_path = f"{self._directory}/{request.endpoint.lstrip('/')}"
        try:
            channel = aio.insecure_channel(unix_target(socket_path), options=_CLIENT_OPTIONS)
            client = PluginClient(resource, socket_path, channel, pb.DevicePluginOptions())
            self._current[resource] = client
            await self._dial(client)
        except (PeerError, InputError) as error:
            # After a failed registration, the kubelet drops all its clients for that socket path, even a
            # client whose plugin is still connected.
            self._drop_clients(resource, socket_path)
            self._current.pop(resource, None)
            return str(error)
        self._clients.append(client)
        self._connected.setdefault(resource, {})[socket_path] = client
        self._primary[resource] = client
        stream = self._tasks.create_task(self._watch(client))
        self._streams.add(stream)
        stream.add_done_callback(self._streams.discard)
        return ""

    async def _dial(self, client: PluginClient) -> None:
        resource, socket_path, channel = client.resource, client.socket_path, client.channel
        try:
            async with asyncio.timeout(self._limits.dial_seconds):
                await channel.channel_ready()
            client.options = await response_of(
                DevicePluginStub(channel).GetDevicePluginOptions(
                    pb.Empty(), timeout=self._limits.call_seconds
                ),
                what="GetDevicePluginOptions",
            )
            if self._falls_back() and socket_path in self._connected.get(resource, {}):
                raise PeerError(f"a plugin is already connected at {socket_path}")  # noqa: TRY301
        except TimeoutError as error:
            await channel.close()
            raise PeerError(f"nothing serves {socket_path}", code="UNAVAILABLE") from error
        except BaseException:
            await channel.close()
            raise

    async def _watch(self, client: PluginClient) -> None:
        try:
            try:
                async for message in client.stub.ListAndWatch(pb.Empty()):
                    self._node.publish(client.resource, message.devices)
                    self._on_publish(client.resource)
                    self._changes.notify()
            except aio.AioRpcError:
                pass
            except asyncio.CancelledError:
                # grpcio also raises this for a closed channel.
                if being_cancelled():
                    raise
            if self._falls_back() and client not in self._clients:
                # A rejected registration at the same socket has dropped this client. The kubelet then does
                # not notice that the client's stream has ended. It keeps the plugin's devices healthy and the
                # connection open. Until the kubelet restarts, it rejects every registration of that socket.
                await asyncio.Event().wait()
            self._drop_clients(client.resource, client.socket_path)
            if self._falls_back():
                self._disconnect(client)
            else:
                await self._disconnect_current(ended=client)
            self._changes.notify()
            if not client.stopped:
                # The kubelet may still use this client for the resource, so keep its channel open. The next
                # call then dials the same path again.
                await asyncio.Event().wait()
        finally:
            await client.channel.close()

    def _drop_clients(self, resource: ResourceName, socket_path: str) -> None:
        self._clients = [
            one for one in self._clients if (one.resource, one.socket_path) != (resource, socket_path)
        ]

    async def _disconnect_current(self, *, ended: PluginClient) -> None:
        connected = self._connected[ended.resource]
        if connected.get(ended.socket_path) is ended:
            del connected[ended.socket_path]
        if (current := self._current.pop(ended.resource, None)) is not None:
            current.stopped = self._primary[ended.resource].stopped = True
            self._node.devices.lose(ended.resource)
            await current.channel.close()

    def _disconnect(self, client: PluginClient) -> None:
        client.stopped = True
        others = self._connected[client.resource]
        del others[client.socket_path]
        if others:
            self._primary[client.resource] = next(iter(others.values()))
        else:
            del self._connected[client.resource]
            self._node.devices.lose(client.resource)
