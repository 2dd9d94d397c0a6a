"""How many replacements each node or zone may get under spread constraints and pod anti-affinity."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from numaplace.core.scheduling.drain.cluster import Cluster, ClusterNode, ClusterPod, PodTerm, Spread
from numaplace.core.scheduling.drain.groups import Group

_UNLIMITED = sys.maxsize


@dataclass(slots=True)
class DomainLimit:
    """The replacements that each value of a Node label may still get. ``None`` is a missing label."""

    topology_key: str
    left: dict[str | None, int]
    elsewhere: int

    def on(self, node: ClusterNode) -> int:
        return self.left.get(node.labels.get(self.topology_key), self.elsewhere)

    def take(self, node: ClusterNode, replicas: int) -> None:
        self.left[node.labels.get(self.topology_key)] = self.on(node) - replicas


def domain_limits(cluster: Cluster, group: Group) -> Iterator[DomainLimit]:
    """Yield the limits after the group's eviction. An anti-affinity binds the pods on both of its sides."""
    replica = group.replica
    for spread in replica.constraints.spread:
        yield _spread_limit(cluster, group, spread=spread)
    for term in replica.constraints.anti_affinity:
        limit = _away_from(cluster, _staying(cluster.selected_by(term), group), term=term)
        if term.selects(replica):
            limit.elsewhere = 1
        yield limit
    for term, pods in cluster.with_anti_affinity.items():
        if term.selects(replica):
            yield _away_from(cluster, _staying(pods, group), term=term)


def constrains(group: Group, other: Group) -> bool:
    """Return whether the limits of ``group`` depend on the nodes that the replacements of ``other`` get."""
    constraints = group.replica.constraints
    terms = (*constraints.anti_affinity, *(spread.term for spread in constraints.spread))
    return any(term.selects(other.replica) for term in terms)


def _staying(pods: Iterable[ClusterPod], group: Group) -> Iterator[ClusterPod]:
    evicted = {pod.key for pod in group.pods}
    return (pod for pod in pods if pod.key not in evicted)


def _away_from(cluster: Cluster, pods: Iterable[ClusterPod], *, term: PodTerm) -> DomainLimit:
    occupied = {cluster.nodes[pod.node].labels.get(term.topology_key): 0 for pod in pods}
    return DomainLimit(term.topology_key, {**occupied, None: _UNLIMITED}, elsewhere=_UNLIMITED)


def _spread_limit(cluster: Cluster, group: Group, *, spread: Spread) -> DomainLimit:
    """Follow ``PodTopologySpread.Filter``: a domain may have ``maxSkew`` more pods than the emptiest one.

    Replacements can raise that minimum. This is ignored, so the limits hold in any order.
    """
    constraints, key = group.replica.constraints, spread.term.topology_key
    domain_of = {
        name: node.labels[key]
        for name, node in cluster.nodes.items()
        if all(one.term.topology_key in node.labels for one in constraints.spread)
        if not spread.honours_affinity or constraints.selects(node)
        # The drained node has the cordon's taint.
        if not spread.honours_taints or (name != group.replica.node and constraints.tolerates(node.taints))
    }
    counts = Counter(dict.fromkeys(domain_of.values(), 0))
    for pod in _staying(cluster.selected_by(spread.term), group):
        if pod.is_active and pod.node in domain_of:
            counts[domain_of[pod.node]] += 1
    fewest = min(counts.values(), default=0) if len(counts) >= spread.min_domains else 0
    most = fewest + spread.max_skew
    if spread.term.selects(group.replica):
        return DomainLimit(key, {domain: max(0, most - n) for domain, n in counts.items()}, elsewhere=0)
    return DomainLimit(key, {domain: _UNLIMITED for domain, n in counts.items() if n <= most}, elsewhere=0)
