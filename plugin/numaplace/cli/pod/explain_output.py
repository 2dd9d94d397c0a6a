"""Renders how a simulated pod was placed, as JSON and as tables, for ``numaplace explain``.

A *decision* is the Topology Manager's choice of NUMA nodes for one container, or for the whole pod. A *mask*
is a set of NUMA nodes. ``core.steering`` explains steering and withheld topology.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from numaplace.cli.output.cause import cause_document, cause_lines
from numaplace.cli.output.table import BOLD, NOTHING, amount, paint, render_table
from numaplace.cli.simulation.outcome import numa, request_text, steps_table
from numaplace.core.explain.cause_text import why_shared
from numaplace.core.model.mask import width
from numaplace.core.model.names import CPU, ResourceName, Strategy
from numaplace.core.model.ranges import ranges
from numaplace.core.placement.reasons import Placement
from numaplace.core.placement.text import why
from numaplace.core.steering.text import decision_lines
from numaplace.core.topology_manager.compare import Rule
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.document import numa_list, step_document
from numaplace.simulate.simulator.explain import DecisionView, Explanation, Leftover, MaskView
from numaplace.simulate.simulator.results import ContainerResult, Steered

MOST_ROWS = 24

RULES = {
    Rule.NO_CANDIDATE: "no set of NUMA nodes satisfies every resource",
    Rule.ONLY_CANDIDATE: "the only choice",
    Rule.EMPTY: "the other candidate has no NUMA node",
    Rule.PREFERRED: "preferred beats not preferred",
    Rule.BEST_NON_PREFERRED: (
        "no candidate is preferred, so the winner has as many NUMA nodes as the most demanding resource needs"
    ),
    Rule.SAME_MASK: "the same NUMA nodes",
    Rule.NARROWEST: "fewer NUMA nodes",
    Rule.CLOSEST: "closer NUMA nodes",
    Rule.SCORE: "score",
    Rule.BEST_FIT: "the best fit",
    Rule.LOWEST_ID: "the lowest ids",
}


def as_document(explanation: Explanation) -> dict[str, Any]:
    """Return the document of ``-o json``; its keys are in ``docs/internals/json.md``."""
    return {
        **step_document(explanation.created),
        "policy": str(explanation.policy),
        "scope": str(explanation.scope),
        "enforcement": str(explanation.enforcement),
        "strategy": str(_strategy_options(explanation).strategy),
        "weights": _strategy_options(explanation).weights.text,
        "cause": cause_document(explanation.cause),
        "heldByEndedInitContainers": [
            {"pod": one.pod, "container": one.container, "cpus": ranges(one.cpus)}
            for one in explanation.leftovers
        ],
        "decisions": [_decision_document(explanation, one) for one in explanation.decisions],
        "placements": [
            _placement_document(container.name, resource, placement)
            for container in explanation.created.containers
            for resource, placement in container.placements.items()
        ],
    }


def _strategy_options(explanation: Explanation) -> PolicyOptions:
    """Return the options that hold the strategy, such as ``most-allocated``.

    These are the options of numaplace's device plugin if it has any, and otherwise the Topology Manager's.
    """
    return explanation.plugin or explanation.options


def _placement_document(container: str, resource: ResourceName, placement: Placement) -> dict[str, Any]:
    return {
        "container": container,
        "resource": resource,
        "ids": list(placement.ids),
        "numa": numa_list(placement.choice.mask),
        "structural": numa_list(placement.choice.structural),
        "decidedBy": None if placement.choice.rule is None else str(placement.choice.rule),
        "candidates": [
            {
                "numa": numa_list(one.mask),
                "preferred": one.preferred,
                "score": one.score,
                "scores": dict(one.scores),
            }
            for one in placement.choice.candidates
        ],
        "why": why(placement),
    }


def _decision_document(explanation: Explanation, decision: DecisionView) -> dict[str, Any]:
    weights = explanation.options.weights
    return {
        "container": decision.container or None,
        "affinity": numa_list(decision.hint.mask),
        "preferred": decision.hint.preferred,
        "admitted": decision.admitted,
        "decidedBy": str(decision.rule),
        "structural": numa_list(decision.structural),
        "resources": [
            {
                "name": resource,
                "requested": needed,
                "weight": weights.of(resource),
                "anyNode": resource in decision.indifferent,
            }
            for resource, needed in decision.needs.items()
        ],
        "unheard": dict(decision.unheard),
        "masks": [_mask_document(one) for one in decision.masks],
        "wouldHelp": cause_lines(explanation.cause) if decision is explanation.decisions[-1] else [],
    }


def _mask_document(mask: MaskView) -> dict[str, Any]:
    return {
        "numa": numa_list(mask.mask),
        "hints": {
            resource: {"preferred": hint.preferred, "score": hint.score}
            for resource, hint in mask.hints.items()
        },
        "vetoes": list(mask.vetoes),
        "withheld": sorted(mask.withheld),
        "lacks": [
            {"resource": one.resource, "free": one.free, "requested": one.needed} for one in mask.lacks
        ],
        "candidate": None
        if mask.merged is None
        else {"preferred": mask.merged.preferred, "score": mask.merged.score},
        "chosen": mask.chosen,
        "lostBy": None if mask.lost_by is None else str(mask.lost_by),
    }


def as_text(explanation: Explanation, *, colour: bool = False) -> str:
    parts = [_heading(explanation, colour=colour)]
    parts.extend(_steering_text(one) for one in explanation.created.steering)
    parts.extend(_decision_text(explanation, one, colour=colour) for one in explanation.decisions)
    if not explanation.decisions:
        parts.append("The Topology Manager's policy is none: no hints are collected, and nothing is aligned.")
    if lines := [*cause_lines(explanation.cause), *_shared(explanation)]:
        parts.append("\n".join(lines))
    parts.extend(_placement_texts(explanation, colour=colour))
    if explanation.leftovers:
        parts.append("\n".join(map(_leftover_text, explanation.leftovers)))
    parts.append(steps_table([explanation.created], colour=colour))
    parts.extend(_variables_text(one) for one in explanation.created.containers if one.variables)
    return "\n\n".join(parts)


def _variables_text(container: ContainerResult) -> str:
    lines = (f"  {name}={value}" for name, value in container.variables.items())
    return "\n".join([f"Variables of container {container.name}:", *lines])


def _shared(explanation: Explanation) -> Iterator[str]:
    if any(CPU in container.requests for container in explanation.pod.in_order):
        yield from why_shared(explanation.cause)


def _leftover_text(one: Leftover) -> str:
    """Describe the CPUs that a finished init container keeps (kubernetes/kubernetes#112228)."""
    what = f"CPU{'' if len(one.cpus) == 1 else 's'} {ranges(one.cpus)}"
    return (
        f"{what}: held by {one.pod}'s init container {one.container}, which has exited, until {one.pod} "
        "terminates."
    )


def _steering_text(steered: Steered) -> str:
    before = f" before container {steered.container}" if steered.container else ""
    lines = [f"Steering{before}:", *(f"- {line}" for line in decision_lines(steered.decision))]
    stock = steered.stock
    if stock is not None:
        where = f"NUMA {numa(stock.mask)}" if stock.admitted else f"a rejection, {stock.reason}"
        lines.append(f"- without steering it would be {where}")
    return "\n".join(lines)


def _placement_texts(explanation: Explanation, *, colour: bool) -> Iterator[str]:
    weights = _strategy_options(explanation).weights
    for container in explanation.created.containers:
        for resource, placement in container.placements.items():
            lines = [
                f"Container {container.name}, {resource}: the kubelet requests the plugin's preferred devices"
            ]
            names = sorted({name for one in placement.choice.candidates for name in one.scores})
            rows = [["", *(f"weight {weights.of(name)}" for name in names), "", ""]] if names else []
            for one in placement.choice.candidates:
                outcome = "chosen" if one.mask == placement.choice.mask else NOTHING
                scores = [str(one.scores.get(name, NOTHING)) for name in names]
                rows.append([numa(one.mask), *scores, str(one.score or NOTHING), outcome])
            if rows:
                headings = ("NUMA", *names, "SCORE", "OUTCOME")
                lines.append(render_table(headings, rows, colour=colour))
            yield "\n".join([*lines, f"{why(placement)}."])


def _heading(explanation: Explanation, *, colour: bool) -> str:
    options = _strategy_options(explanation)
    subject = "numaplace" if explanation.enforcement is Enforcement.NRI else "Topology Manager"
    settings = [f"{subject} {explanation.policy}", f"scope {explanation.scope}"]
    if options.strategy is not Strategy.NONE:
        by = " in the plugin" if explanation.plugin and subject != "numaplace" else ""
        settings.append(f"strategy {options.strategy}{by}")
        if options.weights.text:
            settings.append(f"weights {options.weights.text}")
    if explanation.options.prefer_closest:
        settings.append("prefer-closest-numa-nodes")
    verdict = "admitted" if explanation.created.admitted else f"rejected, {explanation.created.reason}"
    title = paint(f"Pod {explanation.pod.name}: {verdict}", BOLD, colour=colour)
    return f"{title}\n{', '.join(settings)}; {explanation.pod.qos} pod"


def _decision_text(explanation: Explanation, decision: DecisionView, *, colour: bool) -> str:
    subject = f"Container {decision.container}" if decision.container else "All containers together"
    requested = request_text({**decision.needs, **decision.unheard}.items())
    lines = [f"{subject}: {requested or 'no request that depends on NUMA nodes'}"]
    if decision.unheard:
        names = ", ".join(decision.unheard)
        lines.append(
            f"No set of NUMA nodes can provide that much {names}: the Topology Manager decides without it."
        )
    if decision.indifferent:
        lines.append(f"No topology, so any NUMA node fits: {', '.join(decision.indifferent)}")
    if len(decision.needs) > len(decision.indifferent):
        lines.append(_mask_table(explanation, decision, colour=colour))
    lines.append(_sentence(explanation, decision))
    return "\n".join(lines)


def _mask_table(explanation: Explanation, decision: DecisionView, *, colour: bool) -> str:
    resources = [one for one in decision.needs if one not in decision.indifferent]
    scored = explanation.options.strategy is not Strategy.NONE
    headings = ["NUMA", *resources, *(["SCORE"] if scored else []), "OUTCOME"]
    rows = []
    if scored:
        weights = [f"weight {explanation.options.weights.of(resource)}" for resource in resources]
        rows.append(["", *weights, "", ""])
    shown = _shown(decision)
    for mask in shown:
        score = str(mask.merged.score or NOTHING) if mask.merged is not None else NOTHING
        cells = [_cell(mask, resource, scored=scored) for resource in resources]
        outcome = _outcome(explanation, decision, mask)
        rows.append([numa(mask.mask), *cells, *([score] if scored else []), outcome])
    table = render_table(headings, rows, colour=colour)
    left = len(decision.masks) - len(shown)
    return table + (f"\n{left} wider sets of NUMA nodes are not shown (-o json has them)" if left else "")


def _shown(decision: DecisionView) -> list[MaskView]:
    """Return the NUMA node sets for the table.

    If there are more than ``MOST_ROWS`` sets, the table is shortened. It keeps the single NUMA nodes, and the
    candidate sets that have no more NUMA nodes than the chosen set.
    """
    if len(decision.masks) <= MOST_ROWS:
        return list(decision.masks)
    chosen = next((one for one in decision.masks if one.chosen), None)
    limit = 1 if chosen is None else width(chosen.mask)
    narrow = [
        one for one in decision.masks if width(one.mask) <= limit and (one.merged or width(one.mask) == 1)
    ]
    shown = narrow[:MOST_ROWS]
    return shown if chosen is None or chosen in shown else [*shown, chosen]


def _cell(mask: MaskView, resource: ResourceName, *, scored: bool) -> str:
    hint = mask.hints.get(resource)
    if hint is not None:
        word = "preferred" if hint.preferred else "possible"
        return f"{word}, {hint.score}" if scored and hint.score else word
    for lack in mask.lacks:
        if lack.resource == resource:
            return f"no: {amount(resource, lack.free)} of {amount(resource, lack.needed)} free"
    return "no: withheld" if resource in mask.withheld else "no"


def _outcome(explanation: Explanation, decision: DecisionView, mask: MaskView) -> str:
    if mask.chosen:
        return "chosen" if decision.admitted else "best, but rejected"
    if mask.lost_by is not None:
        return f"loses: {RULES[mask.lost_by]}"
    if mask.vetoes:
        return "impossible: " + ", ".join(mask.vetoes)
    if explanation.policy is PolicyName.SINGLE_NUMA_NODE and width(mask.mask) > 1:
        return "not one NUMA node"
    if explanation.policy is PolicyName.SINGLE_NUMA_NODE:
        return "not preferred by every resource"
    return NOTHING


def _sentence(explanation: Explanation, decision: DecisionView) -> str:
    if not decision.admitted:
        if decision.hint.mask is None or decision.rule is Rule.NO_CANDIDATE:
            return f"Rejected: {RULES[Rule.NO_CANDIDATE]}."
        return f"Rejected: NUMA {numa(decision.hint.mask)} is the best candidate, but not preferred."
    if decision.hint.mask is None:
        return "No preference: any NUMA node fits."
    text = f"NUMA {numa(decision.hint.mask)}, decided by: {RULES[decision.rule]}"
    if decision.rule is Rule.SCORE:
        text += f" ({explanation.options.strategy})"
    if decision.structural is not None and decision.structural != decision.hint.mask:
        text += f"; without scores it would be NUMA {numa(decision.structural)}"
    if decision.hint.preferred:
        return f"{text}."
    if explanation.policy is PolicyName.BEST_EFFORT:
        return f"{text}; not preferred, which best-effort admits."
    return f"{text}; not preferred, but numaplace cannot reject a pod without devices."
