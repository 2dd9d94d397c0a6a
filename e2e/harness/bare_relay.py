"""A relay that decides nothing: ``python bare_relay.py DIRECTORY RESOURCE=SOCKET...``.

It attaches to device plugins as numaplace does, so the kubelet makes the same calls. It forwards their bytes,
and reads no state. Its cost is therefore the least that a daemon on Python's gRPC library can have.
"""

import asyncio
import sys
from pathlib import Path

import grpc
from grpc import aio
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import DevicePluginStub, RegistrationStub
from numaplace.adapters.kubelet.channel import new_server, open_channel, unix_target
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET

ATTACHED = "attached"
"""The line that is printed once the kubelet has opened a stream for each resource."""

_SERVICE = "v1beta1.DevicePlugin"


async def _attach(directory: Path, resource: str, plugin_socket: str) -> aio.Server:
    plugin = open_channel(directory / plugin_socket)
    allocate = plugin.unary_unary(f"/{_SERVICE}/Allocate")
    prefer = plugin.unary_unary(f"/{_SERVICE}/GetPreferredAllocation")
    plugin_options = await DevicePluginStub(plugin).GetDevicePluginOptions(pb.Empty())
    options = pb.DevicePluginOptions(get_preferred_allocation_available=True)
    streaming = asyncio.Event()

    async def get_options(_request, _context):
        return options.SerializeToString()

    async def list_and_watch(_request, _context):
        # It sends no list, so the kubelet keeps the plugin's devices.
        streaming.set()
        await asyncio.Event().wait()

    async def forward_preference(request, _context):
        return await prefer(request) if plugin_options.get_preferred_allocation_available else b""

    async def forward_allocate(request, _context):
        return await allocate(request)

    handlers = {
        "GetDevicePluginOptions": grpc.unary_unary_rpc_method_handler(get_options),
        "ListAndWatch": grpc.unary_stream_rpc_method_handler(list_and_watch),
        "GetPreferredAllocation": grpc.unary_unary_rpc_method_handler(forward_preference),
        "Allocate": grpc.unary_unary_rpc_method_handler(forward_allocate),
    }
    server, endpoint = new_server(), f"bare-{plugin_socket}"
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(_SERVICE, handlers),))
    server.add_insecure_port(unix_target(directory / endpoint))
    await server.start()
    async with open_channel(directory / KUBELET_SOCKET) as kubelet:
        await RegistrationStub(kubelet).Register(
            pb.RegisterRequest(version="v1beta1", endpoint=endpoint, resource_name=resource, options=options)
        )
    await streaming.wait()
    return server


async def _main(directory: Path, plugins: list[str]) -> None:
    servers = [await _attach(directory, *plugin.split("=")) for plugin in plugins]
    print(ATTACHED, flush=True)
    await asyncio.gather(*(server.wait_for_termination() for server in servers))


if __name__ == "__main__":
    asyncio.run(_main(Path(sys.argv[1]), sys.argv[2:]))
