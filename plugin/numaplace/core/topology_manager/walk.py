"""Finds the merged hint that KEP-6007's ``numa-allocation-strategy`` picks by score.

Scores decide only between hints that tie by all earlier rules. The masks of these hints are the *wanted*
masks (``Aim``).

The kubelet tries all combinations of one hint per resource in lexicographic order, and merges each into a
hint. If that hint beats the best hint so far, it becomes the current hint. We call this loop the *fold*. The
result can depend on the order, for two reasons. A hint never replaces a hint with the same mask, whatever
their scores. And scores are ignored if either hint has none. So it is not enough to look for the best score,
and this module follows the fold itself, as a depth-first search with one level per resource.

The search enters only the branches that can change the current hint. To recognize these branches, a table for
each resource lists the masks that the later resources can still merge to, and the maximum points that they
can add. The module ``terms`` defines *term*, *key*, *points* and *weight*.

For a strategy that prefers the lowest score, points are negated here, so that more points are always better.
"""

from collections.abc import Sequence
from typing import NamedTuple

from numaplace.core.model.names import Strategy
from numaplace.core.topology_manager.compare import score_wins
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.score import UNSCORED
from numaplace.core.topology_manager.terms import ANY_KEY, NO_KEY, Aim, Best, Meeting, Sums, Term

Tail = dict[int, Best]
"""The results that the last few resources can reach together.

For each total weight, it has the keys that these resources can merge to, and each key's maximum points.
"""


class Goals(NamedTuple):
    """The wanted masks that a branch can reach with one total ``weight`` of the later resources.

    ``points`` has the maximum points for each mask, and ``greatest`` is the largest of those.
    """

    weight: int
    greatest: int
    points: Best


class OutOfStepsError(Exception):
    """The search has exceeded its limit on comparisons, because the current hint changes too often."""


class Walk:
    """One search over the combinations that merge to a mask of ``aim``.

    ``levels`` has each resource's terms.
    """

    def __init__(
        self, levels: Sequence[Sequence[Term]], meeting: Meeting, *, aim: Aim, strategy: Strategy
    ) -> None:
        self._meeting, self._aim, self._strategy = meeting, aim, strategy
        self._sign = -1 if strategy is Strategy.LEAST_ALLOCATED else 1
        self._levels = [
            [
                Term(key, self._sign * points, weight)
                for key, points, weight in terms
                if meeting.leads_to(key, aim)
            ]
            for terms in levels
        ]
        # For each tail and weight, sort the keys by descending points. The first entry is an upper bound,
        # which often rules out a branch without computing its ``Goals``.
        self._ordered = [
            [
                (weight, sorted(best.items(), key=lambda item: -item[1]))
                for weight, best in tail.items()
                if best
            ]
            for tail in self._all_tails()
        ]
        self._bounds = [[(weight, best[0][1]) for weight, best in tail] for tail in self._ordered]
        self._goals: list[dict[int, list[Goals]]] = [{} for _ in self._ordered]
        self._steps = 0
        self._mask: int | None = None
        self._score = UNSCORED

    def pick(self, *, preferred: bool, steps: int) -> Hint:
        """Return the hint that the fold ends with. ``preferred`` says whether the combinations are preferred.

        At least one combination must merge to one of the masks. Raises ``OutOfStepsError`` if more than
        ``steps`` comparisons are needed.
        """
        self._steps = steps
        self._visit(0, ANY_KEY, Sums(0, 0))
        return Hint(self._mask, preferred, self._score)

    def _visit(self, depth: int, key: int, sums: Sums) -> None:
        if depth == len(self._levels):
            self._mask = key & self._aim.default_mask
            self._score = self._score_of(*sums)
            return
        for term in self._levels[depth]:
            met = self._meeting.meet(key, term.key)
            added = Sums(sums.points + term.points, sums.weight + term.weight)
            if met and self._can_change(depth, met, added):
                self._visit(depth + 1, met, added)

    def _can_change(self, depth: int, key: int, sums: Sums) -> bool:
        """Return whether the current hint loses to some combination that starts with this branch."""
        if not any(self._may_beat(bound, weight, sums) for weight, bound in self._bounds[depth]):
            return False
        found = self._goals[depth].get(key)
        if found is None:
            found = self._goals[depth][key] = self._goals_from(depth, key)
        self._spend(1)
        return any(self._can_beat(goals, sums) for goals in found)

    def _may_beat(self, points: int, weight: int, sums: Sums) -> bool:
        """Return whether these points at least tie with the current hint. A lower mask can win a tie."""
        if self._mask is None:
            return True
        best_score = self._score_of(sums.points + points, sums.weight + weight)
        return not score_wins(self._strategy, self._score, over=best_score)

    def _can_beat(self, goals: Goals, sums: Sums) -> bool:
        if self._mask is None:
            return True
        if not self._may_beat(goals.greatest, goals.weight, sums):
            return False
        weight = goals.weight + sums.weight
        self._spend(len(goals.points))
        for mask, points in goals.points.items():
            if mask != self._mask:
                score = self._score_of(sums.points + points, weight)
                by_score = score_wins(self._strategy, score, over=self._score)
                if by_score or (by_score is None and mask < self._mask):
                    return True
        return False

    def _score_of(self, points: int, weight: int) -> int:
        return self._sign * points // weight if weight else UNSCORED

    def _spend(self, steps: int) -> None:
        self._steps -= steps
        if self._steps < 0:
            raise OutOfStepsError

    def _goals_from(self, depth: int, key: int) -> list[Goals]:
        """Return the wanted masks that ``key`` can still merge to.

        The later resources' keys are tried by descending points, so the first hit for a mask is its best.
        """
        default_mask = self._aim.default_mask
        within = key & default_mask
        reachable = {mask for mask in self._aim.masks if mask & within == mask}
        found = []
        for weight, ordered in self._ordered[depth]:
            goals: Best = {}
            for other, points in ordered:
                mask = self._meeting.meet(key, other) & default_mask
                if mask in reachable and mask not in goals:
                    goals[mask] = points
                    if len(goals) == len(reachable):
                        break
            if goals:
                found.append(Goals(weight, next(iter(goals.values())), goals))
        return found

    def _all_tails(self) -> list[Tail]:
        """Return, for each resource, the ``Tail`` of the resources after it."""
        tails: list[Tail] = [{0: {ANY_KEY: 0}}]
        for terms in reversed(self._levels[1:]):
            tails.append(self._prepend_resource(terms, tails[-1]))
        return tails[::-1]

    def _prepend_resource(self, terms: Sequence[Term], later: Tail) -> Tail:
        distinct: dict[tuple[int, int], Term] = {}
        for term in terms:
            at = term.key, term.weight
            distinct[at] = max(distinct.get(at, term), term)
        tail: Tail = {}
        for term in distinct.values():
            for weight, best in later.items():
                self._meeting.improve(tail.setdefault(term.weight + weight, {}), term, best)
        return {
            weight: {
                key: points
                for key, points in best.items()
                if key != NO_KEY and self._meeting.leads_to(key, self._aim)
            }
            for weight, best in tail.items()
        }
