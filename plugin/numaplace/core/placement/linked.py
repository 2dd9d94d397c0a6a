"""Packs GPUs so that linked ones stay free together, for a later pod that needs several.

A GPU lies in nested *areas*: its group, card, PCIe switch, root port and host bridge. A container gets the
narrowest area that holds its request, and of those the one with the fewest free devices. For example, two
switches have the GPUs ``a b`` and ``c d``, and ``c`` is in use. A request for one GPU gets ``d``, and a
request for two gets ``a b``. The slices of a card are packed in the same way.

sysfs does not show NVLink bridges. ``bridges`` learns of them from NVIDIA's plugin.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from numaplace.core.model.located import Located, Port
from numaplace.core.model.names import DeviceId, Ids
from numaplace.core.model.pci import Level

_Area = tuple[int, str | Port]
"""A depth, from 0 for the group, and a name. A port is an area by itself where the name is not known."""


class _Rank(NamedTuple):
    """The lowest rank is taken first. Depths count from the narrowest area."""

    depth_shared_with_container: int
    depth_that_holds_the_rest: int
    best_fit: list[tuple[bool, int]]
    """From that depth outwards: whether an idle area would be broken, and its free devices."""
    largest_part: list[int]
    """From that depth inwards: the free devices, negated."""


def has_links(own: Located) -> bool:
    """Return whether any two devices share a host bridge, without which all of them rank alike."""
    return len({port.site[Level.PHB] for port in own.ports} - {""}) < len(own.sites)


class LinkedGpus:
    """Follows the ``free`` devices of a resource while one container, which ``holds`` some, takes more."""

    def __init__(self, own: Located, free: Ids, *, holds: Ids, grouped: bool) -> None:
        self._own = own
        ports = {**own.by_port(free | holds), **own.ports}
        self._areas: dict[Port, list[_Area]] = {}
        for port in ports:
            names = (port.name if grouped else "", *port.site[: Level.NODE])
            self._areas[port] = [(depth, name or port) for depth, name in enumerate(names)]
        self._capacity = self._by_area(ports)
        self._free = self._by_area(own.by_port(free))
        self._held = set(self._by_area(own.by_port(holds)))

    def ranks(self, pool: Iterable[DeviceId], need: int) -> dict[DeviceId, _Rank]:
        """Rank each device as the first of ``need`` more."""
        ranks: dict[DeviceId, _Rank] = {}
        for port, ids in self._own.by_port(frozenset(pool)).items():
            ranks.update(dict.fromkeys(ids, self._rank(port, need)))
        return ranks

    def take(self, pool: Sequence[DeviceId], need: int) -> list[DeviceId]:
        """Take ``need`` devices of the pool, whose order breaks ties."""
        port_of = {one: port for port, ids in self._own.by_port(frozenset(pool)).items() for one in ids}
        waiting: dict[Port, list[DeviceId]] = {}
        for device in pool:
            waiting.setdefault(port_of[device], []).append(device)
        chosen: list[DeviceId] = []
        while waiting and len(chosen) < need:
            best = min(waiting, key=lambda port: self._rank(port, need - len(chosen)))
            taken = waiting.pop(best)[: need - len(chosen)]
            chosen += taken
            self._held.update(self._areas[best])
            self._free.subtract(dict.fromkeys(self._areas[best], len(taken)))
        return chosen

    def _rank(self, port: Port, need: int) -> _Rank:
        areas, free = self._areas[port], self._free
        shared = next((area[0] for area in areas if area in self._held), len(areas))
        fits = next((area[0] for area in areas if free[area] >= need), len(areas))
        best_fit = [(need < free[area] == self._capacity[area], free[area]) for area in areas[fits:]]
        return _Rank(shared, fits, best_fit, [-free[area] for area in reversed(areas[:fits])])

    def _by_area(self, pools: Mapping[Port, Ids]) -> Counter[_Area]:
        counts: Counter[_Area] = Counter()
        for port, ids in pools.items():
            for area in self._areas[port]:
                counts[area] += len(ids)
        return counts
