"""Chooses the node to free for a request, the replicas to evict from it, and their order.

The scheduler spreads replicas, so a few of them can keep a large pod off every node. A plan cordons one node
and evicts replicas that have room elsewhere. A *group* is the replicas of one controller on one node.

The module ``demand`` decides which nodes suit the large pod, and the module ``groups`` decides which pods may
be evicted. The module ``slots`` checks whether the replacements of those pods are certain to find room.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from numaplace.core.model.names import PodKey, is_extended_resource
from numaplace.core.scheduling.drain.cluster import Cluster, ClusterPod
from numaplace.core.scheduling.drain.demand import NEIGHBOURS, Demand
from numaplace.core.scheduling.drain.domains import constrains
from numaplace.core.scheduling.drain.groups import Group, Spared, groups_on
from numaplace.core.scheduling.drain.slots import Alignment, Destinations, slots_by_sums

MAX_SEARCHED_NODES = 100
"""The most nodes for which a plan is searched.

Finding room for one node's replicas can visit all other nodes. Without this limit, the work would grow with
the square of the cluster's size.
"""

_NO_ROOM = "has no aligned room on another node that is in use and meets its constraints"
_CONTESTED_ROOM = "could lose its room on other nodes to another evicted replica"


@dataclass(frozen=True, slots=True)
class Step:
    """One ``kubectl drain``.

    ``room_on`` are nodes that together have room for the replacements; the scheduler may prefer others.
    ``unchecked`` names the constraints that the plan could not verify.
    """

    group: Group
    room_on: tuple[str, ...]
    unchecked: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Plan:
    """The steps that free ``node``, in their order.

    ``empty_nodes`` are nodes that could take an evicted replica, and on which no pod uses the requested
    device resources. The scheduler may prefer them to the nodes that the steps name.
    """

    node: str
    steps: tuple[Step, ...]
    empty_nodes: tuple[str, ...]

    @property
    def cost(self) -> tuple[bool, int]:
        """The sort key of a plan; lower is better.

        A plan whose constraints are all checked is better than a plan with fewer evictions.
        """
        return any(step.unchecked for step in self.steps), sum(len(step.group.pods) for step in self.steps)


@dataclass(frozen=True, slots=True)
class Obstacle:
    """Why a node cannot be freed.

    ``reason`` continues a sentence that begins with ``pod``, or with ``node`` if there is no pod.
    """

    node: str
    reason: str
    pod: ClusterPod | None = None


@dataclass(frozen=True, slots=True)
class _Candidate:
    node: str
    in_the_way: Collection[PodKey]
    groups: Sequence[Group]
    spared: Sequence[Spared]

    @property
    def lowest_cost(self) -> tuple[bool, int]:
        return all(group.replica.unchecked for group in self.groups), len(self.in_the_way)


class Planner:
    """Finds the cheapest plan that frees a node for one ``Demand``."""

    def __init__(self, cluster: Cluster, alignment: Alignment, *, demand: Demand) -> None:
        self._cluster, self._alignment, self._demand = cluster, alignment, demand
        devices = list(filter(is_extended_resource, demand.request))
        nodes = [node for node in cluster.nodes.values() if node.is_in_service]
        self._empty = {node.name: node for node in nodes if cluster.is_empty(node.name, devices)}
        in_use = [node for node in nodes if node.name not in self._empty]
        # Moving replicas to an empty node in order to empty another node gains nothing, unless the large pod
        # cannot run on the node that is already empty.
        unsuitable = [node for node in self._empty.values() if demand.mismatch(node)]
        self._destinations = Destinations(cluster, alignment, nodes=in_use + unsuitable)

    def plan(self, in_the_way: Mapping[str, Collection[PodKey]]) -> Plan | list[Obstacle]:
        """Return the cheapest plan, or an obstacle for each node.

        ``in_the_way`` has the nodes to consider. For each, it has the smallest set of pods whose eviction
        would make room, whether or not those pods may be evicted.
        """
        screened = [self._screen(node, pods) for node, pods in in_the_way.items()]
        obstacles = [one for one in screened if isinstance(one, Obstacle)]
        candidates = [one for one in screened if isinstance(one, _Candidate)]
        candidates.sort(key=lambda candidate: candidate.lowest_cost)
        best: Plan | None = None
        for candidate in candidates[:MAX_SEARCHED_NODES]:
            if best and best.cost <= candidate.lowest_cost:
                break
            found = self._search(candidate)
            if isinstance(found, Obstacle):
                obstacles.append(found)
            elif best is None or found.cost < best.cost:
                best = found
        reason = f"was not examined: the search ends after {MAX_SEARCHED_NODES} nodes"
        return best or obstacles + [Obstacle(one.node, reason) for one in candidates[MAX_SEARCHED_NODES:]]

    def _screen(self, node: str, in_the_way: Collection[PodKey]) -> _Candidate | Obstacle:
        """Apply the checks that need no other node."""
        if node not in self._cluster.nodes:
            return Obstacle(node, "has no Node object")
        if reason := self._demand.mismatch(self._cluster.nodes[node]):
            return Obstacle(node, reason)
        for name in self._demand.request:
            if not self._cluster.nodes[node].allocatable.get(name):
                return Obstacle(node, f"has no allocatable {name}; devices of DRA drivers are not supported")
        groups, spared = groups_on(self._cluster, node)
        candidate = _Candidate(node, in_the_way, groups, spared)
        if not groups or self._demand.lacking(node, _pods_of(groups)):
            return self._obstacle(candidate, groups, spared=spared)
        return candidate

    def _search(self, candidate: _Candidate) -> Plan | Obstacle:
        groups, spared = [], list(candidate.spared)
        for group in candidate.groups:
            if self._destinations.room_for(group):
                groups.append(group)
            else:
                spared += [Spared(pod, _NO_ROOM) for pod in group.pods]
        if not self._is_freed(candidate.node, groups):
            return self._obstacle(candidate, groups, spared=spared)
        return self._in_order(candidate.node, self._needed(candidate, groups))

    def _needed(self, candidate: _Candidate, groups: Sequence[Group]) -> Sequence[Group]:
        """Return the groups that must be evicted.

        Some groups can stay if the request needs only part of the node.
        """

        def rank(group: Group) -> tuple[bool, int]:
            return any(pod.key in candidate.in_the_way for pod in group.pods), -len(group.pods)

        for group in sorted(groups, key=rank):
            others = [other for other in groups if other is not group]
            if self._is_freed(candidate.node, others):
                groups = others
        return groups

    def _in_order(self, node: str, groups: Sequence[Group]) -> Plan | Obstacle:
        """Order the steps so that the largest replicas are evicted first.

        A ReplicaSet replaces a pod while ``kubectl drain`` still waits for it to terminate. So only the
        replicas of earlier steps compete with a step for room.
        """
        groups = sorted(groups, key=lambda group: -sum(group.replica.requests.devices.values()))
        steps = []
        for position, group in enumerate(groups):
            others = [other for other in groups if other is not group]
            room_on = self._destinations.room_for(group, _pods_of(groups[:position]))
            if not room_on:
                return Obstacle(node, _CONTESTED_ROOM, group.replica)
            coupled = (f"distance from {other.owner}" for other in others if constrains(group, other))
            steps.append(Step(group, room_on, (*group.replica.unchecked, *coupled)))
        empty_nodes = (
            name
            for name, empty in self._empty.items()
            if any(slots_by_sums(self._cluster, group.replica, node=empty) for group in groups)
        )
        return Plan(node, tuple(steps), tuple(empty_nodes))

    def _is_freed(self, node: str, groups: Sequence[Group]) -> bool:
        demand, evicted = self._demand, _pods_of(groups)
        return (
            bool(evicted)
            and not demand.lacking(node, evicted)
            and demand.accepts_neighbours(self._cluster.nodes[node], evicted)
            and self._alignment.has_room(
                node, demand.aligned_on(node, self._alignment), without={pod.key for pod in evicted}
            )
        )

    def _obstacle(
        self, candidate: _Candidate, groups: Sequence[Group], *, spared: Sequence[Spared]
    ) -> Obstacle:
        """Explain why the eviction of all these groups is not enough."""
        for one in spared:
            if one.pod.key in candidate.in_the_way:
                return Obstacle(candidate.node, one.reason, one.pod)
        if lacking := self._demand.lacking(candidate.node, _pods_of(groups)):
            return Obstacle(candidate.node, f"has too little {lacking[0]} beside the pods that must stay")
        if not self._demand.accepts_neighbours(self._cluster.nodes[candidate.node], _pods_of(groups)):
            return Obstacle(candidate.node, NEIGHBOURS)
        return Obstacle(candidate.node, "cannot align the request beside the pods that must stay")


def _pods_of(groups: Sequence[Group]) -> list[ClusterPod]:
    return [*group.pods for group in groups]
