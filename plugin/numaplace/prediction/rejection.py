"""Why a pod cannot be aligned: where each of its resources would fit."""

from __future__ import annotations

from numaplace.managers.admission import Decision, Outcome
from numaplace.managers.pod import Pod
from numaplace.model.mask import nodes_of
from numaplace.model.names import ResourceName
from numaplace.model.quantity import quantity_text
from numaplace.model.ranges import ranges
from numaplace.prediction.pod_request import amounts_of

MOST_PLACES = 4


def rejection_text(outcome: Outcome, pod: Pod) -> str:
    """Return the admission's message and, if no NUMA nodes suit all resources, which suit each of them."""
    if not outcome.decisions or outcome.decisions[-1].result.admit:
        last = next(reversed(list(outcome.affinities)), None)
        return outcome.message if last is None else f"container {last}: {outcome.message}"
    decision = outcome.decisions[-1]
    container = next((one for one in pod.in_order if one.name == decision.container), None)
    amounts = amounts_of(pod, container)
    subject = "the pod" if container is None else f"container {container.name}"
    places = ", ".join(
        f"{name} ({quantity_text(name, amounts.get(name, 0))}) {_fits(masks)}"
        for name, masks in _preferred(decision).items()
    )
    return f"{outcome.message}: for {subject} {places}"


def _preferred(decision: Decision) -> dict[ResourceName, list[int]]:
    """Return the masks that each resource prefers; one that any NUMA node suits is left out."""
    return {
        name: sorted({hint.mask for hint in hints if hint.preferred and hint.mask})
        for offers in decision.hints
        for name, hints in sorted(offers.items())
        if hints is not None
    }


def _fits(masks: list[int]) -> str:
    if not masks:
        return "fits nowhere"
    shown = " or ".join(ranges(nodes_of(mask)) for mask in masks[:MOST_PLACES])
    return f"fits on NUMA {shown}{' or others' if len(masks) > MOST_PLACES else ''}"
