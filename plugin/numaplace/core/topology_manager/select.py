"""Pick the best of already merged hints, and say why. Follows the loop of kubelet ``HintMerger.Merge``."""

from collections.abc import Iterable
from dataclasses import dataclass

from numaplace.core.model.names import Strategy
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.compare import Criteria, Rule, best_of, compare, criteria_for
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.options import PolicyOptions


@dataclass(frozen=True, slots=True)
class Selection:
    """The outcome of one selection.

    - ``chosen`` is the best hint. ``structural`` is the hint that would be best if scores were ignored. A
      hint's *score* says how full its NUMA nodes are (see the module ``hint``).
    - ``candidates`` holds one hint per distinct mask, in ascending order. The chosen mask is represented by
      ``chosen``. Every other mask is represented by its first preferred hint, or by its first hint if none is
      preferred.
    - ``rule`` is the rule of ``compare`` by which ``chosen`` beats the runner-up, the best candidate with
      another mask. It is ``only-candidate`` if there is no runner-up. The rule ``score`` means that the
      runner-up tied on all earlier rules and lost on its score. That can happen even if ``structural`` equals
      ``chosen``.
    """

    chosen: Hint
    structural: Hint
    rule: Rule
    candidates: tuple[Hint, ...]

    @property
    def score_decided(self) -> bool:
        """Whether scores changed the pick (``numa_score_selection_total`` counts these)."""
        return self.chosen.mask != self.structural.mask


def select(
    hints: Iterable[Hint],
    *,
    topology: NumaTopology,
    policy: str,
    options: PolicyOptions,
    best_non_preferred: int,
) -> Selection | None:
    """Compare merged hints in their order and return the best; ``None`` if all masks are empty.

    The same pass also finds the best hint without scores. ``best_non_preferred`` is the number of NUMA nodes
    that the most demanding resource needs (``merge.max_of_min_affinity_counts``). Never raises; repeated
    calls give equal results.
    """
    criteria = criteria_for(topology, policy, options=options, best_non_preferred=best_non_preferred)
    without_scores = criteria.structural()
    scoring = criteria.strategy is not Strategy.NONE
    chosen: Hint | None = None
    structural: Hint | None = None
    by_mask: dict[int, Hint] = {}
    for hint in hints:
        if not hint.mask:
            continue
        seen = by_mask.get(hint.mask)
        # A hint with a mask that was seen before can change ``structural`` only if it is the first preferred
        # hint with that mask. Any hint can still change ``chosen``, through its score.
        if seen is None or (hint.preferred and not seen.preferred):
            by_mask[hint.mask] = hint
            if compare(structural, hint, without_scores).candidate_wins:
                structural = hint
        if scoring and compare(chosen, hint, criteria).candidate_wins:
            chosen = hint
    if structural is None:
        return None
    return conclude(by_mask, chosen=chosen or structural, structural=structural, criteria=criteria)


def conclude(by_mask: dict[int, Hint], *, chosen: Hint, structural: Hint, criteria: Criteria) -> Selection:
    """Build the ``Selection`` for hints that have already been chosen.

    ``by_mask`` holds each mask's first preferred hint, or else its first hint, in the order in which the
    masks first occurred. This function stores ``chosen`` in it.
    """
    by_mask[chosen.mask or 0] = chosen
    return Selection(
        chosen=chosen,
        structural=structural,
        rule=_deciding_rule(chosen, by_mask.values(), criteria),
        candidates=tuple(by_mask[mask] for mask in sorted(by_mask)),
    )


def _deciding_rule(chosen: Hint, candidates: Iterable[Hint], criteria: Criteria) -> Rule:
    others = [hint for hint in candidates if hint is not chosen]
    return compare(best_of(others, criteria) if others else None, chosen, criteria).rule
