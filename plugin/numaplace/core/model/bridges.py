"""The NVLink bridges of a resource, as ``core.placement.bridges`` has learned them."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from numaplace.core.model.names import NO_IDS, DeviceId, Ids


@dataclass(frozen=True, slots=True)
class Bridges:
    """The known NVLink bridges. ``sets`` has the GPUs of each bridge; the other ``known`` GPUs have none."""

    known: Ids = NO_IDS
    sets: tuple[Ids, ...] = ()

    def learned(self, gpus: Collection[DeviceId], sets: Collection[Ids]) -> Bridges:
        """Return a copy in which ``gpus`` are known, and ``sets`` replace the bridges that they had."""
        others = (one for one in self.sets if one.isdisjoint(gpus))
        return Bridges(self.known.union(gpus), (*others, *sets))


NO_BRIDGES = Bridges()
