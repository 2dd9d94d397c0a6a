"""All that ``doctor``, ``assess`` and ``cleanup`` need from the cluster's pods, collected in one pass."""

from __future__ import annotations

from collections import Counter

from kubectl_numaplace.records.daemons import Daemon, read_daemon, runs_daemon
from kubectl_numaplace.records.fields import Json, field, mapping, name_of
from kubectl_numaplace.records.plugins import Plugin, read_plugin

WAIT_LABEL = "numaplace.io/wait-for-alignment"


class Survey:
    """A summary of pods that have not ended. An ordinary pod is only counted."""

    def __init__(self, daemon_container: str) -> None:
        self._container = daemon_container
        self.daemons: set[Daemon] = set()
        """Of all releases and namespaces."""
        self.plugins: list[Plugin] = []
        self.pods_by_node: Counter[str] = Counter()
        self.labelled_to_wait: list[str] = []

    def add(self, pod: Json) -> None:
        if WAIT_LABEL in mapping(pod, "metadata.labels"):
            self.labelled_to_wait.append(name_of(pod))
        node = field(pod, "spec.nodeName", "")
        if not node:
            return
        self.pods_by_node[node] += 1
        if runs_daemon(pod, self._container):
            self.add_daemon(pod)
        elif plugin := read_plugin(pod):
            self.plugins.append(plugin)

    def add_daemon(self, pod: Json) -> None:
        self.daemons.add(read_daemon(pod, self._container))

    def nodes_with_daemon(self) -> set[str]:
        return {daemon.node for daemon in self.daemons if daemon.is_running}
