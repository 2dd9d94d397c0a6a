"""Merges hints with the same result as the kubelet, but without trying every combination of them.

The kubelet's merge, called the *plain merge* here, takes every *combination* of one hint per resource, one
after another. It keeps the best merged hint so far, and this loop is called the *fold*. The number of
combinations is the product of the resources' numbers of hints. This module gets the three parts of the result
in other ways, with the tables of ``terms``:

- The *candidates* are one hint per merged mask. They come from a table that is extended by one resource at a
  time, from the last resource to the first. The table lists each mask that those resources can merge to. For
  each mask, it keeps the score sums of the first combination that gives the mask. The preferred candidates
  are found separately, by looking up equal affinities.
- The *structural pick* is the best hint if scores are ignored. Rules 1 to 5 and 7 of ``compare`` are a total
  order, so it is simply the best candidate.
- The *scored pick* is the best hint under the strategy. It is one of the combinations that tie with the
  structural pick before scores count. ``walk`` replays the fold, but skips the combinations that cannot
  replace the best hint so far.

The whole result equals that of the plain merge, unless one of the ``Limits`` is exceeded:

- If one table would need more than ``pairs`` intersections of different masks, ``superset`` builds it
  instead. Masks, preference, the structural pick and the scores of preferred hints remain exact, and with
  strategy ``none`` so does the chosen hint. A non-preferred candidate gets its score from each resource's
  first hint that contains its mask. That is exact if these hints have no other node in common. The scored
  pick among non-preferred candidates is then made from these scores, in ascending order of the masks.
- If following the fold takes more than ``steps`` steps, the scored pick is made from the candidates, in
  ascending order of the masks. The fold changes its pick that often only if scored and unscored combinations
  merge to equally good masks again and again.

Users reach neither limit in practice. Reaching the first limit takes more than 10 NUMA nodes, which the
kubelet advises against. On such a machine, the kubelet itself has to try at least as many combinations as the
table needs intersections. Reaching the second limit takes a provider that scores only some of its hints,
which no manager of the kubelet does.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from numaplace.core.model.names import Strategy
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.compare import Criteria, Rule, best_of, compare, criteria_for
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.merge import Merged, ResourceHints, max_of_min_affinity_counts
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.select import conclude
from numaplace.core.topology_manager.superset import MAX_NODES, first_by_superset
from numaplace.core.topology_manager.terms import (
    ANY_KEY,
    Agreement,
    Aim,
    Intersection,
    Meeting,
    Sums,
    Table,
    Term,
)
from numaplace.core.topology_manager.walk import OutOfStepsError, Walk

AGREEMENT, INTERSECTION = Agreement(), Intersection()


@dataclass(frozen=True, slots=True)
class Limits:
    """The most work to spend on an exact result: intersections per table, and steps of the scored fold."""

    pairs: int = 2_000_000
    steps: int = 5_000_000


DEFAULT_LIMITS = Limits()


def fast_merge(
    filtered: Sequence[ResourceHints],
    *,
    topology: NumaTopology,
    policy: str,
    options: PolicyOptions,
    limits: Limits = DEFAULT_LIMITS,
) -> Merged:
    """Return the best merged hint.

    If no combination has a common NUMA node, the result is a hint for all NUMA nodes that is not preferred.
    """
    merging = _Merging(filtered, topology, options, limits)
    criteria = criteria_for(
        topology, policy, options=options, best_non_preferred=max_of_min_affinity_counts(filtered)
    )
    by_mask = merging.candidates()
    if not by_mask:
        return Merged(Hint(topology.mask, preferred=False), None)
    structural = best_of(by_mask.values(), criteria.structural())
    chosen = merging.chosen(by_mask, structural, criteria)
    return Merged(chosen, conclude(by_mask, chosen=chosen, structural=structural, criteria=criteria))


class _Merging:
    """The steps of one merge, which share the resources' hints."""

    def __init__(
        self,
        filtered: Sequence[ResourceHints],
        topology: NumaTopology,
        options: PolicyOptions,
        limits: Limits,
    ) -> None:
        self._filtered, self._topology, self._limits = filtered, topology, limits
        self._weights = [options.weights.of(entry.resource) for entry in filtered]
        self._default_mask = topology.mask
        self._all = self._terms(INTERSECTION)
        self._preferred = self._terms(AGREEMENT)
        self._exact = True

    def candidates(self) -> dict[int, Hint]:
        """Return one hint for each merged mask.

        The hint comes from the first preferred combination that merges to the mask, or from the first
        combination if none is preferred.
        """
        table = self._table() if self._default_mask else {}
        by_mask = {mask: Hint(mask, preferred=False, score=sums.score) for mask, sums in table.items()}
        agreed: Table = {ANY_KEY: Sums(0, 0)}
        for terms in reversed(self._preferred):
            agreed = AGREEMENT.first(terms, agreed)
        for key, sums in agreed.items():
            mask = key & self._default_mask
            if mask and not by_mask[mask].preferred:
                by_mask[mask] = Hint(mask, preferred=True, score=sums.score)
        return by_mask

    def chosen(self, by_mask: dict[int, Hint], structural: Hint, criteria: Criteria) -> Hint:
        """Return the scored pick, one of the hints that tie with ``structural`` before scores count."""
        if criteria.strategy is Strategy.NONE:
            return structural
        without_scores = criteria.structural()
        equals = {mask: hint for mask, hint in by_mask.items() if _ties(structural, hint, without_scores)}
        if len(equals) == 1:
            return structural
        by_rising_mask = [equals[mask] for mask in sorted(equals)]
        if not structural.preferred and not self._exact:
            return best_of(by_rising_mask, criteria)
        levels, meeting = self._terms_and_meeting(preferred=structural.preferred)
        aim = Aim(frozenset(equals), (structural.mask or 0).bit_count(), self._default_mask)
        walk = Walk(levels, meeting, aim=aim, strategy=criteria.strategy)
        try:
            return walk.pick(preferred=structural.preferred, steps=self._limits.steps)
        except OutOfStepsError:
            return best_of(by_rising_mask, criteria)

    def _terms_and_meeting(self, *, preferred: bool) -> tuple[Sequence[Sequence[Term]], Meeting]:
        return (self._preferred, AGREEMENT) if preferred else (self._all, INTERSECTION)

    def _terms(self, meeting: Meeting) -> list[list[Term]]:
        return [
            meeting.terms(entry.hints, weight, default_mask=self._default_mask)
            for entry, weight in zip(self._filtered, self._weights, strict=True)
        ]

    def _table(self) -> Table:
        nodes = self._topology.nodes
        table: Table = {self._default_mask: Sums(0, 0)}
        for terms in reversed(self._all):
            pairs = len({term.key for term in terms}) * len(table)
            if pairs > self._limits.pairs and len(nodes) <= MAX_NODES:
                self._exact = False
                return first_by_superset(self._all, nodes=nodes)
            table = INTERSECTION.first(terms, table)
        return table


def _ties(a: Hint, b: Hint, without_scores: Criteria) -> bool:
    """Return whether no rule before the scores separates two hints."""
    return compare(a, b, without_scores).rule in (Rule.SAME_MASK, Rule.LOWEST_ID)
