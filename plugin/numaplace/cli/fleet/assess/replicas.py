"""For ``assess``: the GPU nodes that only the replicas of services keep from being empty."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from numaplace.cli.fleet.daemons import FleetNode
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.text import counted, listed
from numaplace.core.scheduling.choice import CHOICE_LABEL, Choice
from numaplace.util.manual import with_installed_paths

REMEDY = f"""\
  metadata:
    labels:
      app: NAME
      {CHOICE_LABEL}: {Choice.PACK}
  spec:
    topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 5  # half of the replicas, rounded up: 5 for 10, 1 for 2
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector: {{matchLabels: {{app: NAME}}}}
        matchLabelKeys: [pod-template-hash]"""

_PROPOSED_NODES = 20
_FEWEST_OPEN_NODES = 2
"""The remedy's constraint allows half of the replicas on a node."""


@dataclass(frozen=True, slots=True)
class _Node:
    """A node with both free and used GPUs. ``replicas`` has the GPUs of each pod, if all are replicas."""

    name: str
    gpus: int
    free: int
    replicas: tuple[int, ...]
    namespaces: frozenset[str]
    has_spread_replica: bool


class ReplicaNodes:
    """The nodes that have free GPUs, and whose used GPUs all belong to replicas.

    The label ``pack`` alone does not move a replica, so packed replicas count while a node could be freed.
    Shares and claimed GPUs do not count, because the remedy would not pack them.
    """

    def __init__(self) -> None:
        self._by_resources: dict[frozenset[ResourceName], list[_Node]] = defaultdict(list)

    def add(self, node: FleetNode) -> None:
        if (state := node.state) is None or (view := node.view) is None:
            return
        gpus = {resource for resource, located in view.located.items() if located.kind is DeviceKind.GPU}
        packable = frozenset(
            one for one in gpus if view.located[one].sharing.whole and one not in state.claimed
        )
        groups = [group for group in state.devices if group.resource in packable]
        used, healthy = sum(group.allocated or 0 for group in groups), sum(group.healthy for group in groups)
        if not 0 < used < healthy:
            return
        held = {
            (pod.namespace, pod.name): count
            for pod in state.pods
            if (
                count := sum(
                    one.count
                    for container in pod.containers
                    for one in container.devices
                    if one.resource in gpus
                )
            )
        }
        has_only_replicas = held.keys() <= {*state.spread_replicas, *state.packed_replicas}
        found = _Node(
            node.name,
            gpus=healthy,
            free=healthy - used,
            replicas=tuple(held.values()) if has_only_replicas else (),
            namespaces=frozenset(namespace for namespace, _ in held),
            has_spread_replica=not held.keys().isdisjoint(state.spread_replicas),
        )
        self._by_resources[packable].append(found)

    @property
    def names(self) -> list[str]:
        return sorted(node.name for node in self._kept())

    def text(self) -> str:
        kept = list(self._kept())
        gpus, free = sum(node.gpus for node in kept), sum(node.free for node in kept)
        namespaces = sorted({namespace for node in kept for namespace in node.namespaces})
        to_free = sorted(name for nodes in self._by_resources.values() for name in _could_be_freed(nodes))
        room = (
            f"to free {len(to_free)}: {listed(to_free, most=_PROPOSED_NODES)}"
            if to_free
            else "to free none of them"
        )
        lines = (
            f"Only replicas keep {counted(len(kept), 'node')} from being empty for large pods: "
            f"{listed(self.names)}. They use {gpus - free} of {gpus} GPUs there "
            f"(namespaces: {listed(namespaces)}). Counting only GPUs, the nodes in use have room {room}.",
            "The goal pack leaves replicas spread. To free one node now, run kubectl numaplace fit with "
            "the large pod's request. To pack a service under that goal (docs/scheduler.md):",
            "1. Cordon the nodes to free, or their old replicas attract the new ones. Leave at least two "
            "suitable nodes open, with room for all replicas and the rollout's surge.",
            "  kubectl cordon NODES",
            "2. Add this to its pod template. If it is there already, use kubectl rollout restart.",
            REMEDY,
            "3. Wait for the rollout, and uncordon. If a replica stays Pending, uncordon one node early.",
            "  kubectl rollout status deployment/NAME --namespace NAMESPACE",
            "  kubectl uncordon NODES",
            "A node's failure can then take half of the replicas, and a replica stays Pending if each node "
            "with room has that many. If the GPU nodes are in several zones, repeat the constraint with "
            "topologyKey: topology.kubernetes.io/zone, and leave nodes of two zones open.",
        )
        return with_installed_paths("\n".join(lines))

    def _kept(self) -> Iterator[_Node]:
        for nodes in self._by_resources.values():
            can_gather = any(_could_be_freed(nodes))
            yield from (node for node in nodes if node.replicas and (can_gather or node.has_spread_replica))


def _could_be_freed(nodes: Sequence[_Node]) -> Iterator[str]:
    """Yield the nodes whose replicas fit the *open* nodes: those with other pods, and then the fullest.

    This is an estimate, because a daemon knows neither selectors nor taints.
    """
    free_on_open = [node.free for node in nodes if not node.replicas]
    for node in sorted((node for node in nodes if node.replicas), key=lambda node: node.free):
        if len(free_on_open) >= _FEWEST_OPEN_NODES and (left := _free_after(node.replicas, free_on_open)):
            free_on_open = left
            yield node.name
        else:
            free_on_open.append(node.free)


def _free_after(replicas: Sequence[int], free: Sequence[int]) -> list[int] | None:
    """Give each replica the fullest node with room. Return ``None`` unless one more fits, for the surge."""
    left = sorted(free)
    for gpus in sorted(replicas, reverse=True):
        fullest = bisect_left(left, gpus)
        if fullest == len(left):
            return None
        insort(left, left.pop(fullest) - gpus)
    return left if left[-1] >= max(replicas) else None
