"""Learns from NVIDIA's plugin which GPUs share an NVLink bridge, and packs single GPUs by that.

Only the plugin knows the bridges, and it ignores them in a request for one GPU. For a larger request it
returns the best-linked set, and the first in the order of the call among equal ones
(``bestEffortPolicy.Allocate`` of go-gpuallocator). So a set is a *bridge* if the plugin returns it again when
all its GPUs but one come last. These calls allocate nothing.

For example, the plugin takes ``a b`` from ``a b c d``. It then gets ``a c d b``, and must include ``a``.
If it takes ``a b`` again, the bridges are ``a b`` and ``c d``. If it takes ``a c``, there are none.
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Sequence

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, Ids, ResourceName, Strategy
from numaplace.core.model.pod import PodOverride
from numaplace.core.placement.call import Resource
from numaplace.core.placement.index import DeviceIndex
from numaplace.core.placement.reasons import Placement

MIN_GPUS, MAX_GPUS = 3, 8
"""For each NUMA node. Fewer GPUs leave no choice, and the plugin's time grows steeply with more."""
PAIR, QUAD = SIZES = 2, 4
"""The numbers of GPUs that a bridge can join."""

Gpus = tuple[DeviceId, ...]
Questions = Generator[PreferredCall, Sequence[DeviceId], list[Ids]]
"""Yields each call to the plugin, receives its unchecked response, and returns the bridges."""


def unknown_gpus(resource: Resource, devices: Collection[Device], *, known: Ids) -> list[Gpus]:
    """Return the healthy GPUs of each NUMA node whose bridges matter, unless all of them are ``known``."""
    settings, index = resource.settings, resource.index
    may_pack = settings.strategy is Strategy.MOST_ALLOCATED or PodOverride.STRATEGY in settings.pod_overrides
    if not (may_pack and resource.leads and resource.sharing.may_have_bridges):
        return []
    by_mask: dict[int, list[DeviceId]] = {}
    for gpu in index.ordered(device.id for device in devices if device.healthy):
        by_mask.setdefault(index.mask.get(gpu, 0), []).append(gpu)
    return [
        tuple(gpus)
        for gpus in by_mask.values()
        if MIN_GPUS <= len(gpus) <= MAX_GPUS and not known.issuperset(gpus)
    ]


def learn_bridges(resource: ResourceName, gpus: Gpus) -> Questions:
    """Find the bridges among the GPUs of one NUMA node: with 2 calls for 4 GPUs, and at most 8 for 8."""
    bridges = yield from _of_size(resource, gpus, PAIR)
    # The plugin pads any other number of GPUs, and its best set could then contain the padding.
    if len(gpus) == 2 * QUAD:
        bridges += yield from _of_size(resource, gpus, QUAD)
    return bridges


def _of_size(resource: ResourceName, gpus: Gpus, size: int) -> Questions:
    bridges: list[Ids] = []
    while len(gpus) > size:
        best = frozenset((yield PreferredCall(resource, gpus, (), size))).intersection(gpus)
        if len(best) != size:
            return bridges
        first, *partners = (gpu for gpu in gpus if gpu in best)
        gpus = tuple(gpu for gpu in gpus if gpu not in best)
        if best != frozenset((yield PreferredCall(resource, (first, *gpus, *partners), (first,), size))):
            return bridges
        bridges.append(best)
    # No call can compare the last GPUs with others.
    return [*bridges, frozenset(gpus)] if len(gpus) == size else bridges


def least_linked(
    placement: Placement, call: PreferredCall, index: DeviceIndex, *, bridges: Collection[Ids]
) -> DeviceId | None:
    """For a packed request of one GPU, return one of the same NUMA node with fewer free partners, if any."""
    if (
        not bridges
        or placement.strategy is not Strategy.MOST_ALLOCATED
        or call.size != 1
        or call.must_include
    ):
        return None
    (own,) = placement.ids
    free = {gpu for gpu in call.available if index.mask.get(gpu) == index.mask.get(own)}

    def free_partners(gpu: DeviceId) -> list[int]:
        partners = {len(bridge): len(bridge & free) - 1 for bridge in bridges if gpu in bridge}
        return [partners.get(size, 0) for size in SIZES]

    best = min((own, *index.ordered(free)), key=free_partners)
    return None if best == own else best
