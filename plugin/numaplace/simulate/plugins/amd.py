"""A model of AMD's k8s-device-plugin, which prefers the GPUs or partitions that are closest together.

The model follows ``BestEffortPolicy.Allocate``, and ignores the order of the ids in the call. A GPU that is
not partitioned counts as a card with one partition.

The cards are ordered by their number of free partitions, the fewest first, and then by PCI address. A
candidate set is built by taking all free partitions of one card after another, until the set has the
requested size. So only the last card may be taken in part.

Each pair of partitions has a *cost* that grows with their distance, and a set costs the sum of its pairs. The
first candidate with the lowest cost wins, so ties go to the lowest PCI addresses.
"""

import re
from collections import deque
from collections.abc import Iterator, Sequence
from functools import cache

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId
from numaplace.simulate.plugins.links import MAX_EXACT_GPUS, grown, score_of
from numaplace.simulate.plugins.pool import Pool, optional

_OTHER_CARD, _OTHER_NUMA_NODE, _WITHOUT_XGMI = 10, 10, 30
"""A pair of partitions has these costs if its cards differ, its NUMA nodes differ, or it lacks an XGMI link.

The costs that apply are added up, as in the real plugin's ``calculatePairWeight``.
"""
_ADDRESS = re.compile(r"[0-9a-f]{4,}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")


def choose(pool: Pool, call: PreferredCall) -> Sequence[DeviceId]:
    @cache
    def link(one: DeviceId, other: DeviceId) -> int:
        if pool.card_of(one) == pool.card_of(other):
            cost = 0
        elif pool.links and not pool.links_between(one, other):
            cost = _OTHER_CARD + _WITHOUT_XGMI
        else:
            cost = _OTHER_CARD
        return -cost - _OTHER_NUMA_NODE * (pool.devices[one].nodes != pool.devices[other].nodes)

    free = set(optional(call))
    by_card: dict[str, list[DeviceId]] = {}
    devices = pool.devices.values()
    for device in sorted(devices, key=_address) if all(map(_address, devices)) else devices:
        if device.id in free:
            by_card.setdefault(pool.card_of(device.id), []).append(device.id)
    cards = sorted(by_card.values(), key=len)
    if len(cards) > MAX_EXACT_GPUS:
        return grown([*card for card in cards], call.must_include, call.size, link=link)
    candidates = _candidates(cards, call.must_include, call.size)
    return max(candidates, key=lambda chosen: score_of(chosen, link), default=call.must_include)


def _address(device: Device) -> str:
    """Return the device's PCI address; empty if the scenario states none.

    If any device lacks an address, the devices keep the scenario's order.
    """
    return next(filter(_ADDRESS.fullmatch, (device.id, *device.pci_path[-1:])), "")


def _candidates(
    cards: Sequence[Sequence[DeviceId]], required: tuple[DeviceId, ...], size: int
) -> Iterator[tuple[DeviceId, ...]]:
    """Yield each candidate set once, in the order of the plugin's ``getCandidateDeviceSubsets``."""
    incomplete, seen = deque([required]), set[frozenset[DeviceId]]()
    while incomplete:
        chosen = incomplete.popleft()
        for card in cards:
            more = (*chosen, *card)[:size]
            if card[0] in chosen or frozenset(more) in seen:
                continue
            seen.add(frozenset(more))
            if len(more) == size:
                yield more
            else:
                incomplete.append(more)
