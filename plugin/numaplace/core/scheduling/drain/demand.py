"""The conditions that a node must meet, so that freeing it helps a Pending pod.

The user gives ``numaplace fit`` a request such as ``gpu=8``, and gets a *plan* of evictions that makes room
for it (``plan``). But the Pending pod with that request may also select a certain GPU model and need 96 CPUs.
Without those conditions, a plan could free a node with another GPU model. An empty node with another model
could also make it seem that no plan is needed.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence

from numaplace.core.model.names import CPU, Amounts, ResourceName, is_extended_resource
from numaplace.core.scheduling.drain.cluster import Cluster, ClusterNode, ClusterPod
from numaplace.core.scheduling.drain.domains import DomainLimit, affinity_limits, domain_limits
from numaplace.core.scheduling.drain.slots import Alignment

NEIGHBOURS = "is ruled out by a pod affinity, anti-affinity or spread constraint"
_HOSTNAME = "kubernetes.io/hostname"


def matching_pods(cluster: Cluster, request: Amounts) -> list[ClusterPod]:
    """Return the Pending pods that request exactly these amounts.

    If there is no such pod, compare only the amounts of devices.
    """
    sums = _as_sums(request)
    devices = {name: amount for name, amount in request.items() if is_extended_resource(name)}
    for amounts in filter(None, (sums, devices)):
        if pods := [pod for pod in cluster.pending if amounts.items() <= pod.requests.total.items()]:
            return pods
    return []


def distinct_pods(pods: Sequence[ClusterPod]) -> Iterator[ClusterPod]:
    """Yield one pod for each set of pods with equal constraints and requests, such as the pods of a Job."""
    seen = set()
    for pod in pods:
        key = pod.constraints, frozenset(pod.requests.total.items())
        if key not in seen:
            seen.add(key)
            yield pod


class Demand:
    """The requirements of the pod for which a node is to be freed.

    ``request`` is the user's request, and ``pod`` a Pending pod that matches it, if any. ``request``
    counts whole CPUs.
    """

    def __init__(self, cluster: Cluster, request: Amounts, pod: ClusterPod | None = None) -> None:
        self._cluster, self.request, self.pod = cluster, request, pod
        self._sums = Counter(_as_sums(request)) | Counter(pod.requests.total if pod else {})
        self._limits = self._limits_without(())

    def aligned_on(self, name: str, alignment: Alignment) -> Amounts:
        """Return what needs NUMA alignment on the node: the larger of the user's and the pod's amounts."""
        of_pod = self.pod.requests.aligned_on(nri=alignment.is_nri(name)) if self.pod else {}
        return Counter(self.request) | Counter(of_pod)

    def has_room_on(self, name: str, alignment: Alignment) -> bool:
        """Return whether the node meets all of these requirements now, without any eviction.

        The caller must already know that the node can align ``request`` by NUMA node.
        """
        node = self._cluster.nodes.get(name)
        if node is None:  # Without a Node object, trust the daemon's report.
            return True
        if self.mismatch(node) or not self.accepts_neighbours(node):
            return False
        # The daemon has found room for the resources of the request. If the Node object does not list such a
        # resource, it belongs to a DRA driver, and does not count as lacking.
        if any(one in node.allocatable or one not in self.request for one in self.lacking(name)):
            return False
        aligned = self.aligned_on(name, alignment)
        return aligned == self.request or alignment.has_room(name, aligned, without=())

    def mismatch(self, node: ClusterNode) -> str:
        """Return why no eviction can make the node suitable, or an empty string if evictions may help.

        The reason continues a sentence that begins with the node's name.
        """
        if not node.is_in_service:
            return "is cordoned, not ready or under pressure"
        if self.pod and not self.pod.constraints.selects(node):
            return f"does not match the node selector or affinity of {self.pod}"
        if self.pod and not self.pod.constraints.tolerates(node.taints):
            return f"has a taint that {self.pod} does not tolerate"
        # An eviction can satisfy an anti-affinity or spread constraint that counts pods per node. It cannot
        # satisfy a constraint that counts them per zone, because the evicted pod's replacement may stay in
        # the same zone.
        if not all(limit.on(node) for limit in self._limits if limit.topology_key != _HOSTNAME):
            return NEIGHBOURS
        return ""

    def lacking(self, node: str, evicted: Collection[ClusterPod] = ()) -> list[ResourceName]:
        """Return the resources that the scheduler would still miss after these evictions."""
        free = self._cluster.free[node].copy()
        for pod in evicted:
            free.update(pod.requests.total)
        return [name for name, amount in self._sums.items() if free[name] < amount]

    def accepts_neighbours(self, node: ClusterNode, evicted: Collection[ClusterPod] = ()) -> bool:
        """Return whether pod affinities, anti-affinities and spread constraints allow the node."""
        limits = self._limits_without(evicted) if evicted else self._limits
        return all(limit.on(node) for limit in limits)

    def _limits_without(self, evicted: Collection[ClusterPod]) -> list[DomainLimit]:
        if self.pod is None:
            return []
        return [
            *domain_limits(self._cluster, self.pod, evicted=evicted),
            *affinity_limits(self._cluster, self.pod, evicted=evicted),
        ]


def _as_sums(request: Amounts) -> Amounts:
    return {name: amount * (1000 if name == CPU else 1) for name, amount in request.items()}
