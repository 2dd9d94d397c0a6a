"""The NVLink bridges of a resource, as ``core.placement.bridges`` has learned them."""

from collections.abc import Collection
from dataclasses import dataclass

from numaplace.core.model.names import NO_IDS, DeviceId, Ids


@dataclass(frozen=True, slots=True)
class Bridges:
    """The known NVLink bridges. A *bridge* is a set of GPUs that NVLink connects directly.

    ``known`` are the GPUs that have been examined, and ``sets`` has the GPUs of each bridge. A known GPU that
    is in none of the sets has no bridge.
    """

    known: Ids = NO_IDS
    sets: tuple[Ids, ...] = ()

    def learned(self, gpus: Collection[DeviceId], sets: Collection[Ids]) -> Bridges:
        """Return a copy that records ``sets`` as the bridges of ``gpus``, and drops their earlier bridges."""
        others = (one for one in self.sets if one.isdisjoint(gpus))
        return Bridges(self.known.union(gpus), (*others, *sets))


NO_BRIDGES = Bridges()
