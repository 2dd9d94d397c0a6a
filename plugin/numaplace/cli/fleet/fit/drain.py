"""For ``numaplace fit``: writes the kubectl commands that would free a node for a pod.

To *free* a node is to evict pods until the node can *align* the request, which means to serve it from as few
NUMA nodes as possible. If no node can be freed, the text gives the reasons. This module never runs the
commands.
"""

import shlex
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any

from numaplace.cli.cluster_listing import BUDGETS, Listing
from numaplace.cli.fleet.daemons import Fleet
from numaplace.cli.fleet.fit.alignment import FleetAlignment
from numaplace.cli.output.table import render_table
from numaplace.core.model.names import Amounts, PodKey
from numaplace.core.model.prices import EMPTY_DIR_ADVICE
from numaplace.core.model.text import counted, listed
from numaplace.core.scheduling.drain.cluster import Cluster, ClusterPod
from numaplace.core.scheduling.drain.demand import Demand, distinct_pods, matching_pods
from numaplace.core.scheduling.drain.plan import Obstacle, Plan, Planner, Step

DRAIN_TIMEOUT = "15m"
"""The timeout of ``kubectl drain``. Without one, a disruption budget could keep the node cordoned forever."""
MAX_PLANNED_PODS = 5
"""The most Pending pods for which a plan is tried. It is small because each pod needs a separate search."""
_SHOWN_NAMES = 3


@dataclass(frozen=True, slots=True)
class Drain:
    """A plan to free a node, with the commands that carry it out.

    ``pending`` is the Pending pod for which the node is freed, if there is one. ``notes`` are sentences for
    the user. ``kubectl`` has the words with which each command begins.
    """

    plan: Plan
    pending: ClusterPod | None
    notes: Sequence[str]
    kubectl: Sequence[str]

    def commands(self) -> Iterator[str]:
        for step in self.plan.steps:
            group = step.group
            options = ["--pod-selector", group.selector, "--timeout", DRAIN_TIMEOUT]
            yield shlex.join([*self.kubectl, "drain", self.plan.node, *options])
        yield shlex.join([*self.kubectl, "uncordon", self.plan.node])

    def document(self) -> dict[str, Any]:
        plan = {
            "node": self.plan.node,
            "pendingPod": _pending_document(self.pending),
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
            f"To free {self.plan.node}{_for(self.pending)}, evict {counted(len(rows), 'replica')}:",
            render_table(("POD", "DEVICES", "HAS ROOM ON"), rows, colour=False),
            "\n".join(self.notes),
            f"While {self.pending or 'your pod'} is Pending, run these commands.\n"
            f"If a drain fails, stop: uncordon the node, and run fit again.\n{commands}",
        )
        return "\n\n".join(paragraphs)

    def _pods(self) -> list[tuple[ClusterPod, Step]]:
        return [(pod, step) for step in self.plan.steps for pod in (*step.group.pods, *step.group.inactive)]


@dataclass(frozen=True, slots=True)
class NoDrain:
    """The reason why there is no plan.

    ``problem`` gives that reason as a phrase for a message. ``obstacles`` say why individual nodes cannot be
    freed.
    """

    problem: str
    obstacles: Sequence[Obstacle] = ()
    pending: ClusterPod | None = None

    def document(self) -> dict[str, Any]:
        nodes = [{"name": one.node, "problem": _obstacle_text(one)} for one in self.obstacles]
        pending = _pending_document(self.pending)
        return {"noPlan": {"problem": self.problem, "pendingPod": pending, "nodes": nodes}}

    def text(self) -> str:
        by_reason = defaultdict(list)
        for obstacle in self.obstacles:
            by_reason[obstacle.reason].append(obstacle)
        lines = [f"No plan to free a node{_for(self.pending)}: {self.problem}."]
        for first, *others in by_reason.values():
            likewise = listed((other.node for other in others), most=_SHOWN_NAMES)
            lines.append(
                f"  {first.node}: {_obstacle_text(first)}" + (likewise and f" (likewise {likewise})")
            )
        return "\n".join(lines)


def plan_drain(
    fleet: Fleet, listing: Listing, *, request: Amounts, in_the_way: Mapping[str, Collection[PodKey]]
) -> Drain | NoDrain | None:
    """Plan how to free a node for the request.

    ``in_the_way`` has, for each node, the pods that must be evicted before the node can align the request.

    Several Pending pods may match the request. A pod that already has room on some node needs no plan. If all
    of them have room, the result is ``None``. Otherwise the pods without room are tried in order, and the
    first plan that is found is returned.
    """
    if not in_the_way:
        return NoDrain("no eviction is known to help")
    cluster, alignment = listing.cluster, FleetAlignment(fleet)
    aligning = [node for node, pods in in_the_way.items() if not pods]
    without_room = (
        demand
        for demand in _demands(cluster, request, nodes=in_the_way)
        if not any(demand.has_room_on(node, alignment) for node in aligning)
    )
    if not (demands := list(islice(without_room, MAX_PLANNED_PODS))):
        return None
    if unread := [kind for kind in listing.unread if kind != BUDGETS]:
        kinds = " and ".join(unread)
        return NoDrain(f"the cluster's {kinds} could not be listed; required permission: list on {kinds}")
    if not cluster.nodes:
        return NoDrain("it needs the cluster's pods, which kubectl numaplace fit lists unless it has --watch")
    failures = []
    for demand in demands:
        found = Planner(cluster, alignment, demand=demand).plan(in_the_way)
        if isinstance(found, Plan):
            notes = [*_step_notes(step, cluster, alignment) for step in found.steps]
            notes += _unsuitable_notes(cluster, demand, aligning=aligning)
            notes += _cluster_notes(found, listing, demand=demand)
            return Drain(found, demand.pod, notes, ("kubectl", *listing.kubectl_options))
        failures.append(NoDrain("only replicas with room on other nodes are evicted", found, demand.pod))
    return failures[0]


