"""Which devices to take inside a chosen mask.

Node by node; inside a node near their partners, group by group, freed longest ago first.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf

from numaplace.core.model.located import Located
from numaplace.core.model.names import DeviceId, Strategy
from numaplace.core.model.pci import NOWHERE, Site
from numaplace.core.placement.closeness import Near, Nearness, Partners
from numaplace.core.placement.index import DeviceIndex


@dataclass(frozen=True, slots=True)
class Picked:
    """The devices, the best ones first.

    The last of them were picked among ``equals``, which are equally good by NUMA and by their partners;
    empty: none was left over. ``near`` says what their place on the PCI bus was chosen for, if it mattered.
    """

    ids: list[DeviceId]
    equals: frozenset[DeviceId] = frozenset()
    near: Near | None = None


def pick_devices(
    offered: Collection[DeviceId],
    count: int,
    *,
    index: DeviceIndex,
    strategy: Strategy,
    nodes: Sequence[int],
    taken: Iterable[DeviceId] = (),
    freed_at: Mapping[DeviceId, float],
    partners: Partners | None = None,
) -> Picked:
    """Pick ``count`` of the offered ids (or all of them).

    ``offered`` has distinct ids and is free of ``taken``. ``nodes`` are the chosen mask's NUMA nodes in the
    order in which to fill them; devices on none of them come last. ``taken`` are devices that the container
    has already: their groups are used first. ``freed_at`` holds seconds; an id that was never freed counts as
    freed longest ago. ``partners`` are what the devices are to be near, inside each NUMA node.
    """
    groups = _Groups(index, strategy, {index.group.get(one, one) for one in taken}, freed_at)
    chosen: list[DeviceId] = []
    near: Near | None = None
    for pools in _parts(frozenset(offered), index, nodes, together=partners is not None):
        need = min(count - len(chosen), sum(map(len, pools)))
        if not need:
            continue
        if partners is None:
            (pool,) = pools
            picked = Picked(groups.take(pool, need), pool if need < len(pool) else frozenset())
        else:
            picked = _pick_near(pools, need, partners=partners, groups=groups)
        chosen += picked.ids
        near = near or picked.near
        if len(chosen) == count:
            return Picked(chosen, picked.equals, near)
    return Picked(chosen, near=near)


def _parts(
    offered: frozenset[DeviceId], index: DeviceIndex, nodes: Sequence[int], *, together: bool
) -> Iterator[Sequence[frozenset[DeviceId]]]:
    """Yield a pool for each of ``nodes``, one by one or ``together``, and then the ids outside the mask.

    An id is in the pool of the first node that it is on.
    """
    inside: list[frozenset[DeviceId]] = []
    for node in nodes:
        here = offered & index.on_node.get(node, frozenset())
        inside.append(here.difference(*inside) if inside else here)
    yield from [inside] if together else ([pool] for pool in inside)
    yield [offered.difference(*inside)]


_Rank = tuple[bool, bool, int, float, float]


@dataclass(slots=True)
class _Groups:
    """The rules without partners. ``used`` are the groups that the container has devices of."""

    index: DeviceIndex
    strategy: Strategy
    used: set[str]
    freed_at: Mapping[DeviceId, float]

    def by_age(self, pool: Iterable[DeviceId]) -> list[DeviceId]:
        """Return the ids, freed longest ago first."""
        ordered = self.index.ordered(pool)
        if not self.freed_at.keys().isdisjoint(ordered):
            ordered.sort(key=lambda device_id: self.freed_at.get(device_id, -inf))
        return ordered

    def split(self, pool: Iterable[DeviceId]) -> dict[str, list[DeviceId]]:
        """Return the ids by group, freed longest ago first; of the groups, too, the one with the first id."""
        groups: dict[str, list[DeviceId]] = {}
        for device_id in self.by_age(pool):
            groups.setdefault(self.index.group.get(device_id, device_id), []).append(device_id)
        return groups

    def take(self, pool: Iterable[DeviceId], need: int) -> list[DeviceId]:
        """Take from the groups of ``pool``; of equally good groups the one whose first device is first."""
        if not self.index.grouped:
            return self.by_age(pool)[:need]
        groups = self.split(pool)
        chosen: list[DeviceId] = []

        def take(name: str) -> None:
            chosen.extend(groups.pop(name)[: need - len(chosen)])

        for name in [name for name in groups if name in self.used]:
            take(name)
        if need - len(chosen) > max(map(len, groups.values()), default=0):
            for name in sorted(groups, key=lambda name: -len(groups[name])):
                if need - len(chosen) <= len(groups[name]):
                    break
                take(name)
        missing = need - len(chosen)
        if missing > 0:
            fitting = (name for name in groups if len(groups[name]) >= missing)
            take(min(fitting, key=lambda name: _fit(len(groups[name]), self.strategy)))
        return chosen

    def rank(self, pool: Iterable[DeviceId], need: int) -> _Rank:
        """Return a key that sorts pools as ``take`` would begin with one of them."""
        return min(
            (
                name not in self.used,
                len(ids) < need,
                _fit(len(ids), self.strategy) if len(ids) >= need else -len(ids),
                self.freed_at.get(ids[0], -inf),
                self.index.rank.get(ids[0], inf),
            )
            for name, ids in self.split(pool).items()
        )


def _pick_near(
    pools: Sequence[frozenset[DeviceId]], count: int, *, partners: Partners, groups: _Groups
) -> Picked:
    """Pick ``count`` from one site after the other, among equally good ones as without partners.

    The pools hold enough. Of equally near devices those of the first pool are taken.
    """
    order: dict[Site, int] = {}
    sites: dict[Site, frozenset[DeviceId]] = {}
    for number, pool in enumerate(pools):
        for site, here in _by_site(pool, partners.own):
            order.setdefault(site, number)
            sites[site] = sites[site] | here if site in sites else here
    ranks: dict[Site, _Rank] = {}

    def rank(site: Site) -> _Rank:
        if site not in ranks:
            ranks[site] = groups.rank(sites[site], count)
        return ranks[site]

    near = Nearness(partners, count, {site: len(ids) for site, ids in sites.items()})
    chosen: list[DeviceId] = []
    equals: frozenset[DeviceId] = frozenset()
    while len(chosen) < count:
        counts = {site: len(ids) for site, ids in sites.items()}
        wanted, number = near.part(
            counts, count - len(chosen), order=order, first=lambda equal: min(equal, key=rank)
        )
        part = frozenset[DeviceId]().union(*(sites[site] for site in wanted))
        taken = groups.take(part, number)
        equals = part if number < len(part) else frozenset()
        for device_id in taken:
            site = partners.own.sites.get(device_id, NOWHERE)
            sites[site] -= {device_id}
            if not sites[site]:
                del sites[site]
            near.take(site)
            groups.used.add(groups.index.group.get(device_id, device_id))
        chosen += taken
    return Picked(chosen, equals, near.decided)


def _by_site(pool: frozenset[DeviceId], own: Located) -> Iterator[tuple[Site, frozenset[DeviceId]]]:
    """Yield the ids of a pool by site; those whose place is not known are ``NOWHERE``."""
    found = 0
    for site, there in own.at.items():
        if here := pool & there:
            found += len(here)
            yield site, here
    if found < len(pool):
        yield NOWHERE, pool - own.sites.keys()


def _fit(free: int, strategy: Strategy) -> int:
    """Rank a group that holds all that is missing: the fullest, the emptiest, or the first one."""
    match strategy:
        case Strategy.MOST_ALLOCATED:
            return free
        case Strategy.LEAST_ALLOCATED:
            return -free
        case Strategy.NONE:
            return 0
