"""Builds the log event ``decision``, from which an operator learns why a request got its devices."""

from collections.abc import Mapping, Sequence

from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import Chooser
from numaplace.core.placement.pairs import Pair
from numaplace.core.placement.reasons import Candidate, MaskChoice, Placement
from numaplace.core.placement.text import why
from numaplace.core.state.attribution import Attribution
from numaplace.core.state.snapshot import Snapshot
from numaplace.daemon.preference.request import IncomingCall
from numaplace.metrics.labels import FallbackReason

MAX_LOGGED_CANDIDATES = 16


def decision_line(
    call: IncomingCall,
    placement: Placement,
    *,
    attribution: Attribution | None,
    snapshot: Snapshot | None,
    pairs: Sequence[Pair],
    degraded: FallbackReason | None,
    now: float,
) -> Mapping[str, object]:
    """Return the fields.

    ``attribution`` names the pod and container that the GetPreferredAllocation call is for. They are
    identified from a new PodResources List, so ``attribution`` is ``None`` without a new List. ``degraded``
    is set if the new List was late, or if the daemon has no List at all. ``now`` is in seconds, by the
    snapshot's clock.
    """
    pod = attribution.pod_key if attribution else None
    choice, reasons = placement.choice, placement.choice.reasons
    logged = _logged_candidates(choice)
    return {
        "resource": call.resource,
        "pod": "/".join(pod) if pod else None,
        "container": attribution.container if attribution else None,
        "request": attribution.request if attribution else None,
        "size": call.size,
        "offered": len(call.available),
        "ids": placement.ids,
        "numa": None if placement.mask is None else nodes_of(placement.mask),
        "structural": None if choice.structural is None else nodes_of(choice.structural),
        "strategy": placement.strategy,
        "outcome": placement.outcome,
        "rule": choice.rule,
        "chosen_by": Chooser.VENDOR if placement.by_vendor else Chooser.NUMAPLACE,
        "why": why(placement),
        "candidates": [
            {
                "numa": nodes_of(candidate.mask),
                "preferred": candidate.preferred,
                "score": candidate.score,
                "scores": candidate.scores,
            }
            for candidate in logged
        ],
        "candidates_not_shown": len(choice.candidates) - len(logged),
        "held": nodes_of(reasons.allocated_mask),
        "rest": reasons.lacking,
        "cpus": nodes_of(reasons.cpu_mask),
        "near": placement.near,
        "pairs": [{"ids": pair.ids, "level": pair.level.label} for pair in pairs],
        "degraded": degraded,
        "snapshot_age_ms": round(snapshot.age_seconds(now) * 1000, 1) if snapshot else None,
    }


def _logged_candidates(choice: MaskChoice) -> list[Candidate]:
    """Return the candidate sets of NUMA nodes to log, with the chosen set first.

    A decision may compare hundreds of sets, so only ``MAX_LOGGED_CANDIDATES`` are logged.
    """
    ordered = sorted(choice.candidates, key=lambda candidate: candidate.mask != choice.mask)
    return ordered[:MAX_LOGGED_CANDIDATES]
