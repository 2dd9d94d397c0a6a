"""``numaplace affinity -f FILE``: prints the node affinity that numaplace would add to a manifest's pods.

The affinity depends on the chart's value ``goal``, which is ``pack`` or ``spread``.
``core.scheduling.affinity`` describes the affinity's terms.
"""

from argparse import ArgumentParser
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from numaplace.cli.console import Console, add_output_option, command_parser, file_text
from numaplace.cli.pod.claimed_devices import ClaimTemplates
from numaplace.cli.pod.manifest import manifest_text
from numaplace.config.yamlfile.document import items_at, text_at
from numaplace.core.scheduling.affinity import PREFERRED, for_pod_spec, preferred_terms
from numaplace.core.scheduling.batch import KUEUE_PREFERRED_TOPOLOGY, KUEUE_TOPOLOGY_ANNOTATIONS
from numaplace.core.scheduling.choice import (
    CHOICE_LABEL,
    DEFAULT_SCHEDULER,
    INDEX_LABEL,
    RAY_SERVE_LABEL,
    REPLICA_LABELS,
    Choice,
    default_choice,
    is_replica,
)
from numaplace.core.scheduling.request import Request, request_of
from numaplace.simulate.scenario.manifests import ManifestError, Workload, parse_manifests

_FINISHING_KINDS = ("Job", "JobSet", "TrainingRuntime")
"""The suffixes of the kinds of controller that run their pods to completion.

Such a controller sets a ``restartPolicy`` that lets its pods finish, even if the template has none.
"""
_RAY_KINDS = ("RayCluster", "RayCronJob", "RayJob", "RayService")
_CONTROLLERS_LABELS = {"Notebook": {INDEX_LABEL: "0"}, "RayService": {RAY_SERVE_LABEL: "true"}}
"""For each kind of controller, the labels that it adds to its pods although their template lacks them."""


def parser() -> ArgumentParser:
    command = command_parser(
        "affinity",
        "Prints a preferred node affinity for each workload with devices in FILE. Add it to the pod's spec,\n"
        "and the scheduler prefers nodes that can place the pod on as few NUMA nodes as possible.\n"
        "If the Helm value goal is pack or spread, numaplace adds the affinity itself, except to pods with\n"
        "claim templates. Before Kubernetes 1.36, that needs numaplace's admission webhook (the gate).",
        epilog="exit codes: 0 printed, 1 no pod requests devices, 2 bad input\n"
        "example: numaplace affinity -f job.yaml --goal spread\n"
        "see also: docs/scheduler.md",
    )
    command.add_argument(
        "-f", "--filename", metavar="FILE", type=Path, required=True, help="manifests; - is standard input"
    )
    command.add_argument(
        "--goal", choices=("pack", "spread"), default="pack", help="the chart's goal (default: pack)"
    )
    add_output_option(command, people="text")
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    source = str(arguments.filename)
    manifests = parse_manifests(manifest_text(arguments.filename), source=source, for_scheduler=True)
    templates = ClaimTemplates(manifests.claim_templates)
    found, notes = [], list(manifests.notes)
    for workload in manifests.workloads:
        request, choice = _request(workload, templates), _choice(workload)
        terms = preferred_terms(request, pack=choice is Choice.PACK and arguments.goal == "pack")
        if terms and choice is not Choice.NONE:
            affinity = {"nodeAffinity": {PREFERRED: for_pod_spec(terms)}}
            found.append({"kind": workload.kind, "name": workload.pod.name, "affinity": affinity})
        if terms or request.uncounted:
            notes += (
                f"{workload.kind} {workload.pod.name}: {note}" for note in _notes(workload, request, choice)
            )
    for note in notes:
        console.warn(f"note: {note}")
    if arguments.output != "text":
        console.say_result({"workloads": found}, arguments.output)
    elif found:
        console.say("\n---\n".join(map(_text, found)))
    else:
        console.warn(f"numaplace: {arguments.filename}: no pod requests devices that get an affinity")
    return 0 if found else 1


