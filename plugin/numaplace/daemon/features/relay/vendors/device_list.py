"""Decodes a vendor plugin's ListAndWatch messages, and removes invalid entries from them."""

from __future__ import annotations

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
"""The devices of a larger message are not cached, because each of 64 plugins could send one."""

_Read = tuple[Device | None, bool]
"""A decoded device, or ``None`` if its id is empty; and whether all its NUMA nodes exist."""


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
        self._last: dict[bytes, _Read] = {}
        self._before: dict[bytes, _Read] = {}

    def read(self, message: bytes, *, known_nodes: Collection[int]) -> VendorList | str:
        """Return the devices, or the reason why the whole message is rejected.

        These inputs would harm the kubelet:

        - It treats -1 and unknown ids as further NUMA nodes, on which no pod can be aligned. They are
          removed.
        - It counts an empty or duplicate device id as a device that it cannot allocate. Empty ids are
          removed. Of two devices with the same id the last one is kept, as in the kubelet.
        - A message above 4 MiB ends its stream, so such a message is rejected.
        """
        if len(message) > LIST_LIMIT_BYTES:
            return f"a list of {len(message)} bytes: the kubelet's limit is {LIST_LIMIT_BYTES}"
        if has_too_many_fields(message, pb.ListAndWatchResponse):
            return f"a list of more than {MAX_FIELDS} fields"
        try:
            parsed = pb.ListAndWatchResponse.FromString(message)
        except DecodeError as error:
            return f"a list that cannot be decoded: {error}"
        given = self._given(parsed, frozenset(known_nodes))
        if len(message) > REMEMBERED_BYTES:
            self._last = {}
        found = {device.id: device for device, _ in given if device is not None}
        empty = sum(device is None for device, _ in given)
        repairs = {
            "unknown NUMA nodes": sum(not all_there for _, all_there in given),
            "empty ids": empty,
            "duplicate ids": len(given) - empty - len(found),
        }
        return VendorList(
            tuple(found.values()), tuple(f"{count} {what}" for what, count in repairs.items() if count)
        )

    def _given(self, message: pb.ListAndWatchResponse, known_nodes: frozenset[int]) -> Sequence[_Read]:
        if known_nodes != self._known_nodes:
            self._known_nodes, self._last, self._before = known_nodes, {}, {}
        last, before = self._last, self._before
        now: dict[bytes, _Read] = {}
        given = []
        for one in message.devices:
            form = one.SerializeToString()
            read = now[form] = last.get(form) or before.get(form) or _read(one, known_nodes)
            given.append(read)
        self._last, self._before = now, last
        return given


def _read(message: pb.Device, known_nodes: frozenset[int]) -> _Read:
    if not message.ID:
        return None, True
    nodes, all_there = _nodes(message.topology.SerializeToString(), known_nodes)
    return Device(cast(DeviceId, message.ID), nodes, healthy=message.health == HEALTHY), all_there


@lru_cache(maxsize=256)
def _nodes(topology: bytes, known_nodes: frozenset[int]) -> tuple[tuple[int, ...], bool]:
    """Return the NUMA nodes that exist, and whether all do. Cached, because many devices share a topology."""
    given = {node.ID for node in pb.TopologyInfo.FromString(topology).nodes}
    return tuple(sorted(given & known_nodes)), given <= known_nodes
