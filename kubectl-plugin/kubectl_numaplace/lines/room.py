"""Whether nodes have room for a second daemon pod, for ``numaplace.doctor.rollout``."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from kubectl_numaplace.records.daemons import Daemon, DaemonSet
from kubectl_numaplace.records.nodes import Node
from kubectl_numaplace.records.requests import amounts
from kubectl_numaplace.records.survey import Survey


def lines_by_node(
    daemons: Iterable[Daemon], nodes: Iterable[Node], survey: Survey | None
) -> dict[str, list[str]]:
    """Return the lines of each node with a daemon. Without its Node or its pods, its room is unknown."""
    lines = defaultdict(list)
    for pod in sorted(daemons, key=lambda one: one.created):
        if pod.node and not pod.has_ended:
            owners = f"{pod.namespace}/{pod.daemon_set}/{pod.release}"
            line = f"daemon-pod {pod.node} {owners} {pod.requests} {pod.limits}"
            lines[pod.node].append(f"{line} preempts" if pod.preempts else line)
    for node in nodes:
        if survey and node.name in lines:
            lines[node.name].append(f"allocatable {node.name} {amounts('node', node.allocatable)}")
            lines[node.name] += (f"requests {node.name} {one}" for one in survey.requests_by_node[node.name])
    return dict(lines)


def strategy_lines(daemon_sets: Iterable[DaemonSet]) -> list[str]:
    return [f"strategy {one.namespace}/{one.name} {one.strategy} {one.max_surge}" for one in daemon_sets]
