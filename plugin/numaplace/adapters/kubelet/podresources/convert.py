"""Decodes PodResources messages (podresources/v1) into the types of ``core.model.podresources``.

Each List response has every pod of the node, and nearly all of them are unchanged. So ``ListDecoder``
compares bytes, and parses only the pods that have changed. If the whole response is unchanged, the decoder
returns the same tuple as before. Otherwise it still returns the same ``PodUse`` object for each unchanged
pod.

The bytes of an unchanged pod can differ, however. The kubelet iterates over Go maps, whose order varies, to
list the pods, a container's devices and its CPUs (``containerDevicesFromResourceDeviceInstances`` and
``GetCPUs`` in ``cm/container_manager.go``). Each device gets its own ``ContainerDevices`` message, which is
called a *block* here.

Each serialization of a pod is called a *form*. Go iterates over a small map in one of at most eight orders,
so a pod has few forms, and the decoder remembers several of them. When a form is unknown, the decoder first
sorts the pod's devices and CPUs. Most unknown forms then turn out to be a known pod.
"""

from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from typing import cast

from numaplace.adapters.kubelet.api import podresources_pb2 as pb
from numaplace.adapters.kubelet.calls import MAX_PODS, parsed, too_large
from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.names import MARKER, NO_IDS, DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.util.errors import PeerError
from numaplace.util.slices import at_once

MAX_FORMS = 32
"""The number of forms that are remembered for each pod.

A typical pod has 16 forms, from eight orders of its CPUs and two orders of its devices. The limit is twice
that.
"""

MAX_POD_BYTES = 1 << 20
MAX_CONTAINERS = 20_000
"""The limit on the containers of one pod.

It is high because any user can create a pod with thousands of containers: the API server accepts objects of
1.5 MiB.
"""

MAX_DEVICES = 16_384
"""The limit on the devices of all resources of a node.

Some plugins offer thousands of devices, so that many containers can share one device file.
"""

MAX_PARTS = 3 * MAX_DEVICES
"""The limit on *parts*: the containers, blocks and devices of all pods together.

Each device may have its own block and container. With more parts, applying a List would take longer than an
allocation can wait.
"""

MAX_RESOURCES = 512
"""The limit on distinct resource names in a response, because numaplace keeps totals for each name."""

_CPUS_PER_PART = 8
"""This number of CPU ids counts as one part, because they also take memory."""

_ENTRIES_AT_ONCE = 256
_NO_CPUS: frozenset[int] = frozenset()

MAX_CPU = 0xFFFF
"""Higher than any CPU that Linux can be built for."""


@dataclass(slots=True)
class _KnownPod:
    """A pod of the previous response.

    ``ordered`` is its serialization with sorted devices and CPUs. ``forms`` are the serializations in which
    the kubelet has sent it.
    """

    pod: PodUse
    ordered: bytes
    parts: int
    forms: list[bytes] = field(default_factory=list)


class ListDecoder:
    """Decodes the raw bytes of List responses. It remembers only the pods of the previous response."""

    def __init__(self) -> None:
        self._raw = b""
        self._pods: tuple[PodUse, ...] = ()
        self._by_form: dict[bytes, PodUse] = {}
        self._known: dict[int, _KnownPod] = {}
        self._ordered: dict[bytes, _KnownPod] = {}
        self._parts = 0
        self._resources: set[ResourceName] = set()

    def decode(self, raw: bytes) -> tuple[PodUse, ...]:
        """Return the pods in the response's order. Raises ``PeerError`` if it is invalid or too large."""
        return at_once(self.decoding(raw))

    def decoding(self, raw: bytes) -> Generator[None, None, tuple[PodUse, ...]]:
        """Do the work of ``decode`` in short steps. The caller may run other tasks at each ``yield``."""
        if raw == self._raw:
            return self._pods
        try:
            pods = yield from self._new_pods(raw)
        except PeerError:
            # Forget the rejected response, including the pods that were already decoded from it.
            self._raw, self._pods, self._resources = b"", (), set()
            self._forget_all_but(())
            raise
        self._forget_all_but(pods)
        self._raw, self._pods = raw, pods
        return pods

    def _new_pods(self, raw: bytes) -> Generator[None, None, tuple[PodUse, ...]]:
        forms = _split(raw)
        found = list(map(self._by_form.get, forms))
        for index in [index for index, pod in enumerate(found) if pod is None]:
            found[index] = self._by_form.get(forms[index]) or (yield from self._learn(forms[index]))
            yield
        return cast(tuple[PodUse, ...], tuple(found))

    def _learn(self, form: bytes) -> Generator[None, None, PodUse]:
        message = parsed(pb.PodResources(), form)
        ordered = yield from _in_order(message)
        known = self._ordered.get(ordered)
        if known is None:
            pod = yield from _pod_of(message)
            known = self._ordered[ordered] = self._known[id(pod)] = _KnownPod(pod, ordered, _parts_of(pod))
            self._parts += known.parts
            self._resources |= _resources_of(pod)
            if len(self._resources) > MAX_RESOURCES:
                # The set still has the resources of forgotten pods.
                self._resources = {*_resources_of(kept.pod) for kept in self._known.values()}
            _check_size(parts=self._parts, resources=len(self._resources))
        if len(known.forms) >= MAX_FORMS:
            del self._by_form[known.forms.pop(0)]
        known.forms.append(form)
        self._by_form[form] = known.pod
        return known.pod

    def _forget_all_but(self, pods: tuple[PodUse, ...]) -> None:
        for identity in self._known.keys() - map(id, pods):
            gone = self._known.pop(identity)
            self._parts -= gone.parts
            del self._ordered[gone.ordered]
            for form in gone.forms:
                del self._by_form[form]


