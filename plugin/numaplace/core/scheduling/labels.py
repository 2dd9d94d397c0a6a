"""The fit labels of a node: the largest requests that one NUMA node can still hold."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import CPU, MARKER, Amounts, ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.scheduling.keys import (
    CPUS_BESIDE,
    FEWEST_CPUS,
    FREE,
    FREE_CPUS,
    LEFTOVER,
    MAX_CPUS,
    MAX_DEVICES,
    MAX_RESOURCES,
    has_labels,
    key_of,
)
from numaplace.core.scheduling.request import labelled_request
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.state.view import NodeView


@dataclass(frozen=True, slots=True)
class Arrival:
    """A pod that is on its way to the node, or under admission. ``numa_nodes`` is its plan, if it has one."""

    pod: Pod
    numa_nodes: tuple[int, ...] = ()


def fit_labels(view: NodeView, arrivals: Sequence[Arrival] = (), *, pack: bool = True) -> dict[str, str]:
    """Return the labels after the arrivals. One without a plan takes the fullest NUMA node, if ``pack``.

    The keys depend only on the node's resources. A node without a labelled resource has only ``FREE_CPUS``.
    """
    snapshot = view.snapshot
    if arrivals and view.granted:
        # A grant in flight has no pod yet, and would count a second time in its arrival.
        snapshot = NodeView.of(view.topology, view.allocatable, view.pods, devices=view.devices).snapshot
    resources = _labelled_resources(snapshot)
    pinned = bool(view.allocatable.cpus)
    room = _Room(snapshot, [*resources, CPU] if pinned else resources)
    for arrival in arrivals:
        room.take(arrival, pack=pack)

    def cpus(nodes: Iterable[int]) -> int:
        return min(room.most(CPU, nodes), MAX_CPUS) if pinned else MAX_CPUS

    nodes = snapshot.topology.nodes
    labels = {FREE_CPUS: cpus(nodes)}
    for name in resources:
        labels[key_of(FREE, name)] = min(room.most(name, nodes), MAX_DEVICES)
        labels[key_of(LEFTOVER, name)] = min(room.most(name, room.in_use[name]), MAX_DEVICES)
        for count, kind in CPUS_BESIDE.items():
            usable = [node for node in nodes if room.free(name, node) >= count]
            labels[key_of(kind, name)] = most = cpus(usable)
            each = filter(None, (cpus([node]) for node in usable))
            labels[key_of(FEWEST_CPUS[count], name)] = min(each, default=most)
    return {key: str(value) for key, value in labels.items()}


def unlabelled_resources(snapshot: Snapshot) -> tuple[ResourceName, ...]:
    """Return the resources that lack labels only for their number or their name."""
    return tuple(sorted({*_located_resources(snapshot)} - {*_labelled_resources(snapshot), MARKER}))


def _labelled_resources(snapshot: Snapshot) -> list[ResourceName]:
    return sorted(filter(has_labels, _located_resources(snapshot)))[:MAX_RESOURCES]


def _located_resources(snapshot: Snapshot) -> Iterator[ResourceName]:
    """Labels for a resource without NUMA nodes, such as /dev/kvm, would only draw its pods to this node."""
    topology = snapshot.topology
    for name in snapshot.device_states:
        if len(topology.nodes) == 1 or snapshot.usage(name, topology.mask).allocatable:
            yield name


class _Room:
    """Free amounts by NUMA node. Devices without a NUMA node suit all of them."""

    def __init__(self, snapshot: Snapshot, resources: Iterable[ResourceName]) -> None:
        self._snapshot = snapshot
        usage = {name: snapshot.per_node(name) for name in resources}
        self._free = {name: {node: one.free for node, one in usage[name].items()} for name in usage}
        self._anywhere = {name: snapshot.off_nodes(name).free for name in usage}
        self.in_use = {name: {node for node, one in usage[name].items() if one.allocated} for name in usage}

    def free(self, resource: ResourceName, node: int) -> int:
        return self._free[resource][node] + self._anywhere[resource]

    def most(self, resource: ResourceName, nodes: Iterable[int]) -> int:
        return max((self.free(resource, node) for node in nodes), default=0)

    def take(self, arrival: Arrival, *, pack: bool) -> None:
        """Subtract the part of the pod's request that the snapshot does not show yet."""
        missing = Counter(
            {name: n for name, n in labelled_request(arrival.pod).items() if name in self._free}
        )
        planned = set(arrival.numa_nodes)
        for use in self._snapshot.pods:
            for container in use.containers if use.key == arrival.pod.key else ():
                for name, mask, amount in self._snapshot.held(container):
                    missing[name] -= amount
                    planned.update(nodes_of(mask))
        missing = +missing
        nodes = sorted(
            self._snapshot.topology.nodes,
            key=lambda node: (node not in planned, *self._rank(missing, node, pack=pack)),
        )
        for name, amount in missing.items():
            left = amount
            for node in nodes:
                if taken := min(left, self._free[name][node]):
                    self._free[name][node] -= taken
                    self.in_use[name].add(node)
                    left -= taken
            self._anywhere[name] = max(0, self._anywhere[name] - left)

    def _rank(self, request: Amounts, node: int, *, pack: bool) -> tuple[bool, float]:
        """Order the NUMA nodes that fit by the strategy, and then the others from the emptiest."""
        fits = all(self.free(name, node) >= amount for name, amount in request.items())
        spare = sum(self.free(name, node) / amount for name, amount in request.items())
        return not fits, spare if fits and pack else -spare
