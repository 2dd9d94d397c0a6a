"""Whether the replacements of evicted replicas find room, whichever nodes the scheduler chooses.

It is not enough that the replacements could all fit, because the scheduler may place them badly. For example,
one replica needs 4 GPUs and another needs 1. One node has 4 free GPUs and another has 1. If the small replica
comes first, the scheduler gives it the emptier node, and the large replica stays Pending.

A *group* is the replicas of one controller on the drained node. A *slot* is room, with NUMA alignment, for
one replica of a group. A *rival* is a replica of another group that may be scheduled earlier. The check
assumes that each rival takes as many of the group's slots as it can. A group may be evicted if a slot then
remains for each of its replicas.

In the example, the large replica has one slot, so it must have no rival. The small replica has five slots, of
which the large replica takes four. So both replicas find room if the large replica is evicted first.
"""

import math
from collections.abc import Collection, Iterator, Sequence
from typing import Protocol

from numaplace.core.model.names import Amounts, PodKey
from numaplace.core.scheduling.drain.cluster import Cluster, ClusterNode, ClusterPod
from numaplace.core.scheduling.drain.domains import domain_limits
from numaplace.core.scheduling.drain.groups import Group


class Alignment(Protocol):
    """The nodes' NUMA state, which the API server does not have. Requests have whole CPUs."""

    def is_nri(self, node: str) -> bool:
        """Return whether numaplace assigns the node's CPUs."""

    def slots(self, node: str, request: Amounts) -> int:
        """Return how many pods with this request the node can align; 0 if that is not known."""

    def has_room(self, node: str, request: Amounts, *, without: Collection[PodKey]) -> bool:
        """Return whether the node can align the request after these pods have left."""


class Destinations:
    """The nodes that may receive the replacements of evicted replicas."""

    def __init__(self, cluster: Cluster, alignment: Alignment, *, nodes: Sequence[ClusterNode]) -> None:
        self._cluster, self._alignment, self._nodes = cluster, alignment, nodes

    def room_for(self, group: Group, rivals: Sequence[ClusterPod] = ()) -> tuple[str, ...]:
        """Return nodes that together have enough slots for the group; empty if there are not enough slots.

        The search stops as soon as the nodes found so far suffice.
        """
        nodes, total = [], 0
        taken = [0] * len(rivals)
        for node, slots in self._slots(group):
            nodes.append(node.name)
            total += slots
            taken = list(
                map(max, taken, self._taken(group.replica, rivals, node=node, slots=slots), strict=True)
            )
            if total - sum(taken) >= len(group.pods):
                return tuple(nodes)
        return ()

    def _slots(self, group: Group) -> Iterator[tuple[ClusterNode, int]]:
        replica = group.replica
        limits = list(domain_limits(self._cluster, replica, evicted=group.pods))
        for node in self._nodes:
            slots = slots_by_sums(self._cluster, replica, node=node)
            if slots:
                slots = min([slots, *(limit.on(node) for limit in limits)])
            if slots:
                slots = min(slots, self._alignment.slots(node.name, self._aligned(replica, node)))
            if slots:
                for limit in limits:
                    limit.take(node, slots)
                yield node, slots

    def _aligned(self, replica: ClusterPod, node: ClusterNode) -> Amounts:
        return replica.requests.aligned_on(nri=self._alignment.is_nri(node.name))

    def _taken(
        self, replica: ClusterPod, rivals: Sequence[ClusterPod], *, node: ClusterNode, slots: int
    ) -> Iterator[int]:
        """Yield the most slots that each rival can take on this node.

        A rival takes slots by using up resources that the replica needs. Resources that need NUMA alignment
        always count. Any other resource counts only if the node has too little of it for all slots and all
        rivals together.
        """
        free, aligned = self._cluster.free[node.name], self._aligned(replica, node)
        scarce = {
            name: amount
            for name, amount in replica.requests.total.items()
            if name in aligned
            or free[name] < slots * amount + sum(rival.requests.total.get(name, 0) for rival in rivals)
        }
        for rival in rivals:
            if slots_by_sums(self._cluster, rival, node=node):
                ratio = max(rival.requests.total.get(name, 0) / amount for name, amount in scarce.items())
                yield min(slots, math.ceil(ratio))
            else:
                yield 0


def slots_by_sums(cluster: Cluster, pod: ClusterPod, *, node: ClusterNode) -> int:
    """Return how many replacements of the pod fit the node's free resources, labels and taints."""
    free = cluster.free[node.name]
    slots = min(free[name] // amount for name, amount in pod.requests.total.items())
    return slots if slots > 0 and node.name != pod.node and pod.constraints.allows(node) else 0
