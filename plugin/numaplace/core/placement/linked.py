"""Chooses GPUs so that groups of linked GPUs stay completely free for later pods that need several GPUs.

A device lies in nested *areas*. From the narrowest to the widest, they are: its physical GPU if it is a
partition, its card, its PCIe switch, its root port and its host bridge. A container gets the narrowest area
that holds its request. Among equally narrow areas, the container gets the area with the fewest free devices.
For example, two switches have the GPUs ``a b`` and ``c d``, and ``c`` is in use. A request for one GPU gets
``d``, and a request for two gets ``a b``. The partitions of a card are packed in the same way.

NVLink bridges and AMD's XGMI hives are groups of GPUs with direct links outside the PCI tree. Where they are
known, they are the narrowest areas.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from numaplace.core.model.located import Located, Port
from numaplace.core.model.names import DeviceId, Ids
from numaplace.core.model.pci import Level

_Area = tuple[int, str | Port | Ids]
"""An area's depth, from 0 for the narrowest, and its name.

If an area has no known name, the device's ``Port`` serves as the name. A ``Port`` stands for the devices
that share one piece of hardware, such as the partitions of a GPU.
"""
_Position = tuple[_Area, ...]
"""All areas of a device. The devices of one position are interchangeable."""


class _Rank(NamedTuple):
    """The sort key of a device; the lowest is taken first. Depths count from the narrowest area."""

    depth_shared_with_container: int
    """The narrowest of the device's areas in which the container already has a device."""
    depth_that_holds_the_request: int
    """The narrowest of its areas with enough free devices for the remaining request."""
    best_fit: list[tuple[bool, int]]
    """One entry for the area that holds the request, and one entry for each wider area.

    An entry says whether the request would break up an idle area, and how many free devices the area has.
    """
    largest_part: list[int]
    """The number of free devices in each area that is too small for the request, the widest area first.

    The numbers are negated, so that areas with more free devices sort first.
    """


def has_links(located: Located) -> bool:
    """Return whether any two devices share a link or a host bridge.

    If none do, ``LinkedGpus`` would give all devices the same rank.
    """
    return bool(located.links.tiers) or len({port.site[Level.PHB] for port in located.ports} - {""}) < len(
        located.sites
    )


class LinkedGpus:
    """Counts the ``free`` devices in each area while a container adds devices to its ``allocated`` ones."""

    def __init__(self, located: Located, free: Ids, *, allocated: Ids, grouped: bool) -> None:
        self._positions = list(_positions(located, free | allocated, grouped=grouped))
        self._capacity, self._free = Counter[_Area](), Counter[_Area]()
        self._allocated_areas: set[_Area] = set()
        for areas, ids in self._positions:
            count = len(ids & free)
            for area in areas:
                self._capacity[area] += len(ids)
                self._free[area] += count
            if ids & allocated:
                self._allocated_areas.update(areas)

    def ranks(self, pool: Iterable[DeviceId], need: int) -> dict[DeviceId, _Rank]:
        """Return the rank of each device in ``pool``, for a container that needs ``need`` more devices."""
        candidates = frozenset(pool)
        ranks: dict[DeviceId, _Rank] = {}
        for areas, ids in self._positions:
            if ids_here := ids & candidates:
                ranks.update(dict.fromkeys(ids_here, self._rank(areas, need)))
        return ranks

    def take(self, pool: Sequence[DeviceId], need: int) -> list[DeviceId]:
        """Take ``need`` devices from ``pool``, whose order breaks ties."""
        position_of = {one: areas for areas, ids in self._positions for one in ids}
        waiting: dict[_Position, list[DeviceId]] = {}
        for device in pool:
            waiting.setdefault(position_of[device], []).append(device)
        chosen: list[DeviceId] = []
        while waiting and len(chosen) < need:
            best = min(waiting, key=lambda areas: self._rank(areas, need - len(chosen)))
            taken = waiting.pop(best)[: need - len(chosen)]
            chosen += taken
            self._allocated_areas.update(best)
            self._free.subtract(dict.fromkeys(best, len(taken)))
        return chosen

    def _rank(self, areas: _Position, need: int) -> _Rank:
        free = self._free
        shared = next((area[0] for area in areas if area in self._allocated_areas), len(areas))
        fits = next((area[0] for area in areas if free[area] >= need), len(areas))
        best_fit = [(need < free[area] == self._capacity[area], free[area]) for area in areas[fits:]]
        return _Rank(shared, fits, best_fit, [-free[area] for area in reversed(areas[:fits])])


def _positions(located: Located, available: Ids, *, grouped: bool) -> Iterator[tuple[_Position, Ids]]:
    """Yield each position with its devices, including available devices whose PCI path is not known yet."""
    tiers = located.links.tiers if located.direct_links else ()
    bridge_of = [{gpu: group for group in tier for gpu in group} for tier in tiers]
    ports = {**located.ports}
    for port, ids in located.by_port(available).items():
        ports[port] = ports.get(port, ids) | ids
    for port, ids_at_port in ports.items():
        on_bus = [name or port for name in (port.name if grouped else "", *port.site[: Level.NODE])]
        if not tiers:
            yield tuple(enumerate(on_bus)), ids_at_port
            continue
        for gpu in ids_at_port:
            names: list[str | Port | Ids] = [*(tier.get(gpu, gpu) for tier in bridge_of), *on_bus]
            yield tuple(enumerate(names)), frozenset({gpu})