def _request(workload: Workload, templates: ClaimTemplates) -> Request:
    claimed = templates.claimed_by(workload)
    request = request_of(workload.pod, claimed.counts)
    return replace(request, uncounted=(*request.uncounted, *claimed.uncounted))


def _choice(workload: Workload) -> Choice:
    """Return which affinity terms the pod gets. The pod's ``CHOICE_LABEL`` overrides the default choice.

    The same label on the pod's namespace is not considered, because the manifest does not show it.
    """
    template = workload.template_section
    if label := text_at(template, "metadata", "labels", CHOICE_LABEL):
        if label not in tuple(Choice):
            allowed = ", ".join(Choice)
            raise ManifestError(
                [f"{template.where}: label {CHOICE_LABEL}: {label!r} is not one of {allowed}"]
            )
        return Choice(label)
    return default_choice(
        is_replica=_has_replicas(workload),
        has_spread_constraints=bool(items_at(template, "spec", "topologySpreadConstraints")),
        has_kueue_topology=_has_kueue_topology(workload),
        scheduler=text_at(template, "spec", "schedulerName") or DEFAULT_SCHEDULER,
    )


def _has_replicas(workload: Workload) -> bool:
    """Return whether the workload's pods count as replicas, once their controller has created them.

    A *replica* is a pod of a service that should keep away from the service's other pods (``is_replica``).
    Pod 0 of a StatefulSet is normally not a replica. Here it counts as a replica, because the user pastes the
    affinity into the template that all pods share.
    """
    kind, template = workload.kind, workload.template_section
    if kind == "Pod":
        owners = [text_at(owner, "kind") for owner in items_at(template, "metadata", "ownerReferences")]
    else:
        owners = ["RayCluster" if kind in _RAY_KINDS else kind]
    labels = {key: text_at(template, "metadata", "labels", key) for key in REPLICA_LABELS}
    default_policy = "Never" if kind.endswith(_FINISHING_KINDS) else None
    return is_replica(
        owners,
        restart_policy=text_at(template, "spec", "restartPolicy") or default_policy,
        labels=labels | _CONTROLLERS_LABELS.get(kind, {}),
    )


def _has_kueue_topology(workload: Workload) -> bool:
    template = workload.template_section
    return any(text_at(template, "metadata", "annotations", key) for key in KUEUE_TOPOLOGY_ANNOTATIONS)


def _notes(workload: Workload, request: Request, choice: Choice) -> Iterator[str]:
    if choice is Choice.NONE:
        yield f"it has the label {CHOICE_LABEL}: {Choice.NONE}"
        return
    if request.uncounted:
        yield f"it is not packed, because the terms do not cover {', '.join(request.uncounted)}"
    if choice is Choice.PACK and _has_kueue_topology(workload):
        yield (
            f"remove its label {CHOICE_LABEL}: the terms that prefer the fullest nodes can override "
            "Kueue's topology-aware placement"
        )
    if text_at(workload.template_section, "metadata", "annotations", KUEUE_PREFERRED_TOPOLOGY):
        yield "these terms can scatter a gang with a preferred topology: require the topology, or omit them"
    if _has_own_preference(workload):
        yield (
            "these terms can outvote the pod's own preferences, or hide those from Karpenter, "
            "so numaplace does not add the terms automatically"
        )


def _has_own_preference(workload: Workload) -> bool:
    template = workload.template_section
    constraints = items_at(template, "spec", "topologySpreadConstraints")
    return any(text_at(one, "whenUnsatisfiable") == "ScheduleAnyway" for one in constraints) or any(
        items_at(template, "spec", "affinity", kind, PREFERRED)
        for kind in ("nodeAffinity", "podAffinity", "podAntiAffinity")
    )


def _text(found: dict[str, Any]) -> str:
    return f"# {found['kind']} {found['name']}\n{file_text({'affinity': found['affinity']}, 'yaml')}"
