"""Which daemon to ask."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kubectl_numaplace.records.daemons import Daemon


def serving_daemons(daemons: Iterable[Daemon]) -> dict[str, Daemon]:
    """Return one pod for each node, sorted by node. It is a running pod if the node has any.

    During an upgrade, a node has two pods. The older one serves for as long as it is ready.
    """
    by_node: dict[str, Daemon] = {}
    for daemon in sorted(daemons, key=lambda one: (one.node, _unfitness(one), one.created)):
        if daemon.node:
            by_node.setdefault(daemon.node, daemon)
    return by_node


def unready_successors(daemons: Collection[Daemon]) -> list[Daemon]:
    """Return the new daemons that run beside a ready old one, and are not ready themselves."""
    ready = {(one.node, one.namespace, one.daemon_set) for one in daemons if one.is_running and one.is_ready}
    unready = (one for one in daemons if one.is_running and one.container_runs and not one.is_ready)
    return [one for one in unready if (one.node, one.namespace, one.daemon_set) in ready]


def candidates(daemons: Iterable[Daemon], preferred_nodes: Collection[str] = ()) -> list[Daemon]:
    """Return the running daemons, with those first that are most likely to respond."""
    running = (daemon for daemon in daemons if daemon.is_running)
    return sorted(running, key=lambda one: (_unfitness(one), one.node not in preferred_nodes))


def _unfitness(daemon: Daemon) -> tuple[bool, ...]:
    return not daemon.is_running, not daemon.is_ready, not daemon.container_is_ready
