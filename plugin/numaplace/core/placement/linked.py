"""Chooses GPUs so that groups of linked GPUs stay completely free for later pods that need several GPUs.

A device lies in nested subtrees (``matching``). From the narrowest to the widest, they are: its physical GPU
if it is a partition, its card, its PCIe switch, its root port and its host bridge. A container gets the
narrowest subtree that holds its request. Among equally narrow subtrees, the container gets the subtree with
the fewest free devices. For example, two switches have the GPUs ``a b`` and ``c d``, and ``c`` is in use. A
request for one GPU gets ``d``, and a request for two gets ``a b``. The partitions of a card are packed in the
same way.

NVLink bridges and AMD's XGMI hives are groups of GPUs with direct links outside the PCI tree. Where they are
known, they are the narrowest subtrees.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from numaplace.core.model.located import Located, Port
from numaplace.core.model.names import DeviceId, Ids
from numaplace.core.model.pci import Level

_Subtree = tuple[int, str | Port | Ids]
"""A subtree's depth, from 0 for the narrowest, and its name.

If a subtree has no known name, the device's ``Port`` serves as the name. A ``Port`` stands for the devices
that share one piece of hardware, such as the partitions of a GPU.
"""
_Position = tuple[_Subtree, ...]
"""All subtrees of a device. The devices of one position are interchangeable."""


class _Rank(NamedTuple):
    """The sort key of a device; the lowest is taken first. Depths count from the narrowest subtree."""

    depth_shared_with_container: int
    """The narrowest of the device's subtrees in which the container already has a device."""
    depth_that_holds_the_request: int
    """The narrowest of its subtrees with enough free devices for the remaining request."""
    best_fit: list[tuple[bool, int]]
    """One entry for the subtree that holds the request, and one entry for each wider subtree.

    An entry says whether the request would break up an idle subtree, and how many free devices the subtree
    has.
    """
    largest_part: list[int]
    """The number of free devices in each subtree that is too small for the request, the widest subtree first.

    The numbers are negated, so that subtrees with more free devices sort first.
    """


def has_links(located: Located) -> bool:
    """Return whether any two devices share a link or a host bridge.

    If none do, ``LinkedGpus`` would give all devices the same rank.
    """
    return bool(located.links.tiers) or len({port.site[Level.PHB] for port in located.ports} - {""}) < len(
        located.sites
    )


class LinkedGpus:
    """Counts the ``free`` devices in each subtree while a container adds to its ``allocated`` ones."""

    def __init__(self, located: Located, free: Ids, *, allocated: Ids, grouped: bool) -> None:
        self._positions = list(_positions(located, free | allocated, grouped=grouped))
        self._capacity, self._free = Counter[_Subtree](), Counter[_Subtree]()
        self._allocated_subtrees: set[_Subtree] = set()
        for subtrees, ids in self._positions:
            count = len(ids & free)
            for subtree in subtrees:
                self._capacity[subtree] += len(ids)
                self._free[subtree] += count
            if ids & allocated:
                self._allocated_subtrees.update(subtrees)

    def ranks(self, devices: Iterable[DeviceId], need: int) -> dict[DeviceId, _Rank]:
        """Return the rank of each device in ``devices``, for a container that needs ``need`` more devices."""
        candidates = frozenset(devices)
        ranks: dict[DeviceId, _Rank] = {}
        for subtrees, ids in self._positions:
            if ids_here := ids & candidates:
                ranks.update(dict.fromkeys(ids_here, self._rank(subtrees, need)))
        return ranks

    def take(self, devices: Sequence[DeviceId], need: int) -> list[DeviceId]:
        """Take ``need`` devices from ``devices``, whose order breaks ties."""
        position_of = {one: subtrees for subtrees, ids in self._positions for one in ids}
        waiting: dict[_Position, list[DeviceId]] = {}
        for device in devices:
            waiting.setdefault(position_of[device], []).append(device)
        chosen: list[DeviceId] = []
        while waiting and len(chosen) < need:
            best = min(waiting, key=lambda subtrees: self._rank(subtrees, need - len(chosen)))
            taken = waiting.pop(best)[: need - len(chosen)]
            chosen += taken
            self._allocated_subtrees.update(best)
            self._free.subtract(dict.fromkeys(best, len(taken)))
        return chosen

    def _rank(self, subtrees: _Position, need: int) -> _Rank:
        free = self._free
        shared = next(
            (subtree[0] for subtree in subtrees if subtree in self._allocated_subtrees), len(subtrees)
        )
        fits = next((subtree[0] for subtree in subtrees if free[subtree] >= need), len(subtrees))
        best_fit = [
            (need < free[subtree] == self._capacity[subtree], free[subtree]) for subtree in subtrees[fits:]
        ]
        return _Rank(shared, fits, best_fit, [-free[subtree] for subtree in reversed(subtrees[:fits])])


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
