"""Converts the values of ``core.model.device`` to messages of the device plugin API (v1beta1)."""

import json
from collections.abc import Iterable

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.constants import HEALTHY, LIST_LIMIT_BYTES, UNHEALTHY
from numaplace.core.model.device import ContainerEdits, Device

_DEVICE_FRAME_BYTES = 6
"""The most bytes that protobuf adds to each device of the list, for its tag and its length."""


def plugin_options() -> pb.DevicePluginOptions:
    return pb.DevicePluginOptions(get_preferred_allocation_available=True)


def device_list(devices: Iterable[Device]) -> tuple[pb.ListAndWatchResponse, int]:
    """Return the ListAndWatch message, and the number of devices that it omits.

    If the message exceeds the kubelet's size limit, devices are dropped from the end of the list.
    """
    message = pb.ListAndWatchResponse()
    # Hundreds of devices differ only in their ids. So all devices with the same NUMA nodes and health reuse
    # one message, which halves the time. That is safe, because ``append`` copies the message.
    kinds: dict[tuple[tuple[int, ...], bool], pb.Device] = {}
    append = message.devices.append
    for device in devices:
        kind = device.nodes, device.healthy
        one = kinds.get(kind)
        if one is None:
            one = kinds[kind] = pb.Device(
                health=HEALTHY if device.healthy else UNHEALTHY, topology=_topology(device.nodes)
            )
        one.ID = device.id
        append(one)
    return message, _truncate(message) if message.ByteSize() > LIST_LIMIT_BYTES else 0


def _topology(nodes: Iterable[int]) -> pb.TopologyInfo | None:
    """Return the topology for a device on these NUMA nodes, or ``None`` if no NUMA node is known.

    The id -1 means "unknown". It is left out, because the kubelet would treat it as a real NUMA node.
    """
    known = [pb.NUMANode(ID=node) for node in nodes if node >= 0]
    return pb.TopologyInfo(nodes=known) if known else None


def _truncate(message: pb.ListAndWatchResponse) -> int:
    """Shorten the list to the size limit; return the number of dropped devices."""
    size_bytes = kept = 0
    for device in message.devices:
        size_bytes += device.ByteSize() + _DEVICE_FRAME_BYTES
        if size_bytes > LIST_LIMIT_BYTES:
            break
        kept += 1
    left_out = len(message.devices) - kept
    del message.devices[kept:]
    return left_out


def container_response(edits: ContainerEdits) -> pb.ContainerAllocateResponse:
    """Return the Allocate response for one container. The values of ``env_json`` become compact JSON."""
    return pb.ContainerAllocateResponse(
        envs={
            **edits.env,
            **{key: json.dumps(dict(value), separators=(",", ":")) for key, value in edits.env_json.items()},
        },
        mounts=[
            pb.Mount(container_path=one.container_path, host_path=one.host_path, read_only=one.read_only)
            for one in edits.mounts
        ],
        devices=[
            pb.DeviceSpec(
                container_path=one.container_path, host_path=one.host_path, permissions=one.permissions
            )
            for one in edits.device_nodes
        ],
        annotations=dict(edits.annotations),
        cdi_devices=[pb.CDIDevice(name=name) for name in edits.cdi_devices],
    )
