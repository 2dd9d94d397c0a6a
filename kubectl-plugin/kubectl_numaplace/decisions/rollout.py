"""Whether nodes that are down or full hold up the rollout of a DaemonSet.

Without ``maxSurge``, the DaemonSet controller (``rollingUpdate``) stops a ready pod only while fewer than
``maxUnavailable`` nodes lack one. A dead node always lacks one. With the default of 1, a single dead node
therefore keeps every old daemon running. A rollout with ``maxSurge`` passes such a node.

On a full node, the new pod stays Pending beside the old one, and counts towards ``maxSurge`` meanwhile.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable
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


class Waiting(NamedTuple):
    """A daemon that waits for room on its node, and the old daemon that serves there meanwhile."""

    new: Daemon
    old: Daemon | None

    @property
    def fits_instead_of_old(self) -> bool:
        """Whether it is certain that the old pod's deletion makes room."""
        old, new = self.old, self.new
        return old is not None and all(old.request(name) == new.request(name) for name in new.lacking)


def find_waiting(daemons: Collection[Daemon]) -> list[Waiting]:
    running = {(one.namespace, one.daemon_set, one.node): one for one in daemons if one.is_running}
    waiting = sorted((one for one in daemons if one.waits_for_room), key=lambda one: one.intended_node)
    return [Waiting(one, running.get((one.namespace, one.daemon_set, one.intended_node))) for one in waiting]


def held_back(daemon_set: DaemonSet, daemons: Iterable[Daemon]) -> list[str]:
    """Return the nodes that get no new pod, because the waiting ones use up ``maxSurge``."""
    pods = _pods_of(daemon_set, daemons)
    surging = [one for one in find_waiting(pods) if one.old]
    if not 0 < _pod_count(daemon_set.max_surge, daemon_set) <= len(surging):
        return []
    begun = {pod.intended_node for pod in pods if pod.generation == daemon_set.generation}
    return sorted({pod.node for pod in pods if pod.is_running} - begun)


def can_stall(daemon_set: DaemonSet) -> bool:
    surges = _pod_count(daemon_set.max_surge, daemon_set) > 0
    return daemon_set.is_rolling_out and daemon_set.strategy == "RollingUpdate" and not surges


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


def _pods_of(daemon_set: DaemonSet, daemons: Iterable[Daemon]) -> list[Daemon]:
    owner = daemon_set.namespace, daemon_set.name
    return [one for one in daemons if (one.namespace, one.daemon_set) == owner]


def _pod_count(limit: str, daemon_set: DaemonSet) -> int:
    if limit.endswith("%"):
        return math.ceil(int(limit[:-1]) * daemon_set.desired_pods / 100)
    return int(limit)
