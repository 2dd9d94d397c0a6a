"""Topology hints: those of one hint provider, and those that result from merging several."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Hint:
    """A set of NUMA nodes that can satisfy a request, and a score for how full these NUMA nodes are.

    Follows kubelet ``TopologyHint`` with the ``Score`` field of KEP-6007.

    ``mask`` is a NUMA affinity mask; ``None`` means any NUMA node (no affinity), 0 means that no node fits.
    ``preferred`` is true if the mask has as few NUMA nodes as the hardware allows. ``score`` is a utilization
    in percent, from 1 to 100. A score of 0 means that the hint has no score, not that its NUMA nodes are
    empty.
    """

    mask: int | None
    preferred: bool
    score: int = 0


ANY_NODE = Hint(None, preferred=True)
"""The hint of a provider that has no preference."""

NO_NODE = Hint(None, preferred=False)
"""The hint that stands for a resource that no set of NUMA nodes can provide."""


class LazyHints(Sequence[Hint]):
    """A resource's hints. Most merges read only the preferred ones, so the full list is built on first use.

    8 NUMA nodes have 255 masks, of which usually 8 are preferred. ``build`` returns the full list. It may be
    called after the hint provider has made further allocations, so it must not read mutable state.
    """

    def __init__(self, preferred: Iterable[Hint], build: Callable[[], Iterable[Hint]]) -> None:
        self.preferred = tuple(preferred)
        self._build = build
        self._built: tuple[Hint, ...] | None = None

    def _all(self) -> tuple[Hint, ...]:
        if self._built is None:
            self._built = tuple(self._build())
        return self._built

    def __bool__(self) -> bool:
        return bool(self.preferred or self._all())

    def __len__(self) -> int:
        return len(self._all())

    def __getitem__(self, index: int | slice) -> Any:
        return self._all()[index]

    def __iter__(self) -> Iterator[Hint]:
        return iter(self._all())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and self._all() == tuple(other)

    def __hash__(self) -> int:
        return hash(self._all())

    def __repr__(self) -> str:
        return repr(self._all())


def preferred_of(hints: Sequence[Hint]) -> Sequence[Hint]:
    """Return the preferred hints, in order, without building the others."""
    return hints.preferred if isinstance(hints, LazyHints) else [hint for hint in hints if hint.preferred]