def _in_order(message: pb.PodResources) -> Generator[None, None, bytes]:
    """Sort a pod's devices and CPUs, and return its bytes, which are then the same for all its forms."""
    message.cpu_ids.sort()
    for number, one in enumerate(message.containers):
        one.cpu_ids.sort()
        if len(one.devices) > 1:
            one.devices.sort(key=pb.ContainerDevices.SerializeToString)
        if not number % _ENTRIES_AT_ONCE:
            yield
    return message.SerializeToString()


def _parts_of(pod: PodUse) -> int:
    cpus = len(pod.cpus) + sum(len(container.cpus) for container in pod.containers)
    ids = cpus // _CPUS_PER_PART + len(pod.markers)
    return ids + sum(
        1 + len(one.memory) + sum(1 + len(block.ids) for block in one.devices) for one in pod.containers
    )


def _resources_of(pod: PodUse) -> set[ResourceName]:
    return {block.resource for container in pod.containers for block in container.devices} | {
        block.type
        for holder in (pod.memory, *(container.memory for container in pod.containers))
        for block in holder
    }


def _check_size(*, parts: int = 0, resources: int) -> None:
    if resources > MAX_RESOURCES:
        raise too_large(f"more than {MAX_RESOURCES} resources")
    if parts > MAX_PARTS:
        raise too_large(f"more than {MAX_PARTS} containers, blocks, devices and groups of CPUs")


def _check_devices(count: int) -> None:
    if count > MAX_DEVICES:
        raise too_large(f"more than {MAX_DEVICES} devices")


def _check_cpus(count: int) -> None:
    if count > MAX_CPU + 1:
        raise too_large(f"a list of more than {MAX_CPU + 1} CPUs")


def _split(raw: bytes) -> list[bytes]:
    """Return the bytes of each pod of a List response."""
    forms = parsed(pb.ListedPods(), raw).pods[:]
    oversized = len(raw) > MAX_POD_BYTES and any(len(form) > MAX_POD_BYTES for form in forms)
    if oversized or len(forms) > MAX_PODS:
        raise too_large(f"more than {MAX_PODS} pods, or one of more than {MAX_POD_BYTES} bytes")
    return forms


class AllocatableDecoder:
    """Decodes GetAllocatableResources responses. Such a response is called the node's *capacity*.

    If the capacity is unchanged, the decoder returns the same object as before.

    While the daemon is attached to a vendor's plugin (``core.attaching``), it reads the capacity after each
    allocation, but the capacity seldom changes. The kubelet sends one entry for each device, in a new order
    each time. So the decoder sorts and compares the entries as bytes, which is much faster than decoding
    them.
    """

    def __init__(self) -> None:
        self._entries: tuple[list[bytes], list[int], list[bytes]] | None = None
        self._allocatable = Allocatable()

    def decode(self, raw: bytes) -> Allocatable:
        """Return the capacity; ``PeerError`` if the response is invalid or too large."""
        return at_once(self.decoding(raw))

    def decoding(self, raw: bytes) -> Generator[None, None, Allocatable]:
        """Do the work of ``decode`` in short steps. The caller may run other tasks at each ``yield``."""
        message = parsed(pb.AllocatableEntries(), raw)
        _check_devices(len(message.devices))
        _check_cpus(len(message.cpu_ids))
        entries = sorted(message.devices[:]), sorted(message.cpu_ids[:]), sorted(message.memory[:])
        if entries != self._entries:
            yield
            self._allocatable = yield from _allocatable_of(parsed(pb.AllocatableResourcesResponse(), raw))
            self._entries = entries
        return self._allocatable


