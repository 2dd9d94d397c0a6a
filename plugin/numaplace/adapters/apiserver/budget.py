"""Limits the memory that the daemon uses for objects from the API server.

A limit is needed because tenants and drivers decide how many objects there are, and how large they are.

Each kind of object has its own share of the budget, so that no kind can displace another. An object that does
not fit into its share is dropped, whether it comes from a list or from a watch. While a new list is read from
the API server, the new objects have a budget of their own. They do not compete with the old objects that they
will replace.
"""

from collections import Counter
from collections.abc import Hashable
from enum import Enum, auto

from numaplace.core.model.pod_size import BUDGET_BYTES, LARGE_POD_BYTES


class Share(Enum):
    """A part of the budget."""

    ACTIVE_PODS = auto()
    ENDED_PODS = auto()
    SPECS = auto()
    LARGE_SPECS = auto()
    SLICES = auto()
    CLASSES = auto()
    CLAIMS = auto()

    @classmethod
    def of_spec(cls, size_bytes: int) -> Share:
        return cls.LARGE_SPECS if size_bytes > LARGE_POD_BYTES else cls.SPECS


SHARE_BYTES = {
    Share.ACTIVE_PODS: 6 << 20,
    # Kubernetes garbage collects terminated pods only above 12,500, and they may all be on one node.
    Share.ENDED_PODS: 12 << 20,
    Share.SPECS: BUDGET_BYTES,
    Share.LARGE_SPECS: BUDGET_BYTES,
    Share.SLICES: 12 << 20,
    Share.CLASSES: 1 << 20,
    Share.CLAIMS: 4 << 20,
}

MAX_DROPPED = 10_000
"""Dropped objects are counted only up to this number, because remembering each of them needs memory too."""


class Budget:
    """Tracks the estimated size of each object in one cache, and decides whether a further object fits."""

    def __init__(self) -> None:
        self._kept: dict[Hashable, tuple[Share, int]] = {}
        self._taken: Counter[Share] = Counter()
        self._dropped: set[int] = set()

    @property
    def dropped(self) -> int:
        """The number of objects that exist at the API server, but were dropped here."""
        return len(self._dropped)

    def take(self, key: Hashable, share: Share, size_bytes: int) -> bool:
        """Count an object against its share, and return whether it fits.

        The object replaces any earlier version with the same key. If it does not fit, it counts as dropped.
        """
        self.release(key)
        if self._taken[share] + size_bytes > SHARE_BYTES[share]:
            self.drop(key)
            return False
        self._kept[key] = share, size_bytes
        self._taken[share] += size_bytes
        return True

    def drop(self, key: Hashable) -> None:
        """Count an object as dropped, until ``take`` or ``release`` is called for it."""
        self.release(key)
        if len(self._dropped) < MAX_DROPPED:
            self._dropped.add(hash(key))

    def release(self, key: Hashable) -> None:
        self._dropped.discard(hash(key))
        if kept := self._kept.pop(key, None):
            self._taken[kept[0]] -= kept[1]
