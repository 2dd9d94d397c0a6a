"""How many new pods each node or zone may get under spread constraints, pod affinity and anti-affinity."""

import sys
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from numaplace.core.scheduling.drain.cluster import Cluster, ClusterNode, ClusterPod, PodTerm, Spread
from numaplace.core.scheduling.drain.groups import Group

_UNLIMITED = sys.maxsize


@dataclass(slots=True)
class DomainLimit:
    """How many new pods each *domain* may still get. A domain is a value of the Node label ``topology_key``.

    In ``left``, the key ``None`` stands for nodes without that label. ``elsewhere`` is the limit of all
    domains that ``left`` does not list.
    """

    topology_key: str
    left: dict[str | None, int]
    elsewhere: int

    def on(self, node: ClusterNode) -> int:
        return self.left.get(node.labels.get(self.topology_key), self.elsewhere)

    def take(self, node: ClusterNode, replicas: int) -> None:
        self.left[node.labels.get(self.topology_key)] = self.on(node) - replicas


def domain_limits(
    cluster: Cluster, pod: ClusterPod, *, evicted: Collection[ClusterPod]
) -> Iterator[DomainLimit]:
    """Yield the limits for new pods like this one. The anti-affinities of other pods limit them too."""
    for spread in pod.constraints.spread:
        yield _spread_limit(cluster, pod, spread=spread, evicted=evicted)
    for term in pod.constraints.anti_affinity:
        limit = _away_from(cluster, _staying(cluster.selected_by(term), evicted), term=term)
        if term.selects(pod):
            limit.elsewhere = 1
        yield limit
    for term, pods in cluster.with_anti_affinity.items():
        if term.selects(pod):
            yield _away_from(cluster, _staying(pods, evicted), term=term)


def affinity_limits(
    cluster: Cluster, pod: ClusterPod, *, evicted: Collection[ClusterPod]
) -> Iterator[DomainLimit]:
    """Yield the limits that inter-pod affinity puts on one new pod, following ``satisfyPodAffinity``.

    For each term, the new pod's domain must already have a pod that matches all terms. There is one
    exception, so that a workload's first pod can start. If no existing pod matches the terms, but the new pod
    itself does, the new pod may take any node that has the terms' topology labels.
    """
    if not (terms := pod.constraints.affinity):
        return
    partners = [one for one in cluster.selected_by(terms[0]) if all(term.selects(one) for term in terms)]
    is_first = not partners and all(term.selects(pod) for term in terms)
    for key in (term.topology_key for term in terms):
        near = {cluster.nodes[one.node].labels.get(key): 1 for one in _staying(partners, evicted)}
        yield DomainLimit(key, {**near, None: 0}, elsewhere=1 if is_first else 0)


def constrains(group: Group, other: Group) -> bool:
    """Return whether an anti-affinity or spread constraint of ``group`` selects the pods of ``other``.

    A group is the replicas of one controller that are evicted from a node (``groups``). If the result is
    true, the nodes that ``group`` may use depend on where the replacements of ``other`` are scheduled.
    """
    constraints = group.replica.constraints
    terms = (*constraints.anti_affinity, *(spread.term for spread in constraints.spread))
    return any(term.selects(other.replica) for term in terms)


def _staying(pods: Iterable[ClusterPod], evicted: Collection[ClusterPod]) -> Iterator[ClusterPod]:
    keys = {pod.key for pod in evicted}
    return (pod for pod in pods if pod.key not in keys)


def _away_from(cluster: Cluster, pods: Iterable[ClusterPod], *, term: PodTerm) -> DomainLimit:
    occupied = {cluster.nodes[pod.node].labels.get(term.topology_key): 0 for pod in pods}
    return DomainLimit(term.topology_key, {**occupied, None: _UNLIMITED}, elsewhere=_UNLIMITED)


def _spread_limit(
    cluster: Cluster, new: ClusterPod, *, spread: Spread, evicted: Collection[ClusterPod]
) -> DomainLimit:
    """Follow ``PodTopologySpread.Filter``: a domain may have ``maxSkew`` more pods than the emptiest one.

    The replacements of evicted pods can raise the count of the emptiest domain. That effect is ignored, so
    that the limits hold in whichever order the replacements are scheduled.
    """
    constraints, key = new.constraints, spread.term.topology_key
    domain_of = {
        name: node.labels[key]
        for name, node in cluster.nodes.items()
        if all(one.term.topology_key in node.labels for one in constraints.spread)
        if not spread.honours_affinity or constraints.selects(node)
        # The drained node has the cordon's taint.
        if not spread.honours_taints or (name != new.node and constraints.tolerates(node.taints))
    }
    counts = Counter(dict.fromkeys(domain_of.values(), 0))
    for pod in _staying(cluster.selected_by(spread.term), evicted):
        if pod.is_active and pod.node in domain_of:
            counts[domain_of[pod.node]] += 1
    fewest = min(counts.values(), default=0) if len(counts) >= spread.min_domains else 0
    most = fewest + spread.max_skew
    if spread.term.selects(new):
        return DomainLimit(key, {domain: max(0, most - n) for domain, n in counts.items()}, elsewhere=0)
    return DomainLimit(key, {domain: _UNLIMITED for domain, n in counts.items() if n <= most}, elsewhere=0)