def _allocatable_of(message: pb.AllocatableResourcesResponse) -> Generator[None, None, Allocatable]:
    blocks = _with_one_marker(message.devices)
    _check_devices(sum(len(one.device_ids) for one in blocks))
    devices: list[DeviceBlock] = []
    for start in range(0, len(blocks), _ENTRIES_AT_ONCE):
        devices += _blocks(blocks[start : start + _ENTRIES_AT_ONCE])
        yield
    _check_size(
        resources=len({block.resource for block in devices})
        + len({block.memory_type for block in message.memory})
    )
    return Allocatable(
        tuple(sorted((one for one in devices if one.resource != MARKER), key=_block_order)),
        cpus=_cpus(message),
        memory=_memory(message.memory),
        markers=tuple(one for one in devices if one.resource == MARKER),
    )


def _with_one_marker(messages: Iterable[pb.ContainerDevices]) -> list[pb.ContainerDevices]:
    """Return the blocks of all real devices, and the blocks of only the first marker.

    A *marker* is a placeholder device that numaplace publishes (``core.steering``). One marker is enough,
    because all markers have the same NUMA nodes. A marker has one block for each NUMA node.
    """
    kept, first = [], None
    for one in messages:
        if one.resource_name == MARKER:
            first = first or one.device_ids
            if one.device_ids != first:
                continue
        kept.append(one)
    return kept


def decoding_pod(raw: bytes) -> Generator[None, None, PodUse | None]:
    """Return the pod of a Get response, if any. Raises ``PeerError`` if it is invalid or too large."""
    message = parsed(pb.GetPodResourcesResponse(), raw)
    yield
    return (yield from _pod_of(message.pod_resources)) if message.HasField("pod_resources") else None


def _pod_of(message: pb.PodResources) -> Generator[None, None, PodUse]:
    if len(message.containers) > MAX_CONTAINERS:
        raise too_large(f"a pod of more than {MAX_CONTAINERS} containers")
    containers, markers = [], set[DeviceId]()
    for one in message.containers:
        blocks = _blocks(one.devices)
        containers.append(_container(one, blocks))
        markers.update(*(block.ids for block in blocks if block.resource == MARKER))
        if not len(containers) % _ENTRIES_AT_ONCE:
            yield
    return PodUse(
        namespace=message.namespace,
        name=message.name,
        containers=tuple(containers),
        cpus=_cpus(message),
        memory=_memory(message.memory),
        markers=frozenset(markers) or NO_IDS,
    )


def _container(message: pb.ContainerResources, blocks: Iterable[DeviceBlock]) -> ContainerUse:
    return ContainerUse(
        name=message.name,
        devices=_devices(blocks),
        cpus=_cpus(message),
        memory=_memory(message.memory),
        claims=tuple([f"{one.claim_namespace}/{one.claim_name}" for one in message.dynamic_resources]),
    )


def _devices(listed: Iterable[DeviceBlock]) -> tuple[DeviceBlock, ...]:
    """Return the device blocks, except those of markers. Sort them, because the kubelet's order varies."""
    blocks = [one for one in listed if one.resource != MARKER]
    if len(blocks) > 1:
        blocks.sort(key=_block_order)
    return tuple(blocks)


def _blocks(messages: Iterable[pb.ContainerDevices]) -> list[DeviceBlock]:
    return [
        DeviceBlock(
            cast(ResourceName, one.resource_name),
            cast(tuple[DeviceId, ...], tuple(one.device_ids)),
            _nodes(one),
        )
        for one in messages
    ]


def _block_order(block: DeviceBlock) -> tuple[object, ...]:
    return (block.resource, block.ids, block.nodes)


def _memory(messages: Iterable[pb.ContainerMemory]) -> tuple[MemoryBlock, ...]:
    return tuple(
        [MemoryBlock(cast(ResourceName, one.memory_type), one.size, _nodes(one)) for one in messages]
    )


def _cpus(
    message: pb.PodResources | pb.ContainerResources | pb.AllocatableResourcesResponse,
) -> frozenset[int]:
    """Return the CPUs. Raises ``PeerError`` for impossible ids, whose bit masks would exhaust the memory."""
    if not message.cpu_ids:
        return _NO_CPUS
    _check_cpus(len(message.cpu_ids))
    cpus = frozenset(message.cpu_ids)
    if min(cpus) < 0 or max(cpus) > MAX_CPU:
        raise PeerError(f"the kubelet's response has CPUs {min(cpus)} to {max(cpus)}", code="DECODE")
    return cpus


def _nodes(message: pb.ContainerDevices | pb.ContainerMemory) -> tuple[int, ...]:
    """Return the NUMA nodes in ascending order.

    An id such as -1 is left out, because it does not fit the kubelet's bit mask of NUMA nodes.
    """
    nodes = message.topology.nodes
    if len(nodes) == 1:
        node = nodes[0].ID
        return (node,) if 0 <= node <= MAX_NODE else ()
    return tuple(sorted({node.ID for node in nodes if 0 <= node.ID <= MAX_NODE}))
