"""The processes beside the daemon: ``python -m bench.child ROLE FOLDER [RESOURCE…]``.

Each prints one line of JSON when it is ready (the kubelet: one more when all resources are registered), and
ends when its standard input does.
"""

import asyncio
import itertools
import json
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import prometheus_client
from grpc import (
    aio,
    method_handlers_generic_handler,
    unary_stream_rpc_method_handler,
    unary_unary_rpc_method_handler,
)
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.api.podresources_pb2 import AllocatableResourcesResponse
from numaplace.adapters.kubelet.channel import new_server, unix_target

Context = aio.ServicerContext[Any, Any]

LIST_SERVICE = "v1.PodResourcesLister"
PODS_SERVICE = "v1alpha1.Pods"
CONTROL_SERVICE = "bench.Control"


class Reference(rpc.DevicePluginServicer):
    """Decodes a GetPreferredAllocation request and returns a constant. Nothing else is called."""

    async def GetPreferredAllocation(  # noqa: N802 - the protocol's name
        self, request: pb.PreferredAllocationRequest, context: Context
    ) -> pb.PreferredAllocationResponse:
        return pb.PreferredAllocationResponse(
            container_responses=[pb.ContainerPreferredAllocationResponse(deviceIDs=["vf-0-0"])]
        )

    async def Allocate(self, request: pb.AllocateRequest, context: Context) -> pb.AllocateResponse:  # noqa: N802
        return pb.AllocateResponse()

    async def GetDevicePluginOptions(self, request: pb.Empty, context: Context) -> pb.DevicePluginOptions:  # noqa: N802
        return pb.DevicePluginOptions()

    async def PreStartContainer(  # noqa: N802
        self, request: pb.PreStartContainerRequest, context: Context
    ) -> pb.PreStartContainerResponse:
        return pb.PreStartContainerResponse()

    async def ListAndWatch(  # noqa: N802
        self, request: pb.Empty, context: Context
    ) -> AsyncIterator[pb.ListAndWatchResponse]:
        yield pb.ListAndWatchResponse()


class Listing:
    """A PodResources API that answers with bytes it was given, several in turn; and a Pods API."""

    def __init__(self) -> None:
        self._lists: list[bytes] = [b""]
        self._allocatable = b""
        self.plugins_registered = False
        """Until then a kubelet has no devices: those would be another plugin's."""
        self._pods = b""
        self._next = 0

    def add_to(self, server: aio.Server) -> None:
        server.add_generic_rpc_handlers(
            (
                _raw(LIST_SERVICE, {"List": self._list, "GetAllocatableResources": self._capacity}),
                _raw(PODS_SERVICE, {"ListPods": self._list_pods}),
                _raw(
                    CONTROL_SERVICE,
                    {
                        "Replace": self._replace,
                        "Add": self._add,
                        "Allocatable": self._set_allocatable,
                        "Pods": self._set_pods,
                    },
                ),
            )
        )

    async def _list(self, request: bytes, context: object) -> bytes:
        self._next += 1
        return self._lists[self._next % len(self._lists)]

    async def _capacity(self, request: bytes, context: object) -> bytes:
        if self.plugins_registered:
            return self._allocatable
        capacity = AllocatableResourcesResponse.FromString(self._allocatable)
        del capacity.devices[:]
        return capacity.SerializeToString()

    async def _replace(self, request: bytes, context: object) -> bytes:
        self._lists = [request]
        return b""

    async def _add(self, request: bytes, context: object) -> bytes:
        self._lists.append(request)
        return b""

    async def _list_pods(self, request: bytes, context: object) -> bytes:
        return self._pods

    async def _set_pods(self, request: bytes, context: object) -> bytes:
        self._pods = request
        return b""

    async def _set_allocatable(self, request: bytes, context: object) -> bytes:
        self._allocatable = request
        return b""


def _raw(service: str, methods: dict[str, Callable[[bytes, object], Awaitable[bytes]]]) -> Any:
    handlers: Any = {name: unary_unary_rpc_method_handler(method) for name, method in methods.items()}
    return method_handlers_generic_handler(service, handlers)


async def reference(folder: Path, _: list[str]) -> None:
    """Serve the constant, as the daemon would: a server of the same kind, with the same imports."""
    server = new_server()
    rpc.add_DevicePluginServicer_to_server(Reference(), server)
    server.add_insecure_port(unix_target(folder / "reference.sock"))
    await server.start()
    prometheus_client.Counter("calls", "Calls.")
    say({"ready": time.monotonic()})
    await ended()
    await server.stop(None)


async def lister(folder: Path, _: list[str]) -> None:
    """Call List once a second and drop the response: enough calls for a CPU time that can be measured."""
    async with aio.insecure_channel(unix_target(folder / "list.sock")) as channel:
        call: Any = channel.unary_unary(f"/{LIST_SERVICE}/List")
        say({"ready": time.monotonic()})
        stop = asyncio.create_task(ended())
        while not stop.done():
            await call(b"")
            await asyncio.wait({stop}, timeout=1)


