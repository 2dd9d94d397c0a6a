"""A container that needs only GPUs, or only NICs, leaves pairs of both to the containers that need them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from math import inf

from numaplace.core.model.pci import GPUDIRECT, Site

Sites = Mapping[Site, int]
"""The number of devices at each site."""

_COSTS = (1, 1, 1000)
"""The cost of losing a pair in a card, a switch and a root port, where GPUDirect RDMA ends."""


class Sparing:
    """Follows the ``available`` devices of a resource while some are taken. ``partners`` are free."""

    def __init__(self, available: Sites, partners: Sites) -> None:
        self._partners = _by_area(partners)
        self._left = _by_area(available)

    def cheapest(self, sites: Iterable[Site]) -> dict[Site, float]:
        """Return the sites at which a device costs the fewest pairs, and for how many devices that holds."""
        costs = {site: self._cost(site) for site in sites}
        least = min(cost for cost, _ in costs.values())
        return {site: lasting for site, (cost, lasting) in costs.items() if cost == least}

    def cost_after(self, site: Site, taken: int) -> int:
        """Return the cost of a device at the site, once ``taken`` more devices are gone from there."""
        return self._cost(site, taken)[0]

    def take(self, site: Site, count: int) -> None:
        for area in _areas(site):
            self._left[area] -= count

    def _cost(self, site: Site, taken: int = 0) -> tuple[int, float]:
        # A device costs a pair once its area has no more devices than free partners.
        cost, lasting = 0, inf
        for area in _areas(site):
            if partners := self._partners.get(area):
                surplus = self._left[area] - taken - partners
                if surplus > 0:
                    lasting = min(lasting, surplus)
                else:
                    cost += _COSTS[area[0]]
        return cost, lasting


def _areas(site: Site) -> Iterator[tuple[int, str]]:
    return (area for area in enumerate(site[: GPUDIRECT + 1]) if area[1])


def _by_area(sites: Sites) -> Counter[tuple[int, str]]:
    found: Counter[tuple[int, str]] = Counter()
    for site, count in sites.items():
        for area in _areas(site):
            found[area] += count
    return found
