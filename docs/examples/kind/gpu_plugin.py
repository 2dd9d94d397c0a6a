"""A stand-in for NVIDIA's device plugin, with four mock GPUs on each of two NUMA nodes.

It has the real plugin's resource and socket names, by which numaplace recognizes it. It also chooses GPUs as
the real plugin does: the best-linked set, or the kubelet's first offer for a single GPU. Unlike the real
plugin, it does not register again when the kubelet restarts.

It runs in the numaplace image, which has gRPC, the device plugin API and a model of that choice.
Its argument is the kubelet's directory for device plugins.
"""

# ruff: noqa: N802 - the device plugin API names the methods

import asyncio
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.simulate.plugins.nvidia import best_linked

RESOURCE = "nvidia.com/gpu"
SOCKET = "nvidia-gpu.sock"
OPTIONS = pb.DevicePluginOptions(get_preferred_allocation_available=True)
NUMA_NODE_OF = {f"GPU-numa{node}-{letter}": node for node in (0, 1) for letter in "abcd"}


def link_score(gpu: str, other: str) -> int:
    """Return the real plugin's score for two GPUs that share no NVLink or PCIe bridge."""
    return 20 if NUMA_NODE_OF[gpu] == NUMA_NODE_OF[other] else 10


class GpuPlugin(rpc.DevicePluginServicer):
    """Responds to the kubelet's calls."""

    async def GetDevicePluginOptions(self, _request: pb.Empty, _context: object) -> pb.DevicePluginOptions:
        return OPTIONS

    async def ListAndWatch(
        self, _request: pb.Empty, _context: object
    ) -> AsyncIterator[pb.ListAndWatchResponse]:
        response = pb.ListAndWatchResponse()
        for gpu, node in NUMA_NODE_OF.items():
            topology = pb.TopologyInfo(nodes=[pb.NUMANode(ID=node)])
            response.devices.add(ID=gpu, health="Healthy", topology=topology)
        yield response
        # The kubelet marks the GPUs as unhealthy if the stream ends.
        await asyncio.Event().wait()

    async def GetPreferredAllocation(
        self, request: pb.PreferredAllocationRequest, _context: object
    ) -> pb.PreferredAllocationResponse:
        response = pb.PreferredAllocationResponse()
        for container in request.container_requests:
            gpus = best_linked(
                list(container.available_deviceIDs),
                list(container.must_include_deviceIDs),
                container.allocation_size,
                link=link_score,
            )
            response.container_responses.add(deviceIDs=gpus)
        return response

    async def Allocate(self, request: pb.AllocateRequest, _context: object) -> pb.AllocateResponse:
        response = pb.AllocateResponse()
        for container in request.container_requests:
            gpus = ",".join(sorted(container.devices_ids))
            response.container_responses.add(envs={"NVIDIA_VISIBLE_DEVICES": gpus})
        return response


async def serve(directory: Path) -> None:
    server = grpc.aio.server()
    rpc.add_DevicePluginServicer_to_server(GpuPlugin(), server)
    server.add_insecure_port(f"unix:{directory / SOCKET}")
    await server.start()
    # By default, gRPC sends the socket's path as the host name, which a Go server can reject.
    options = [("grpc.default_authority", "localhost")]
    async with grpc.aio.insecure_channel(f"unix:{directory / 'kubelet.sock'}", options) as kubelet:
        await rpc.RegistrationStub(kubelet).Register(
            pb.RegisterRequest(version="v1beta1", endpoint=SOCKET, resource_name=RESOURCE, options=OPTIONS)
        )
    await server.wait_for_termination()


if __name__ == "__main__":
    asyncio.run(serve(Path(sys.argv[1])))
