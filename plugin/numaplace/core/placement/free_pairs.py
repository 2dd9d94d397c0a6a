"""Keeps pairs of a free GPU and a free NIC intact when a container needs only GPUs, or only NICs.

A free GPU and a free NIC form a pair in each card, PCIe switch or root port that contains both, and so in up
to three subtrees (``matching``). The partners of GPUs are NICs, and the partners of NICs are GPUs. Taking a
device costs a pair if it leaves the subtree with fewer free devices of its kind than free partners. For
example, a switch has two free GPUs and one free NIC. The first GPU costs nothing, and the second costs the
pair.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from math import inf

from numaplace.core.model.pci import GPUDIRECT, Site

Sites = Mapping[Site, int]
"""The number of devices at each site, which is a position in the PCI tree."""

_COSTS = (1, 1, 1000)
"""The cost of a pair in a card, a switch and a root port.

The pair of a root port costs most, because GPUDirect RDMA is not used between different root ports.
"""


class PairCosts:
    """Computes the costs of a resource's ``available`` devices while they are taken one by one.

    ``partners`` counts the free devices of the other kind at each site.
    """

    def __init__(self, available: Sites, partners: Sites) -> None:
        self._partners = _by_subtree(partners)
        self._left = _by_subtree(available)

    def cheapest(self, sites: Iterable[Site]) -> dict[Site, float]:
        """Return the sites with the lowest cost.

        Each site maps to the number of devices that can be taken there before the cost rises.
        """
        costs = {site: self._cost(site) for site in sites}
        least = min(cost for cost, _ in costs.values())
        return {site: same_cost_count for site, (cost, same_cost_count) in costs.items() if cost == least}

    def cost_after(self, site: Site, taken: int) -> int:
        """Return the cost of a device at the site, after ``taken`` more devices have been taken from it."""
        return self._cost(site, taken)[0]

    def take(self, site: Site, count: int) -> None:
        for subtree in _subtrees(site):
            self._left[subtree] -= count

    def _cost(self, site: Site, taken: int = 0) -> tuple[int, float]:
        # A device costs a pair once its subtree has no more devices than free partners.
        cost, same_cost_count = 0, inf
        for subtree in _subtrees(site):
            if partners := self._partners.get(subtree):
                surplus = self._left[subtree] - taken - partners
                if surplus > 0:
                    same_cost_count = min(same_cost_count, surplus)
                else:
                    cost += _COSTS[subtree[0]]
        return cost, same_cost_count


def _subtrees(site: Site) -> Iterator[tuple[int, str]]:
    return (subtree for subtree in enumerate(site[: GPUDIRECT + 1]) if subtree[1])


def _by_subtree(sites: Sites) -> Counter[tuple[int, str]]:
    found: Counter[tuple[int, str]] = Counter()
    for site, count in sites.items():
        for subtree in _subtrees(site):
            found[subtree] += count
    return found