def _demands(cluster: Cluster, request: Amounts, *, nodes: Collection[str]) -> Iterator[Demand]:
    """Yield a ``Demand`` for each distinct Pending pod that has this request.

    Pods that cannot run on any of ``nodes`` are skipped, unless that would skip all pods. If no Pending pod
    matches, yield one demand for the request alone.
    """
    pods = list(distinct_pods(matching_pods(cluster, request)))
    if not pods:
        yield Demand(cluster, request)
    known = [cluster.nodes[name] for name in nodes if name in cluster.nodes]
    for_these_nodes = [pod for pod in pods if any(map(pod.constraints.allows, known))]
    for pod in for_these_nodes or pods:
        yield Demand(cluster, request, pod)


def _step_notes(step: Step, cluster: Cluster, alignment: FleetAlignment) -> Iterator[str]:
    group, replicas = step.group, cluster.replicas[step.group.owner]
    ready = sum(pod.is_ready and pod.node != group.replica.node for pod in replicas)
    share = f"{len(group.pods)} of {len(replicas)} replicas"
    yield f"This evicts {share} of {group.owner}, and leaves {ready} ready."
    for pod in group.pods:
        if pod.ephemeral_volumes:
            yield f"{pod} loses the data in ephemeral volume {', '.join(pod.ephemeral_volumes)}."
    local = [pod for pod in (*group.pods, *group.inactive) if pod.empty_dirs]
    if names := ", ".join(f"{pod} ({', '.join(pod.empty_dirs)})" for pod in local):
        yield f"kubectl refuses to evict running pods with an emptyDir: {names}. {EMPTY_DIR_ADVICE}."
    if step.unchecked:
        yield f"Not checked for {step.group.owner}: {', '.join(step.unchecked)}."
    requests = {
        node: step.group.replica.requests.aligned_on(nri=alignment.is_nri(node)) for node in step.room_on
    }
    for doubt in sorted({*alignment.doubts(node, requests[node]) for node in requests}):
        yield f"For {step.group.owner}, {doubt}."


def _unsuitable_notes(cluster: Cluster, demand: Demand, *, aligning: Sequence[str]) -> Iterator[str]:
    """Explain why the nodes in ``aligning`` cannot take the pod.

    The table of ``fit`` shows that they can align the request now, so the user would not expect a plan.
    """
    out_of_service = [node for node in aligning if not cluster.nodes[node].is_in_service]
    if out_of_service:
        yield f"Nodes with room are cordoned, not ready or under pressure: {listed(out_of_service)}."
    if others := [node for node in aligning if cluster.nodes[node].is_in_service]:
        reason = f"do not suit {demand.pod}" if demand.pod else "have too few unrequested resources"
        yield f"Nodes that can align the request now {reason}: {listed(others)}."


def _cluster_notes(plan: Plan, listing: Listing, *, demand: Demand) -> Iterator[str]:
    cluster, node = listing.cluster, listing.cluster.nodes[plan.node]
    if plan.empty_nodes:
        yield f"The scheduler may prefer an empty node for the replicas: {listed(plan.empty_nodes)}."
    rivals = [
        str(pod)
        for pod in cluster.pending
        if pod is not demand.pod and pod.constraints.allows(node)
        if any(count <= demand.request.get(name, 0) for name, count in pod.requests.devices.items())
    ]
    if rivals:
        yield f"Other Pending pods may take the node first: {listed(rivals, most=_SHOWN_NAMES)}."
    if others := [
        str(pod) for pod in matching_pods(cluster, demand.request) if not pod.constraints.allows(node)
    ]:
        yield (
            f"The node does not suit other Pending pods with this request: "
            f"{listed(others, most=_SHOWN_NAMES)}. To plan for one of them, name its nodes."
        )
    if BUDGETS in listing.unread:
        yield "Not checked: disruption budgets, which could not be listed. kubectl drain still honours them."
    if pod := demand.pod:
        unchecked = (*pod.unchecked, "ResourceClaims") if pod.has_claims else pod.unchecked
        if unchecked:
            yield f"Not checked for {pod}: {', '.join(unchecked)}."
        yield "Not checked: resource quotas and scheduling gates."
        return
    if node.taints:
        yield f"Your pod must tolerate the node's taints: {', '.join(taint.key for taint in node.taints)}."
    yield "Not checked: resource quotas, and your own pod's constraints. No Pending pod has this request."


def _for(pending: ClusterPod | None) -> str:
    return f" for {pending}" if pending else ""


def _pending_document(pending: ClusterPod | None) -> dict[str, str] | None:
    return {"namespace": pending.namespace, "name": pending.name} if pending else None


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
