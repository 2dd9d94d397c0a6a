"""Chooses a container's devices of one resource, in the same steps as the kubelet.

The steps are a generator, so that a synchronous simulator and an asynchronous emulator drive the same code.
It yields a ``PreferredCall`` where the kubelet calls GetPreferredAllocation, receives the plugin's response,
and returns the devices. The NUMA affinity is an input here; ``device_hints`` computes the hints for it.

Reimplements kubelet v1.37.2 ``pkg/kubelet/cm/devicemanager/manager.go``: ``devicesToAllocate``,
``filterByAffinity``, ``deviceHasTopologyAlignment``.
"""

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from enum import StrEnum

from numaplace.core.model.device import Device, DeviceTable, natural_key
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.util.errors import AllocationError

PickOrder = Callable[[Iterable[DeviceId]], Sequence[DeviceId]]
"""Orders a set of devices for taking them one by one. The real kubelet's order is random."""

NO_DEVICES: frozenset[DeviceId] = frozenset()


def natural_order(ids: Iterable[DeviceId]) -> Sequence[DeviceId]:
    """Sort the ids so that ``vf2`` comes before ``vf10``. This ``PickOrder`` makes results repeatable."""
    return sorted(ids, key=natural_key)


class AllocationFailure(StrEnum):
    """Why no devices are allocated (``AllocationError.reason``)."""

    UNREGISTERED = "unregistered"
    NO_HEALTHY_DEVICES = "no-healthy-devices"
    HELD_DEVICE_UNHEALTHY = "held-device-unhealthy"
    REQUEST_CHANGED = "request-changed"
    TOO_FEW_DEVICES = "too-few-devices"


@dataclass(frozen=True, slots=True)
class AllocationRequest:
    """One resource of one container, and what the device manager knows about the resource.

    - ``devices`` is the last ListAndWatch message, or ``None`` if none has ever arrived.
    - ``in_use`` are the devices that any container holds.
    - ``held`` are the devices that this container already has, or ``None`` if the device manager has no entry
      for it.
    - ``reusable`` are the devices of the pod's earlier init containers.
    - ``affinity`` is the Topology Manager's mask for the container, or ``None`` if there is no hint.
    """

    resource: ResourceName
    size: int
    devices: Mapping[DeviceId, Device] | None
    in_use: AbstractSet[DeviceId] = NO_DEVICES
    held: AbstractSet[DeviceId] | None = None
    reusable: AbstractSet[DeviceId] = NO_DEVICES
    affinity: int | None = None


@dataclass(frozen=True, slots=True)
class PreferredCall:
    """A call of GetPreferredAllocation. The ids are in the order in which the kubelet would send them.

    ``must_include`` are the devices that the kubelet has already taken. ``size`` includes them.
    """

    resource: ResourceName
    available: tuple[DeviceId, ...]
    must_include: tuple[DeviceId, ...]
    size: int


@dataclass(frozen=True, slots=True)
class Alignment:
    """The free devices, split by whether they are on the NUMA nodes of the container's topology hint.

    ``no_affinity`` has the devices without topology. If there is no hint, it has all free devices.
    """

    aligned: frozenset[DeviceId]
    unaligned: frozenset[DeviceId]
    no_affinity: frozenset[DeviceId]


def filter_by_affinity(
    available: AbstractSet[DeviceId], devices: Mapping[DeviceId, Device], *, affinity: int | None
) -> Alignment:
    """Split ``available`` by the NUMA mask ``affinity``. A device with any NUMA node in the mask is aligned.

    The NUMA node -1 means that a device has no topology. The mask is ignored unless at least one device of
    the resource has topology. That device need not be free or healthy.
    """
    if affinity is None or not any(device.nodes for device in devices.values()):
        return Alignment(aligned=NO_DEVICES, unaligned=NO_DEVICES, no_affinity=frozenset(available))
    # Check each distinct set of NUMA nodes only once, because hundreds of devices share a few such sets.
    known = {nodes for nodes in {devices[one].nodes for one in available} if any(node >= 0 for node in nodes)}
    touching = {nodes for nodes in known if _touches(nodes, affinity)}
    with_topology = frozenset(one for one in available if devices[one].nodes in known)
    aligned = frozenset(one for one in with_topology if devices[one].nodes in touching)
    return Alignment(
        aligned=aligned,
        unaligned=with_topology - aligned,
        no_affinity=frozenset(available) - with_topology,
    )


