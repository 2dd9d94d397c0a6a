"""Fakes of the kubelet's Registration and PodResources servers, with faults that tests can switch on.

They run in the test's own event loop.
"""

import asyncio
import contextlib
from pathlib import Path

import grpc
from grpc import aio
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as dp
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as dp_rpc
from numaplace.adapters.kubelet.api import podresources_pb2 as pr
from numaplace.adapters.kubelet.podresources.convert import decoding_pod
from numaplace.core.model.podresources import PodUse
from numaplace.util.slices import at_once
from virtual_time import monotonic

PATIENCE_SECONDS = 60.0

# Like the kubelet's, each connection stands alone. In grpcio's shared subchannel pool, it would inherit the
# back-off of an earlier connection that found the same socket path without a server.
_DIAL_OPTIONS = (("grpc.default_authority", "localhost"), ("grpc.use_local_subchannel_pool", 1))


class Registered:
    """An accepted registration: its request, the plugin's options, and the device lists received so far."""

    def __init__(self, request: dp.RegisterRequest, options: dp.DevicePluginOptions) -> None:
        self.request = request
        self.options = options
        self.lists: list[list[str]] = []
        self.stream_ended = False

    @property
    def endpoint(self) -> str:
        return self.request.endpoint


class KubeletSide(dp_rpc.RegistrationServicer):
    """Like the kubelet, connects to the plugin during Register, and then reads its ListAndWatch stream."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.accepted: list[Registered] = []
        self.attempts = 0
        self.refuse: str = ""
        self.abandon_streams = False
        self.confuses_servers = False
        self._server: aio.Server | None = None
        self._channels: list[aio.Channel] = []
        self._tasks: list[asyncio.Task[None]] = []

    async def start(self, *, clean: bool = True) -> None:
        """Start serving. With ``clean``, first remove all sockets in the directory, as a kubelet does."""
        for left in self.directory.glob("*.sock" if clean else "kubelet.sock"):
            left.unlink()
        self._server = aio.server()
        dp_rpc.add_RegistrationServicer_to_server(self, self._server)
        self._server.add_insecure_port(f"unix:{self.directory / 'kubelet.sock'}")
        await self._server.start()

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.drop_streams()
        self._tasks = []
        if self._server is not None:
            await self._server.stop(0)
            self._server = None

    async def restart(self) -> None:
        await self.stop()
        await self.start()

    async def Register(self, request, context):  # noqa: N802 - the protocol's name
        self.attempts += 1
        if self.refuse:
            await context.abort(grpc.StatusCode.UNKNOWN, self.refuse)
        channel = aio.insecure_channel(f"unix:{self.directory / request.endpoint}", options=_DIAL_OPTIONS)
        self._channels.append(channel)
        stub = dp_rpc.DevicePluginStub(channel)
        options = await stub.GetDevicePluginOptions(dp.Empty(), timeout=PATIENCE_SECONDS)
        registered = Registered(request, options)
        self.accepted.append(registered)
        if not self.abandon_streams:
            self._tasks.append(asyncio.create_task(self._follow(stub, registered)))
        return dp.Empty()

    async def _follow(self, stub, registered: Registered) -> None:
        with contextlib.suppress(aio.AioRpcError, asyncio.CancelledError):
            async for response in stub.ListAndWatch(dp.Empty()):
                registered.lists.append([device.ID for device in response.devices])
        registered.stream_ended = True
        if self.confuses_servers:
            # Kubelets before 1.36 find the client to disconnect by the resource name alone.
            await self.drop_streams()

    async def drop_streams(self) -> None:
        """Close the connections to all plugins, as the kubelet does after a list that it could not read."""
        channels, self._channels = self._channels, []
        for channel in channels:
            await channel.close()

    @property
    def last(self) -> Registered:
        return self.accepted[-1]


class PodResourcesSide(grpc.GenericRpcHandler):
    """A PodResources server that returns the bytes in ``replies``.

    Methods in ``fail`` return that status code. If ``gate`` is set, each call waits for that event.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.replies: dict[str, bytes] = {
            "List": b"",
            "GetAllocatableResources": b"",
            "Get": pr.GetPodResourcesResponse().SerializeToString(),
        }
        self.fail: dict[str, grpc.StatusCode] = {}
        self.gate: asyncio.Event | None = None
        self.calls: list[str] = []
        self.times: list[float] = []
        self._server: aio.Server | None = None

    def say(self, *pods: pr.PodResources) -> None:
        self.replies["List"] = pr.ListPodResourcesResponse(pod_resources=pods).SerializeToString()

    async def start(self) -> None:
        self._server = aio.server()
        self._server.add_generic_rpc_handlers((self,))
        self._server.add_insecure_port(f"unix:{self.path}")
        await self._server.start()

    async def stop(self) -> None:
        if self._server is not None:
            await self._server.stop(0)
            self._server = None

    def service(self, details):
        service, _, method = details.method.rpartition("/")
        if service != "/v1.PodResourcesLister" or method not in self.replies:
            return None

        async def answer(request: bytes, context) -> bytes:
            self.calls.append(method)
            self.times.append(monotonic())
            reply = self.replies[method]
            if self.gate is not None:
                await self.gate.wait()
            if method in self.fail:
                await context.abort(self.fail[method], "told to fail")
            return reply

        return grpc.unary_unary_rpc_method_handler(answer)


def pod(name: str, *, resource: str = "", ids: tuple[str, ...] = (), nodes: tuple[int, ...] = ()):
    """A pod with one container that holds the devices."""
    message = pr.PodResources(name=name, namespace="default")
    container = message.containers.add(name="main")
    if resource:
        block = container.devices.add(resource_name=resource, device_ids=ids)
        block.topology.nodes.extend(pr.NUMANode(ID=node) for node in nodes)
    return message


def plain_pods(raw: bytes) -> tuple[PodUse, ...]:
    """Decode a List response pod by pod, as responses to Get: the reference for ``ListDecoder``."""
    pods = pr.ListPodResourcesResponse.FromString(raw).pod_resources
    responses = (pr.GetPodResourcesResponse(pod_resources=one).SerializeToString() for one in pods)
    return tuple(at_once(decoding_pod(response)) for response in responses)