async def kubelet(folder: Path, resources: list[str]) -> None:
    """Be the kubelet: Registration and ListAndWatch by the emulator, PodResources by given bytes."""
    from numaplace.core.model.topology import NumaTopology
    from numaplace.demo.emulator import EmulatedNode, KubeletEmulator

    server, listing = new_server(), Listing()
    listing.add_to(server)
    server.add_insecure_port(unix_target(folder / "list.sock"))
    await server.start()
    async with KubeletEmulator(folder, EmulatedNode(NumaTopology(nodes=tuple(range(8))))) as emulator:
        say({"ready": time.monotonic()})
        stop = asyncio.create_task(ended())

        def all_known() -> bool:
            return all(emulator.allocatable(resource) for resource in resources)  # type: ignore[arg-type]

        await emulator.wait_until(all_known, timeout_seconds=60)
        listing.plugins_registered = True
        sockets = {one.resource: one.socket_path for one in emulator.endpoints}
        say({"registered": time.monotonic(), "sockets": sockets})
        await stop
    await server.stop(None)


class VendorPlugin(Reference):
    """A vendor's device plugin: Allocate gives a variable, a call of ``Flip`` changes a stream's list."""

    def __init__(self, devices: int) -> None:
        self._lists = {
            healthy: pb.ListAndWatchResponse(
                devices=[
                    pb.Device(
                        ID=f"GPU-{number:08x}-0000-0000-0000-000000000000",
                        health="Healthy" if healthy else "Unhealthy",
                        topology=pb.TopologyInfo(nodes=[pb.NUMANode(ID=number % 2)]),
                    )
                    for number in range(devices)
                ]
            )
            for healthy in (True, False)
        }
        self._changed: list[asyncio.Event] = []

    async def Allocate(self, request: pb.AllocateRequest, context: Context) -> pb.AllocateResponse:  # noqa: N802
        return pb.AllocateResponse(
            container_responses=[
                pb.ContainerAllocateResponse(envs={"DEVICES": ",".join(one.devices_ids)})
                for one in request.container_requests
            ]
        )

    async def ListAndWatch(  # noqa: N802
        self, request: pb.Empty, context: Context
    ) -> AsyncIterator[pb.ListAndWatchResponse]:
        changed = asyncio.Event()
        self._changed.append(changed)
        for healthy in itertools.cycle((True, False)):
            yield self._lists[healthy]
            await changed.wait()
            changed.clear()

    async def flip(self, request: bytes, context: object) -> bytes:
        """Change one stream's list. The request is its number, by the order of opening, as one byte."""
        self._changed[request[0]].set()
        return b""


async def vendor(folder: Path, resources: list[str]) -> None:
    """Serve devices, and register them with the relay."""
    (resource,) = resources
    directory = folder / "np/device-plugins"
    plugin, server = VendorPlugin(512), new_server()
    rpc.add_DevicePluginServicer_to_server(plugin, server)
    server.add_generic_rpc_handlers((_raw(CONTROL_SERVICE, {"Flip": plugin.flip}),))
    server.add_insecure_port(unix_target(directory / "vendor.sock"))
    await server.start()
    async with aio.insecure_channel(unix_target(directory / "kubelet.sock")) as channel:
        await rpc.RegistrationStub(channel).Register(
            pb.RegisterRequest(version="v1beta1", endpoint="vendor.sock", resource_name=resource),
            wait_for_ready=True,
        )
    say({"ready": time.monotonic()})
    await ended()
    await server.stop(None)


async def hop(folder: Path, _: list[str]) -> None:
    """Pass Allocate and ListAndWatch on as bytes, and nothing else: what any process in between costs."""
    async with aio.insecure_channel(unix_target(folder / "np/device-plugins/vendor.sock")) as channel:
        allocate: Any = channel.unary_unary("/v1beta1.DevicePlugin/Allocate")
        lists: Any = channel.unary_stream("/v1beta1.DevicePlugin/ListAndWatch")

        async def passed_on(request: bytes, context: object) -> bytes:
            answer: bytes = await allocate(request)
            return answer

        async def all_passed_on(request: bytes, context: object) -> AsyncIterator[bytes]:
            async for message in lists(request):
                yield message

        handlers: Any = {
            "Allocate": unary_unary_rpc_method_handler(passed_on),
            "ListAndWatch": unary_stream_rpc_method_handler(all_passed_on),
        }
        server = new_server()
        server.add_generic_rpc_handlers((method_handlers_generic_handler("v1beta1.DevicePlugin", handlers),))
        server.add_insecure_port(unix_target(folder / "hop.sock"))
        await server.start()
        say({"ready": time.monotonic()})
        await ended()
        await server.stop(None)


async def webhook(folder: Path, _: list[str]) -> None:
    """Allow every AdmissionReview, on the gate's HTTP library and with its certificate."""
    import ssl

    from aiohttp import web

    async def allow(request: web.BaseRequest) -> web.Response:
        response = {"uid": (await request.json())["request"]["uid"], "allowed": True}
        return web.json_response({"kind": "AdmissionReview", "response": response})

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "tls.crt", folder / "tls.key")
    loop = asyncio.get_running_loop()
    server = await loop.create_server(web.Server(allow, access_log=None), "127.0.0.1", 0, ssl=tls)
    say({"port": server.sockets[0].getsockname()[1]})
    await ended()
    server.close()


async def ended() -> None:
    """Return when standard input is closed."""
    await asyncio.to_thread(sys.stdin.read)


def say(fact: dict[str, object]) -> None:
    """Print a fact for the parent."""
    print(json.dumps(fact), flush=True)


ROLES = {
    "reference": reference,
    "kubelet": kubelet,
    "vendor": vendor,
    "hop": hop,
    "webhook": webhook,
    "lister": lister,
}

if __name__ == "__main__":
    asyncio.run(ROLES[sys.argv[1]](Path(sys.argv[2]), sys.argv[3:]))