def _touches(nodes: tuple[int, ...], affinity: int) -> bool:
    # This does not use ``device.mask``, which rejects NUMA node ids above 63. A plugin may publish such ids,
    # and the kubelet accepts them.
    return any(node >= 0 and affinity >> node & 1 for node in nodes)


class _TakenDevices:
    """The devices taken so far."""

    def __init__(self, size: int, pick: PickOrder) -> None:
        self.taken: set[DeviceId] = set()
        self._size = size
        self._pick = pick

    @property
    def needed(self) -> int:
        return self._size - len(self.taken)

    def take(self, ids: AbstractSet[DeviceId]) -> bool:
        """Take from ``ids`` while devices are needed; return whether none is needed any more."""
        for one in self._pick(ids - self.taken)[: self.needed]:
            self.taken.add(one)
        return self.needed == 0


def _healthy_devices(request: AllocationRequest) -> frozenset[DeviceId]:
    """Return the healthy devices. Raises ``AllocationError`` if one of the kubelet's health checks fails."""
    if request.devices is None:
        raise AllocationError(
            f"no device plugin has registered {request.resource}", reason=AllocationFailure.UNREGISTERED
        )
    healthy = DeviceTable.of(request.devices).healthy
    if not healthy:
        raise AllocationError(
            f"{request.resource} has no healthy devices", reason=AllocationFailure.NO_HEALTHY_DEVICES
        )
    if not (request.held or NO_DEVICES) <= healthy:
        raise AllocationError(
            f"a device of {request.resource} that the container holds is no longer healthy",
            reason=AllocationFailure.HELD_DEVICE_UNHEALTHY,
        )
    return healthy


def devices_to_allocate(
    request: AllocationRequest, pick: PickOrder = natural_order
) -> Generator[PreferredCall, Sequence[DeviceId] | None, frozenset[DeviceId]]:
    """Yield the kubelet's call, if any, receive its response, and return the devices to allocate.

    At most one call is yielded. The response is ``container_responses[0]``, or None if the plugin does not
    offer GetPreferredAllocation or sent no container response. Ids that the call did not list as available
    are ignored. If the response has too many ids, the first in ``pick`` order are used. If it has too few,
    other free devices are added. An empty result means that the kubelet does not call Allocate.

    Raises ``AllocationError`` with a reason of ``AllocationFailure``. If the plugin fails, close the
    generator. ``DeviceManager`` then keeps ``PreferredCall.must_include`` marked as in use.
    """
    if request.held is not None and len(request.held) != request.size:
        raise AllocationError(
            f"the container holds {len(request.held)} of {request.resource} and now requests {request.size}",
            reason=AllocationFailure.REQUEST_CHANGED,
        )
    healthy = _healthy_devices(request)
    if request.held is not None or request.size == 0:
        return NO_DEVICES
    taking = _TakenDevices(request.size, pick)
    if taking.take(request.reusable):
        return frozenset(taking.taken)
    available = healthy - request.in_use - taking.taken
    if len(available) < taking.needed:
        raise AllocationError(
            f"{request.resource}: {taking.needed} devices are needed, {len(available)} are free",
            reason=AllocationFailure.TOO_FEW_DEVICES,
        )
    yield from _take_available(taking, available, request=request, pick=pick)
    return frozenset(taking.taken)


def _take_available(
    taking: _TakenDevices, available: frozenset[DeviceId], *, request: AllocationRequest, pick: PickOrder
) -> Generator[PreferredCall, Sequence[DeviceId] | None]:
    """Take the missing devices from ``available``. The caller has checked that enough are available."""
    split = filter_by_affinity(available, request.devices or {}, affinity=request.affinity)
    offered: frozenset[DeviceId] = split.aligned
    fallbacks: tuple[frozenset[DeviceId], ...] = (split.aligned,)
    if taking.needed >= len(split.aligned):
        if taking.take(split.aligned):
            return
        offered, fallbacks = available, (split.unaligned, split.no_affinity)
    reply = yield PreferredCall(
        resource=request.resource,
        available=tuple(pick(offered | taking.taken)),
        must_include=tuple(pick(taking.taken)),
        size=request.size,
    )
    for ids in (frozenset(reply or ()) & offered, *fallbacks):
        if taking.take(ids):
            return
