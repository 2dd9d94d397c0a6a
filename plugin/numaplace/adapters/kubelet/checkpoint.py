"""Reads the device manager's checkpoint, which has the devices that the kubelet has allocated to pods.

numaplace reads it because the kubelet's PodResources API does not list every allocation. The checkpoint is an
internal file of the kubelet (``cm/devicemanager/checkpoint``), beside the device plugins' sockets. If it does
not have the expected format, its content is treated as unknown.
"""

import asyncio
from collections.abc import Iterator, Mapping
from functools import partial
from itertools import chain
from pathlib import Path

import msgspec

from numaplace.adapters.kubelet.constants import CHECKPOINT
from numaplace.config.yamlfile.files import read_regular
from numaplace.core.model.names import MARKER, DeviceId, IdsByResource, ResourceName
from numaplace.core.model.podresources import DeviceBlock, ids_by_resource
from numaplace.util.threads import in_thread

MAX_BYTES = 16 << 20
READ_SECONDS = 1.0

WrittenDevices = Mapping[tuple[str, str], tuple[DeviceBlock, ...]]
"""The devices of each container, including init containers, by pod UID and container name."""


class _Entry(msgspec.Struct, rename="pascal"):
    resource_name: str
    container_name: str = ""
    pod_uid: str = msgspec.field(default="", name="PodUID")
    device_ids: dict[str, list[str] | None] | None = msgspec.field(default=None, name="DeviceIDs")


class _Data(msgspec.Struct, rename="pascal"):
    pod_device_entries: list[_Entry] | None = None
    registered_devices: dict[ResourceName, msgspec.Raw] | None = None


class _File(msgspec.Struct, rename="pascal"):
    data: _Data


class Checkpoint:
    """A cached copy of the checkpoint in the device plugin directory, as of the last ``refresh``.

    ``containers`` has the devices of each container, and ``devices`` those of all containers by resource.
    Both are ``None`` while the checkpoint is missing or unreadable.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._file = directory / CHECKPOINT
        self._version: tuple[int, ...] | None = None
        self.containers: WrittenDevices | None = None
        self.devices: IdsByResource | None = None

    async def refresh(self, *, timeout_seconds: float = READ_SECONDS) -> bool:
        """Read the file in a thread if it has changed, and return whether it has.

        Raises ``TimeoutError`` if it has changed but could not be read in time. The next call tries again.
        """
        version = self._file_version()
        if version == self._version:
            return False
        containers = None
        if version is not None:
            async with asyncio.timeout(timeout_seconds):
                containers = await in_thread(
                    partial(read_checkpoint, self._directory), name="kubelet checkpoint"
                )
        self._version, self.containers = version, containers
        self.devices = None if containers is None else _all_devices(containers)
        return True

    def _file_version(self) -> tuple[int, ...] | None:
        try:
            found = self._file.stat()
        except OSError:
            return None
        return (found.st_ino, found.st_mtime_ns, found.st_size)


def read_checkpoint(directory: Path) -> WrittenDevices | None:
    """Return the devices of all containers in the checkpoint; ``None`` if it is unreadable or invalid."""
    containers: dict[tuple[str, str], tuple[DeviceBlock, ...]] = {}
    try:
        for entry in _read(directory).pod_device_entries or ():
            key = (entry.pod_uid, entry.container_name)
            containers[key] = (*containers.get(key, ()), *_blocks(entry))
    except OSError, ValueError, RecursionError:
        return None
    return containers


def registered_devices(directory: Path) -> dict[ResourceName, list[DeviceId]]:
    """Return each resource's healthy devices, which may be an empty list.

    The result has no resources if the checkpoint is unreadable or invalid.
    """
    try:
        return {
            resource: msgspec.json.decode(ids, type=list[DeviceId] | None) or []
            for resource, ids in (_read(directory).registered_devices or {}).items()
        }
    except OSError, ValueError, RecursionError:
        return {}


def _read(directory: Path) -> _Data:
    return msgspec.json.decode(read_regular(directory / CHECKPOINT, max_bytes=MAX_BYTES), type=_File).data


def _blocks(entry: _Entry) -> Iterator[DeviceBlock]:
    """Yield one block of devices for each NUMA node of the entry.

    The kubelet lists devices without a NUMA node under -1. A device that belongs to several NUMA nodes
    appears in the block of each. An entry for the resource ``MARKER`` yields nothing, because that resource
    has only numaplace's placeholder devices (``core.steering``).
    """
    resource = ResourceName(entry.resource_name)
    if resource == MARKER:
        return
    by_node = entry.device_ids or {}
    for node, ids in by_node.items():
        nodes = (int(node),) if int(node) >= 0 else ()
        yield DeviceBlock(resource, tuple(map(DeviceId, ids or ())), nodes)
    if not by_node:
        yield DeviceBlock(resource, ())


def _all_devices(containers: WrittenDevices) -> IdsByResource:
    found = ids_by_resource(chain.from_iterable(containers.values()))
    return {resource: frozenset(ids) for resource, ids in found.items()}
