"""Renders how a simulated pod was placed, as JSON and as tables, for ``numaplace explain``.

A *decision* is the Topology Manager's choice of NUMA nodes for one container, or for the whole pod. A *mask*
is a set of NUMA nodes. ``core.steering`` explains steering and withheld topology.
"""

from collections.abc import Iterator
from typing import Any

from numaplace.cli.output.cause import cause_document, cause_lines
from numaplace.cli.output.table import BOLD, NOTHING, paint, render_table
from numaplace.cli.pod.explain_decision import SCORES, decision_text, is_scored
from numaplace.cli.simulation.outcome import moved_text, numa, steps_table
from numaplace.core.explain.cause_text import why_shared
from numaplace.core.model.names import CPU, ResourceName, Strategy
from numaplace.core.model.ranges import ranges
from numaplace.core.placement.reasons import Placement
from numaplace.core.placement.text import why
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.document import moved_document, numa_list, step_document
from numaplace.simulate.simulator.explain import DecisionView, Explanation, Leftover, MaskView
from numaplace.simulate.simulator.results import ContainerResult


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
        "laterSharedCpus": [{"step": step} | moved_document(one) for step, one in explanation.later],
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
    return {
        "container": decision.container or None,
        **_choice_document(decision),
        "unheard": dict(decision.unheard),
        "wouldHelp": cause_lines(explanation.cause) if decision is explanation.decisions[-1] else [],
        "byStrategy": decision.by_strategy and _choice_document(decision.by_strategy),
    }


def _choice_document(decision: DecisionView) -> dict[str, Any]:
    return {
        "affinity": numa_list(decision.hint.mask),
        "preferred": decision.hint.preferred,
        "admitted": decision.admitted,
        "decidedBy": str(decision.rule),
        "structural": numa_list(decision.structural),
        "resources": [
            {
                "name": resource,
                "requested": needed,
                "weight": decision.options.weights.of(resource),
                "anyNode": resource in decision.indifferent,
            }
            for resource, needed in decision.needs.items()
        ],
        "masks": [_mask_document(one) for one in decision.masks],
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
    parts.extend(decision_text(one, explanation.policy, colour=colour) for one in explanation.decisions)
    if any(map(is_scored, explanation.decisions)):
        parts.append(SCORES)
    if not explanation.decisions:
        parts.append("The Topology Manager's policy is none: no hints are collected, and nothing is aligned.")
    if lines := [*cause_lines(explanation.cause), *_shared(explanation)]:
        parts.append("\n".join(lines))
    parts.extend(_placement_texts(explanation, colour=colour))
    if explanation.leftovers:
        parts.append("\n".join(map(_leftover_text, explanation.leftovers)))
    parts.append(steps_table([explanation.created], colour=colour))
    if explanation.later:
        parts.append("\n".join(f"Step {step} {moved_text(one)}." for step, one in explanation.later))
    parts.extend(_variables_text(one) for one in explanation.created.containers if one.variables)
    return "\n\n".join(parts)


def _variables_text(container: ContainerResult) -> str:
    lines = (f"  {name}={value}" for name, value in container.variables.items())
    return "\n".join([f"Variables of container {container.name}:", *lines])


def _shared(explanation: Explanation) -> Iterator[str]:
    pod = explanation.pod
    if CPU in pod.pod_requests or any(CPU in container.requests for container in pod.in_order):
        yield from why_shared(explanation.cause)


def _leftover_text(one: Leftover) -> str:
    """Describe the CPUs that a finished init container keeps (kubernetes/kubernetes#112228)."""
    what = f"CPU{'' if len(one.cpus) == 1 else 's'} {ranges(one.cpus)}"
    return (
        f"{what}: held by {one.pod}'s init container {one.container}, which has exited, until {one.pod} "
        "terminates."
    )


def _placement_texts(explanation: Explanation, *, colour: bool) -> Iterator[str]:
    weights = _strategy_options(explanation).weights
    for container in explanation.created.containers:
        for resource, placement in container.placements.items():
            if container.had_no_choice(resource) and placement.near is None:
                continue
            lines = [
                f"Container {container.name}, {resource}: the kubelet requests the plugin's preferred devices"
            ]
            names = sorted({*one.scores for one in placement.choice.candidates})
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
    subject = "numaplace" if explanation.enforcement is Enforcement.NRI else "Topology Manager"
    settings = [f"{subject} {explanation.policy}", f"scope {explanation.scope}"]
    settings += _strategy_settings(explanation.options)
    if explanation.options.prefer_closest:
        settings.append("prefer-closest-numa-nodes")
    verdict = "admitted" if explanation.created.admitted else f"rejected, {explanation.created.reason}"
    title = paint(f"Pod {explanation.pod.name}: {verdict}", BOLD, colour=colour)
    lines = [title, f"{', '.join(settings)}; {explanation.pod.pod_level_qos or explanation.pod.qos} pod"]
    if explanation.plugin and subject != "numaplace" and (own := [*_strategy_settings(explanation.plugin)]):
        lines.append(f"numaplace applies the {', '.join(own)}")
    return "\n".join(lines)


def _strategy_settings(options: PolicyOptions) -> Iterator[str]:
    if options.strategy is not Strategy.NONE:
        yield f"goal {options.strategy.goal} ({options.strategy})"
        if options.weights.text:
            yield f"weights {options.weights.text}"
