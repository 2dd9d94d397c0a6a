"""Whether the rollout of a DaemonSet stalls on a node that is down, or evicts a pod.

Without ``maxSurge``, the DaemonSet controller (``rollingUpdate``) stops a ready pod only while fewer than
``maxUnavailable`` nodes lack one. A dead node always lacks one. With the default of 1, a single dead node
therefore keeps every old daemon running. A rollout with ``maxSurge`` passes such a node.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from kubectl_numaplace.decisions.plugins import VendorsByNode, vendors_on
from kubectl_numaplace.records.daemons import Daemon, DaemonSet
from kubectl_numaplace.records.nodes import Node
from kubectl_numaplace.records.plugins import NVIDIA


class Stall(NamedTuple):
    """``outdated_nodes`` are up, and keep a daemon of an earlier template."""

    daemon_set: DaemonSet
    down_nodes: list[str]
    outdated_nodes: list[str]
    has_unready_update: bool
    """A new pod is not Ready on a node that is up, so the new template may be broken."""


def at_pod_limit(
    nodes: Iterable[Node],
    pods_by_node: Mapping[str, int],
    daemons: Iterable[Daemon],
    daemon_sets: Iterable[DaemonSet],
) -> list[str]:
    """Return the nodes that cannot hold a second daemon pod. An unknown DaemonSet is taken to surge."""
    stops_first = {(one.namespace, one.name) for one in daemon_sets if not _surges(one)}
    copies = Counter((one.node, (one.namespace, one.daemon_set)) for one in daemons if not one.has_ended)
    # During a rollout, a node's count of pods already includes the second daemon.
    needed = {node: 2 - count for (node, owner), count in copies.items() if owner not in stops_first}
    return sorted(
        node.name
        for node in nodes
        if node.name in needed and pods_by_node.get(node.name, 0) + needed[node.name] > node.max_pods
    )


def can_stall(daemon_set: DaemonSet) -> bool:
    return daemon_set.is_rolling_out and daemon_set.strategy == "RollingUpdate" and not _surges(daemon_set)


def find_stall(daemon_set: DaemonSet, daemons: Iterable[Daemon], down_nodes: Collection[str]) -> Stall | None:
    """Judge a DaemonSet that ``can_stall``."""
    pods = _pods_of(daemon_set, daemons)
    down = {pod.intended_node for pod in pods if pod.intended_node in down_nodes}
    if len(down) < max(1, _pod_count(daemon_set.max_unavailable, daemon_set)):
        return None
    new = [pod for pod in pods if pod.generation == daemon_set.generation]
    old = {pod.node for pod in pods if pod.is_running and pod.generation != daemon_set.generation} - down
    # After a rollback, pods of an earlier generation can have the current template. Only the status shows it.
    current_again = max(0, daemon_set.updated_pods - len(new))
    if len(old) <= current_again:
        return None
    has_unready_update = any(not pod.is_ready and pod.intended_node not in down for pod in new)
    return Stall(daemon_set, sorted(down), sorted(old), has_unready_update)


def restarts_after_exit(nodes: Iterable[Node], names: Collection[str]) -> VendorsByNode:
    """Return the plugins to restart if the daemons of the named nodes exit before their successors start."""
    return {
        node.name: (NVIDIA,)
        for node in nodes
        if node.name in names and node.needs_hand_back and NVIDIA in vendors_on(node)
    }


def _surges(daemon_set: DaemonSet) -> bool:
    return daemon_set.strategy == "RollingUpdate" and _pod_count(daemon_set.max_surge, daemon_set) > 0


def _pods_of(daemon_set: DaemonSet, daemons: Iterable[Daemon]) -> list[Daemon]:
    owner = daemon_set.namespace, daemon_set.name
    return [one for one in daemons if (one.namespace, one.daemon_set) == owner]


def _pod_count(limit: str, daemon_set: DaemonSet) -> int:
    if limit.endswith("%"):
        return math.ceil(int(limit[:-1]) * daemon_set.desired_pods / 100)
    return int(limit)
