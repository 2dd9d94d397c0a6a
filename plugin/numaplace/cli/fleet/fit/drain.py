"""For ``fit``: the commands that free a node, or the reasons why there are none. It runs no command."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from numaplace.cli.cluster_listing import BUDGETS, Listing
from numaplace.cli.fleet.daemons import Fleet
from numaplace.cli.fleet.fit.alignment import FleetAlignment
from numaplace.cli.output.table import render_table
from numaplace.core.model.names import Amounts, PodKey
from numaplace.core.model.text import counted, listed
from numaplace.core.scheduling.drain.cluster import ClusterPod
from numaplace.core.scheduling.drain.plan import Obstacle, Plan, Planner, Step

DRAIN_TIMEOUT = "15m"
"""Without one, a disruption budget could keep the node cordoned for ever."""
_SHOWN_NAMES = 3


@dataclass(frozen=True, slots=True)
class Drain:
    """A plan. ``notes`` are sentences, and ``kubectl`` is the beginning of each command."""

    plan: Plan
    notes: Sequence[str]
    kubectl: Sequence[str]

    def commands(self) -> Iterator[str]:
        for step in self.plan.steps:
            group = step.group
            options = ["--pod-selector", group.selector, "--timeout", DRAIN_TIMEOUT]
            if any(pod.empty_dirs for pod in (*group.pods, *group.inactive)):
                options.append("--delete-emptydir-data")
            yield shlex.join([*self.kubectl, "drain", self.plan.node, *options])
        yield shlex.join([*self.kubectl, "uncordon", self.plan.node])

    def document(self) -> dict[str, Any]:
        plan = {
            "node": self.plan.node,
            "pods": [_pod_document(pod, step) for pod, step in self._pods()],
            "commands": list(self.commands()),
            "notes": list(self.notes),
        }
        return {"plan": plan}

    def text(self) -> str:
        rows = [
            (
                str(pod),
                ", ".join(f"{count} {name}" for name, count in pod.requests.devices.items()),
                listed(step.room_on, most=_SHOWN_NAMES) if pod.is_active else "(ended or terminating)",
            )
            for pod, step in self._pods()
        ]
        commands = "\n".join(f"  {command}" for command in self.commands())
        paragraphs = (
            f"To free {self.plan.node}, evict {counted(len(rows), 'replica')}:",
            render_table(("POD", "DEVICES", "HAS ROOM ON"), rows, colour=False),
            "\n".join(self.notes),
            f"While your pod is Pending, run these commands. Run the last even if a drain fails.\n{commands}",
        )
        return "\n\n".join(paragraphs)

    def _pods(self) -> list[tuple[ClusterPod, Step]]:
        return [(pod, step) for step in self.plan.steps for pod in (*step.group.pods, *step.group.inactive)]


@dataclass(frozen=True, slots=True)
class NoDrain:
    """Why there is no plan. ``problem`` is a clause."""

    problem: str
    obstacles: Sequence[Obstacle] = ()

    def document(self) -> dict[str, Any]:
        nodes = [{"name": one.node, "problem": _obstacle_text(one)} for one in self.obstacles]
        return {"noPlan": {"problem": self.problem, "nodes": nodes}}

    def text(self) -> str:
        by_reason = defaultdict(list)
        for obstacle in self.obstacles:
            by_reason[obstacle.reason].append(obstacle)
        lines = [f"No plan to free a node: {self.problem}."]
        for first, *others in by_reason.values():
            likewise = listed((other.node for other in others), most=_SHOWN_NAMES)
            lines.append(
                f"  {first.node}: {_obstacle_text(first)}" + (likewise and f" (likewise {likewise})")
            )
        return "\n".join(lines)


def plan_drain(
    fleet: Fleet, listing: Listing, *, request: Amounts, in_the_way: Mapping[str, Collection[PodKey]]
) -> Drain | NoDrain:
    """Plan for the nodes of ``in_the_way``, which could align the request after these pods have left."""
    if not in_the_way:
        return NoDrain("no eviction is known to help")
    if unread := [kind for kind in listing.unread if kind != BUDGETS]:
        kinds = " and ".join(unread)
        return NoDrain(f"the cluster's {kinds} could not be listed; required permission: list on {kinds}")
    if not listing.cluster.nodes:
        return NoDrain("it needs the cluster's pods, which kubectl numaplace fit lists unless it has --watch")
    alignment = FleetAlignment(fleet)
    found = Planner(listing.cluster, alignment, request=request).plan(in_the_way)
    if not isinstance(found, Plan):
        return NoDrain("only replicas with room on other nodes are evicted", found)
    notes = [note for step in found.steps for note in _step_notes(step, alignment)]
    if with_room := [node for node, pods in in_the_way.items() if not pods]:
        notes.append(f"The nodes with room are cordoned, not ready or under pressure: {listed(with_room)}.")
    notes += _cluster_notes(found, listing, request=request)
    return Drain(found, notes, ("kubectl", *listing.kubectl_options))


def _step_notes(step: Step, alignment: FleetAlignment) -> Iterator[str]:
    for pod in step.group.pods:
        volumes = [f"emptyDir {name}" for name in pod.empty_dirs]
        volumes += [f"ephemeral volume {name}" for name in pod.ephemeral_volumes]
        if volumes:
            yield f"{pod} loses the data in {', '.join(volumes)}."
    if step.unchecked:
        yield f"Not checked for {step.group.owner}: {', '.join(step.unchecked)}."
    request = step.group.replica.requests.aligned
    for doubt in sorted({doubt for node in step.room_on for doubt in alignment.doubts(node, request)}):
        yield f"For {step.group.owner}, {doubt}."


def _cluster_notes(plan: Plan, listing: Listing, *, request: Amounts) -> Iterator[str]:
    if plan.empty_nodes:
        yield f"The scheduler may prefer an empty node for the replicas: {listed(plan.empty_nodes)}."
    node = listing.cluster.nodes[plan.node]
    smaller = [
        str(pod)
        for pod in listing.cluster.pending
        if any(count < request.get(name, 0) for name, count in pod.requests.devices.items())
        if pod.constraints.allows(node)
    ]
    if smaller:
        yield f"Smaller Pending pods may take the node first: {listed(smaller, most=_SHOWN_NAMES)}."
    if node.taints:
        yield f"Your pod must tolerate the node's taints: {', '.join(taint.key for taint in node.taints)}."
    if BUDGETS in listing.unread:
        yield "Not checked: disruption budgets, which could not be listed. kubectl drain still honours them."
    yield "Not checked: resource quotas, and your own pod's constraints."


def _pod_document(pod: ClusterPod, step: Step) -> dict[str, Any]:
    return {
        "namespace": pod.namespace,
        "name": pod.name,
        "devices": dict(pod.requests.devices),
        "roomOn": list(step.room_on if pod.is_active else ()),
        "emptyDirs": list(pod.empty_dirs),
        "unchecked": list(step.unchecked),
    }


def _obstacle_text(obstacle: Obstacle) -> str:
    return f"{obstacle.pod or 'the node'} {obstacle.reason}"
