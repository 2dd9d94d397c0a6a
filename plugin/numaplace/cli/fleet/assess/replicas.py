"""For ``assess``: the GPU nodes that only the replicas of services keep from being empty."""

from __future__ import annotations

from dataclasses import dataclass, field

from numaplace.cli.fleet.daemons import FleetNode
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


@dataclass(slots=True)
class ReplicaNodes:
    """The nodes that have free GPUs, and whose used GPUs all belong to replicas that are not packed.

    Shares and claimed GPUs do not count, because the remedy would not pack them.
    """

    names: list[str] = field(default_factory=list)
    namespaces: set[str] = field(default_factory=set)
    used_gpus: int = 0
    gpus: int = 0

    def add(self, node: FleetNode) -> None:
        """Count the node if only replicas keep it from being empty."""
        if (state := node.state) is None or (view := node.view) is None:
            return
        gpus = {resource for resource, located in view.located.items() if located.kind is DeviceKind.GPU}
        holders = {
            (pod.namespace, pod.name)
            for pod in state.pods
            if any(held.resource in gpus for container in pod.containers for held in container.devices)
        }
        packable = {one for one in gpus if view.located[one].sharing.whole and one not in state.claimed}
        groups = [group for group in state.devices if group.resource in packable]
        used, healthy = sum(group.allocated or 0 for group in groups), sum(group.healthy for group in groups)
        if 0 < used < healthy and holders and holders.issubset(state.spread_replicas):
            self.names.append(node.name)
            self.namespaces.update(namespace for namespace, _ in holders)
            self.used_gpus += used
            self.gpus += healthy

    def text(self) -> str:
        return with_installed_paths(
            f"Only replicas keep {counted(len(self.names), 'node')} from being empty for large pods: "
            f"{listed(self.names)}. They use {self.used_gpus} of {self.gpus} GPUs there "
            f"(namespaces: {listed(sorted(self.namespaces))}).\n"
            "The goal pack leaves replicas spread. To free one node now, run kubectl numaplace fit with "
            "the large pod's request.\n"
            f"To pack a service, add this to its pod template (docs/scheduler.md):\n{REMEDY}\n"
            "A node's failure can then take half of the replicas, and a replica stays Pending if each node "
            "with room has that many. If the GPU nodes are in several zones, repeat the constraint with "
            "topologyKey: topology.kubernetes.io/zone."
        )
