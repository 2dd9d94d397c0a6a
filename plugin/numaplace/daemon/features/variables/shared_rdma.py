"""Finds the NICs behind a resource of the RDMA shared device plugin (Mellanox/k8s-rdma-shared-dev-plugin).

That plugin's device ids are just the numbers from 0, and each id gives a container all NICs of the resource.
Only the plugin's response to Allocate names these NICs, and the kubelet may allocate this resource after the
container's GPUs. That is too late for the environment variables that tell a container the NICs of each GPU
(``core.variables``).

The plugin's Allocate keeps no state and ignores the ids (``resourceServer.Allocate``), so numaplace calls
Allocate itself, without any id. The extra call is harmless: a response for no device cannot reserve anything
for a container.
"""

import re
from contextlib import suppress
from pathlib import Path

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api.deviceplugin_pb2_grpc import DevicePluginStub
from numaplace.adapters.kubelet.channel import open_channel, response_of
from numaplace.core.model.names import ResourceName
from numaplace.core.model.vendors import shared_rdma_socket
from numaplace.util.errors import InputError, PeerError

_VERBS = re.compile(r"/dev/infiniband/(uverbs[0-9]{1,5})")
_CDI_DEVICE = re.compile(r"nvidia\.com/net-rdma=([0-9a-f:.]{12,16})")


def rdma_devices_in(reply: pb.AllocateResponse) -> list[str]:
    """Return the verbs devices that a container gets, or the PCI addresses if the plugin uses CDI."""
    response = next(iter(reply.container_responses), pb.ContainerAllocateResponse())
    verbs = (_VERBS.fullmatch(device.host_path) for device in response.devices)
    cdi = (*response.annotations.values(), *(device.name for device in response.cdi_devices))
    return [match[1] for match in verbs if match] + _CDI_DEVICE.findall(",".join(cdi))


async def request_rdma_devices(resource: ResourceName, plugin_directory: Path) -> list[str]:
    """Call the plugin, and return the RDMA devices in its response; empty if the call fails.

    The caller must set a timeout.
    """
    request = pb.AllocateRequest(container_requests=[pb.ContainerAllocateRequest()])
    for directory in (plugin_directory.parent / "plugins_registry", plugin_directory):
        with suppress(InputError, PeerError):
            async with open_channel(directory / shared_rdma_socket(resource)) as channel:
                reply = await response_of(DevicePluginStub(channel).Allocate(request), what="Allocate")
            return rdma_devices_in(reply)
    return []
