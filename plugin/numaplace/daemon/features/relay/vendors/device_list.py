"""Decodes a vendor plugin's ListAndWatch messages, and removes invalid entries from them."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import cast

from google.protobuf.message import DecodeError

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.constants import HEALTHY, LIST_LIMIT_BYTES
from numaplace.adapters.kubelet.entries import MAX_FIELDS, has_too_many_fields
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId

REMEMBERED_BYTES = 256 * 1024
"""The devices of a message are cached only if the message is at most this large.

The limit bounds the daemon's memory, because up to 64 plugins each have a cache.
"""

_Decoded = tuple[Device | None, bool]
"""A decoded device, and whether all its NUMA nodes exist on the host.

The device is ``None`` if its id is empty.
"""


@dataclass(frozen=True, slots=True)
class VendorList:
    """The valid devices of a message. ``repairs`` describes the removed entries, for the log."""

    devices: tuple[Device, ...]
    repairs: tuple[str, ...] = ()


class VendorLists:
    """Decodes the messages of one plugin.

    Each message lists all devices, but few of them change, and those often change back. So the devices of the
    last two messages are cached by their bytes, and an unchanged device is returned as the same object.
    """

    def __init__(self) -> None:
        self._known_nodes: frozenset[int] = frozenset()
        self._last: dict[bytes, _Decoded] = {}
        self._before: dict[bytes, _Decoded] = {}

    def read(self, message: bytes, *, known_nodes: Collection[int]) -> VendorList | str:
        """Return the devices, or the reason why the whole message is rejected.

        These inputs would harm the kubelet:

        - A NUMA node id that is -1 or unknown. The kubelet would treat it as a further NUMA node, on which no
          pod can be aligned. Such ids are removed.
        - An empty or duplicate device id. The kubelet would count a device that it cannot allocate. Empty ids
          are removed. Of two devices with the same id the last one is kept, as in the kubelet.
        - A message above 4 MiB. It would end the kubelet's stream, so it is rejected.
        """
        if len(message) > LIST_LIMIT_BYTES:
            return f"a list of {len(message)} bytes: the kubelet's limit is {LIST_LIMIT_BYTES}"
        if has_too_many_fields(message, pb.ListAndWatchResponse):
            return f"a list of more than {MAX_FIELDS} fields"
        try:
            parsed = pb.ListAndWatchResponse.FromString(message)
        except DecodeError as error:
            return f"a list that cannot be decoded: {error}"
        listed = self._decode_devices(parsed, frozenset(known_nodes))
        if len(message) > REMEMBERED_BYTES:
            self._last = {}
        found = {device.id: device for device, _ in listed if device is not None}
        empty = sum(device is None for device, _ in listed)
        repairs = {
            "unknown NUMA nodes": sum(not all_nodes_exist for _, all_nodes_exist in listed),
            "empty ids": empty,
            "duplicate ids": len(listed) - empty - len(found),
        }
        return VendorList(
            tuple(found.values()), tuple(f"{count} {what}" for what, count in repairs.items() if count)
        )

    def _decode_devices(
        self, message: pb.ListAndWatchResponse, known_nodes: frozenset[int]
    ) -> Sequence[_Decoded]:
        if known_nodes != self._known_nodes:
            self._known_nodes, self._last, self._before = known_nodes, {}, {}
        last, before = self._last, self._before
        now: dict[bytes, _Decoded] = {}
        listed = []
        for one in message.devices:
            encoded = one.SerializeToString()
            read = now[encoded] = last.get(encoded) or before.get(encoded) or _decode_device(one, known_nodes)
            listed.append(read)
        self._last, self._before = now, last
        return listed


def _decode_device(message: pb.Device, known_nodes: frozenset[int]) -> _Decoded:
    if not message.ID:
        return None, True
    nodes, all_nodes_exist = _nodes(message.topology.SerializeToString(), known_nodes)
    return Device(cast(DeviceId, message.ID), nodes, healthy=message.health == HEALTHY), all_nodes_exist


@lru_cache(maxsize=256)
def _nodes(topology: bytes, known_nodes: frozenset[int]) -> tuple[tuple[int, ...], bool]:
    """Return the NUMA nodes that exist, and whether all do. Cached, because many devices share a topology."""
    listed = {node.ID for node in pb.TopologyInfo.FromString(topology).nodes}
    return tuple(sorted(listed & known_nodes)), listed <= known_nodes
