"""Decides which of a node's pods may be evicted, and which must stay. Only pods with devices count."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from numaplace.core.model.volumes import INTERCHANGEABLE_KINDS
from numaplace.core.scheduling.batch import is_in_gang
from numaplace.core.scheduling.drain.cluster import CORDON, Cluster, ClusterPod, Owner
from numaplace.core.scheduling.drain.selectors import exact_selector, matches
from numaplace.core.scheduling.recreation import comes_back


@dataclass(frozen=True, slots=True)
class Group:
    """The replicas of one controller on one node.

    They have the same labels, so the label ``selector`` for ``kubectl drain`` can only evict them together.
    The selector also matches the ``inactive`` pods. Those are the controller's pods on that node that have
    ended or are terminating.
    """

    owner: Owner
    pods: tuple[ClusterPod, ...]
    selector: str
    inactive: tuple[ClusterPod, ...]

    @property
    def replica(self) -> ClusterPod:
        """One of the pods. The replacement pods are assumed to have its requests and constraints."""
        return self.pods[0]


@dataclass(frozen=True, slots=True)
class Spared:
    """A pod that must stay. ``reason`` continues a sentence that begins with the pod."""

    pod: ClusterPod
    reason: str


def groups_on(cluster: Cluster, node: str) -> tuple[list[Group], list[Spared]]:
    by_owner: dict[Owner, list[ClusterPod]] = defaultdict(list)
    groups, spared = [], []
    for pod in cluster.pods_on[node]:
        if pod.has_ended or not pod.requests.devices:
            continue
        if pod.is_terminating:
            spared.append(Spared(pod, "is still terminating"))
        elif pod.owner is None:
            spared.append(Spared(pod, "has no controller that would replace it"))
        else:
            by_owner[pod.owner].append(pod)
    for owner, pods in by_owner.items():
        if reason := next(_reasons_to_spare(cluster, owner, pods=pods), ""):
            spared += [Spared(pod, reason) for pod in pods]
        elif group := _selected_group(owner, pods, on_node=cluster.pods_on[node]):
            groups.append(group)
        else:
            spared += [Spared(pod, "has no label that sets it apart from other pods there") for pod in pods]
    return groups, spared


def _selected_group(
    owner: Owner, pods: Sequence[ClusterPod], *, on_node: Sequence[ClusterPod]
) -> Group | None:
    inactive = [pod for pod in on_node if not pod.is_active and pod.owner == owner]
    selected = {pod.key: pod.labels for pod in (*pods, *inactive)}
    others = (pod.labels for pod in on_node if pod.key not in selected)
    selector = exact_selector(list(selected.values()), others)
    return Group(owner, tuple(pods), selector, tuple(inactive)) if selector else None


def _reasons_to_spare(cluster: Cluster, owner: Owner, *, pods: Sequence[ClusterPod]) -> Iterator[str]:
    first, replicas = pods[0], cluster.replicas[owner]
    # A StatefulSet's pod may have a local volume, or belong to a *gang*: a set of pods that work only while
    # all of them run.
    if owner.kind not in INTERCHANGEABLE_KINDS:
        yield f"is not a replica that can move: its controller has the kind {owner.kind}"
    elif not comes_back(owner.kind, restart_policy=None, labels=first.labels, loses_data=False):
        yield "is a node of Ray or Slurm, whose work would be lost"
    if is_in_gang(first.labels, has_subdomain=False):
        yield "belongs to a gang, whose pods work only together"
    if len(replicas) == 1:
        yield "is its service's only replica"
    # This check also spares pods whose template sets nodeName. All their replicas are on this node, and their
    # replacements would ignore the cordon.
    if not any(pod.is_ready and pod.node != first.node for pod in replicas):
        yield "has no ready replica on another node"
    if first.constraints.tolerates([CORDON]):
        yield "tolerates a cordon, so its replacement could return"
    if first.has_claims:
        yield "has ResourceClaims, whose room on other nodes is not known"
    if any((pod.requests, pod.constraints) != (first.requests, first.constraints) for pod in pods):
        yield "differs from another replica there, so its replacement is not known"
    for pod in pods:
        budgets = [one for one in cluster.budgets_in[pod.namespace] if matches(one.selector, pod.labels)]
        if len(budgets) > 1:
            yield "has several disruption budgets, so the API server rejects its eviction"
        if budgets and budgets[0].disruptions_allowed < 1:
            yield "has a disruption budget that allows no eviction now"
