"""Computes the device manager's topology hints: the sets of NUMA nodes that can provide requested devices.

Reimplements kubelet v1.37.2 ``pkg/kubelet/cm/devicemanager/topology_hints.go``:
``generateDeviceTopologyHints``, ``GetTopologyHints``, ``GetPodTopologyHints``, ``deviceNUMANodes``; scores as
in KEP-6007 ("Topology Hint Score Plumbing").
"""

from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from functools import cache

from numaplace.core.managers.device_manager import DeviceManager
from numaplace.core.model.device import Device, DeviceTable
from numaplace.core.model.mask import masks_by_width, nodes_of, union_of
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.pod import Container, Pod
from numaplace.core.topology_manager.hint import Hint, LazyHints
from numaplace.core.topology_manager.score import utilization_score


@dataclass(frozen=True, slots=True)
class HintRequest:
    """A request for ``size`` devices of one resource, and the state of that resource's devices.

    ``available`` are the devices that are free and healthy. ``reusable`` are the devices of the pod's earlier
    init containers; a reusable device without topology does not count. ``in_use`` are all devices that some
    container holds.
    """

    size: int
    available: AbstractSet[DeviceId]
    reusable: AbstractSet[DeviceId] = field(default_factory=frozenset)
    in_use: AbstractSet[DeviceId] = field(default_factory=frozenset)


def container_device_hints(
    manager: DeviceManager,
    pod: Pod,
    container: Container,
    *,
    numa_nodes: tuple[int, ...],
    over_all_nodes: bool = False,
) -> dict[ResourceName, Sequence[Hint] | None]:
    """Return a container's hints per device resource; ``None`` where no device has topology."""
    return {
        resource: _hints_of(
            manager,
            resource,
            size=size,
            held=frozenset(manager.held(pod.uid, container.name).get(resource, ())),
            reusable=manager.reusable(pod.uid, resource),
            numa_nodes=numa_nodes,
            over_all_nodes=over_all_nodes,
        )
        for resource, size in container.limits.items()
        if manager.knows(resource)
    }


def pod_device_hints(
    manager: DeviceManager, pod: Pod, *, numa_nodes: tuple[int, ...], over_all_nodes: bool = False
) -> dict[ResourceName, Sequence[Hint] | None]:
    """Return a whole pod's hints per device resource; ``None`` where no device has topology."""
    return {
        resource: _hints_of(
            manager,
            resource,
            size=size,
            held=frozenset(
                one
                for container in manager.containers_of(pod.uid)
                for one in manager.held(pod.uid, container).get(resource, ())
            ),
            reusable=frozenset(),
            numa_nodes=numa_nodes,
            over_all_nodes=over_all_nodes,
        )
        for resource, size in pod.effective_limits.items()
        if manager.knows(resource)
    }


def _hints_of(
    manager: DeviceManager,
    resource: ResourceName,
    *,
    size: int,
    held: frozenset[DeviceId],
    reusable: frozenset[DeviceId],
    numa_nodes: tuple[int, ...],
    over_all_nodes: bool,
) -> Sequence[Hint] | None:
    devices = manager.published(resource) or {}
    if not any(device.nodes for device in devices.values()):
        return None
    if held and len(held) != size:
        return []
    available = held or manager.free(resource)
    usable = frozenset() if held else reusable
    if len(available) + len(usable - available) < size:
        return []
    request = HintRequest(size, available, usable, manager.in_use(resource))
    return device_hints(request, devices, numa_nodes=numa_nodes, over_all_nodes=over_all_nodes)


def device_hints(
    request: HintRequest,
    devices: Mapping[DeviceId, Device],
    *,
    numa_nodes: tuple[int, ...],
    over_all_nodes: bool = False,
) -> Sequence[Hint]:
    """Return a hint for each set of NUMA nodes that can hold the request, the smallest sets first.

    By default, the sets consist only of NUMA nodes that have devices. ``devices`` are all published devices,
    healthy or not. A set is preferred if no smaller set has enough of these devices, whether or not they are
    free. Devices with the same NUMA nodes are counted together, so the work grows with the number of NUMA
    nodes, and not with the number of devices.

    With ``over_all_nodes``, the sets also include NUMA nodes without devices, as in kubelets before 1.36.
    That does not change which sets are preferred.
    """
    known = sum(1 << node for node in numa_nodes)
    table = DeviceTable.of(devices)
    groups = table.by_mask
    bearing = nodes_of(union_of(groups) & known)
    if over_all_nodes or not bearing:
        bearing = numa_nodes
    masks = _masks_over(bearing)

    def per_group(ids: AbstractSet[DeviceId]) -> dict[int, int]:
        return {mask: len(group & ids) for mask, group in groups.items()}

    amounts = [per_group(ids) for ids in (request.available, table.healthy, table.healthy & request.in_use)]
    reused_masks = [
        mask for mask, group in groups.items() for id_ in group & request.reusable if table[id_].nodes
    ]
    still_needed = request.size - len(reused_masks)
    holding = (
        mask for mask in masks if sum(len(groups[one]) for one in groups if one & mask) >= request.size
    )
    narrowest = next(holding, masks[-1]).bit_count()

    def hints(first: Sequence[int]) -> Iterator[Hint]:
        available, healthy, allocated = (_counts(amount, first) for amount in amounts)
        for mask in first:
            if available[mask] >= still_needed and all(mask & one for one in reused_masks):
                yield Hint(
                    mask, mask.bit_count() == narrowest, utilization_score(healthy[mask], allocated[mask])
                )

    narrow = hints(masks[: bisect_right(masks, narrowest, key=int.bit_count)])
    return LazyHints((hint for hint in narrow if hint.preferred), lambda: hints(masks))


@cache
def _masks_over(nodes: tuple[int, ...]) -> tuple[int, ...]:
    return tuple(masks_by_width(nodes))


def _counts(by_mask: Mapping[int, int], masks: Sequence[int]) -> dict[int, int]:
    """Return how many devices are on the NUMA nodes of each mask.

    The count of each mask is computed from that of the same mask without its lowest NUMA node. So that
    smaller mask must come earlier in ``masks``: for example, ``0b110`` before ``0b111``.
    """
    counts = {0: 0}
    for mask in masks:
        low = mask & -mask
        counts[mask] = counts[mask ^ low] + by_mask.get(low, 0)
    for wide, number in by_mask.items():
        if wide & (wide - 1):
            for mask in masks:
                if mask & wide:
                    counts[mask] += number
    return counts
