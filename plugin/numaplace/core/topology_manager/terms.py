"""The tables with which ``fast_merge`` avoids enumerating all combinations of one hint per resource.

Each hint becomes a *term*: a *key*, which stands for its mask, and its contribution to the weighted score.
The terms of a combination are merged by adding up the contributions and *meeting* the keys. There are two
ways to meet keys:

- ``Intersection`` gives the merged mask of any combination. Its keys are masks of the machine's NUMA nodes.
  Meeting two keys gives the NUMA nodes that they have in common.
- ``Agreement`` gives the preferred combinations, in which all hints are preferred and all masks are equal
  (``mergePermutation``). Its keys are the masks of preferred hints, and two keys meet only if they are equal.

A hint for any node meets every key. Many combinations result in the same key. So each resource is combined
with a table of the distinct keys of the later resources, instead of with all their combinations.

For example, a resource has hints for the nodes {0} and {0,1}, and the later resources can merge to {0} or
{1}. By intersection, the new table has two keys. The key {0} is first reached with the hint {0}, and the key
{1} with the hint {0,1}.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.score import UNSCORED

ANY_KEY = -1
"""The key that meets every key and leaves it as it is (all bits set)."""
NO_KEY = 0
"""The result of two keys that do not meet. Such a combination has no common node."""


class Sums(NamedTuple):
    """Two sums over a combination's scored hints.

    ``points`` is the sum of each hint's weight times its score, and ``weight`` is the sum of the weights.
    """

    points: int
    weight: int

    @property
    def score(self) -> int:
        """The weighted mean, rounded down; 0 if no hint counts (``aggregate``)."""
        return self.points // self.weight if self.weight else UNSCORED


class Term(NamedTuple):
    """One hint, reduced to its key and its contributions to a combination's ``Sums``."""

    key: int
    points: int
    weight: int


Table = dict[int, Sums]
"""For each key that some combination results in, the sums of the first such combination.

Combinations are in lexicographic order of the hints' positions, as the kubelet tries them. The keys are in
the order of their first combinations.
"""

Best = dict[int, int]
"""Maps each key to the most points that a combination with this key reaches, for one total weight."""


@dataclass(frozen=True, slots=True)
class Aim:
    """The merged masks that a search looks for. Each has ``width`` nodes, all within ``default_mask``."""

    masks: frozenset[int]
    width: int
    default_mask: int


class Meeting(Protocol):
    """A way to merge the keys of two terms: ``Intersection`` or ``Agreement``."""

    def terms(self, hints: Iterable[Hint], weight: int, *, default_mask: int) -> list[Term]:
        """Return the terms of one resource's hints, in order, without those that meet nothing."""

    def meet(self, a: int, b: int) -> int:
        """Return the merged key, or ``NO_KEY`` if the keys do not meet."""

    def improve(self, best: Best, term: Term, later: Best) -> None:
        """Combine the term with each entry of ``later``, and keep in ``best`` the most points for each key.

        ``term.points`` may be negative. Callers must ignore an entry for ``NO_KEY``.
        """

    def leads_to(self, key: int, aim: Aim) -> bool:
        """Return whether the key may still merge to a mask of ``aim``. A false positive is allowed."""

    def first(self, terms: Sequence[Term], later: Table) -> Table:
        """Return the table for one resource's ``terms``, followed by the resources of the table ``later``."""


class Intersection:
    """Merges two keys into the mask of the NUMA nodes that they have in common."""

    def terms(self, hints: Iterable[Hint], weight: int, *, default_mask: int) -> list[Term]:
        found = [
            Term(default_mask if hint.mask is None else hint.mask & default_mask, *_sums(hint, weight))
            for hint in hints
        ]
        return [term for term in found if term.key]

    def meet(self, a: int, b: int) -> int:
        return a & b

    def improve(self, best: Best, term: Term, later: Best) -> None:
        key, points, _ = term
        known = best.get
        for other, later_points in later.items():
            met, value = key & other, points + later_points
            if value > known(met, value - 1):
                best[met] = value

    def leads_to(self, key: int, aim: Aim) -> bool:
        """Accept the masks of ``aim``, and all wider keys, because those may contain one of them."""
        return key & aim.default_mask in aim.masks or key.bit_count() > aim.width

    def first(self, terms: Sequence[Term], later: Table) -> Table:
        table: Table = {NO_KEY: Sums(0, 0)}
        for key, points, weight in _distinct(terms):
            # We know beforehand which masks this key can add, and usually find them all early in the loop.
            missing = {mask for mask in _submasks(key, later) if mask not in table}
            if not missing:
                continue
            for other, (later_points, later_weight) in later.items():
                met = key & other
                if met in missing:
                    table[met] = Sums(points + later_points, weight + later_weight)
                    missing.discard(met)
                    if not missing:
                        break
        del table[NO_KEY]
        return table


class Agreement:
    """Merges the keys of preferred hints. Two keys meet only if they are equal, or if one is ``ANY_KEY``."""

    def terms(self, hints: Iterable[Hint], weight: int, *, default_mask: int) -> list[Term]:
        """Take the preferred hints that have a node of the machine, or that accept any node."""
        return [
            Term(ANY_KEY if hint.mask is None else hint.mask, *_sums(hint, weight))
            for hint in hints
            if hint.preferred and (hint.mask is None or hint.mask & default_mask)
        ]

    def meet(self, a: int, b: int) -> int:
        """Return the affinity that both agree on."""
        if a in (b, ANY_KEY):
            return b
        return a if b == ANY_KEY else NO_KEY

    def improve(self, best: Best, term: Term, later: Best) -> None:
        for other in self._partners(term.key, later):
            met, value = self.meet(term.key, other), term.points + later[other]
            best[met] = max(best.get(met, value), value)

    def leads_to(self, key: int, aim: Aim) -> bool:
        """Accept the masks of ``aim``, and the key that stands for any node."""
        return key == ANY_KEY or key & aim.default_mask in aim.masks

    def first(self, terms: Sequence[Term], later: Table) -> Table:
        rank = {key: position for position, key in enumerate(later)}
        table: Table = {}
        for key, points, weight in _distinct(terms):
            for other in sorted(self._partners(key, later), key=rank.__getitem__):
                met = self.meet(key, other)
                if met not in table:
                    table[met] = Sums(points + later[other].points, weight + later[other].weight)
        return table

    def _partners(self, key: int, keys: Collection[int]) -> Iterable[int]:
        return keys if key == ANY_KEY else [other for other in (key, ANY_KEY) if other in keys]


def _sums(hint: Hint, weight: int) -> tuple[int, int]:
    """Return the hint's points and weight. Both are 0 if it has no mask or no score."""
    return (weight * hint.score, weight) if hint.mask is not None and hint.score > 0 else (0, 0)


def _distinct(terms: Iterable[Term]) -> Iterable[Term]:
    """Return the first term of each key."""
    first: dict[int, Term] = {}
    for term in terms:
        first.setdefault(term.key, term)
    return first.values()


def _submasks(key: int, later: Table) -> Iterable[int]:
    """Return the masks that ``key`` can merge to, or a superset of them.

    The result is all non-empty submasks of ``key``. If ``later`` has fewer entries than ``key`` has submasks,
    the result is instead the intersections of ``key`` with the keys of ``later``.
    """
    if 1 << key.bit_count() > len(later):
        yield from {key & other for other in later}
        return
    mask = key
    while mask:
        yield mask
        mask = (mask - 1) & key
