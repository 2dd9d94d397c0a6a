"""Counts the resources of pods that match no known request.

The *known requests* are those that the next pod is expected to have (``core.steering.guess``). A resource
that a pod of another kind holds is not available to pods with those requests.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet

from numaplace.core.managers.admission import Scope
from numaplace.core.model.mask import mask_of, nodes_of
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.model.podresources import ContainerUse, ids_by_resource
from numaplace.core.state.snapshot import Snapshot

Kind = AbstractSet[tuple[ResourceName, int]]
"""The pairs of resource and amount that one container requests, or one pod under the scope ``pod``."""


def held_by_others(
    snapshot: Snapshot, known: AbstractSet[Kind], scope: Scope
) -> Mapping[tuple[ResourceName, int], int]:
    """Return the amounts, by resource and NUMA node, of the containers that match no ``known`` request.

    Under the scope ``pod``, whole pods are compared instead. A container that is still being admitted has
    only a part of its resources, so it matches no request either. An allocation that spans several NUMA nodes
    counts on each.

    The module ``interchangeable`` subtracts these amounts from a NUMA node's capacity. It then counts how
    many pods with known requests fit into the rest.
    """
    found: Counter[tuple[ResourceName, int]] = Counter()
    for pod in snapshot.pods:
        units = [pod.containers] if scope is Scope.POD else [(one,) for one in pod.containers]
        for unit in units:
            held = _held(snapshot, unit)
            total: Counter[ResourceName] = Counter()
            for (resource, _), amount in held.items():
                total[resource] += amount
            if frozenset(total.items()) not in known:
                for (resource, mask), amount in held.items():
                    found.update({(resource, node): amount for node in nodes_of(mask)})
    return found


def _held(snapshot: Snapshot, containers: Iterable[ContainerUse]) -> Mapping[tuple[ResourceName, int], int]:
    held: Counter[tuple[ResourceName, int]] = Counter()
    for container in containers:
        for resource, ids in ids_by_resource(container.devices).items():
            states = snapshot.devices(resource)
            held.update((resource, states[one].mask if one in states else 0) for one in ids)
        held.update((CPU, snapshot.cpu_masks.get(cpu, 0)) for cpu in container.cpus)
        for block in container.memory:
            held[block.type, mask_of(block.nodes)] += block.size_bytes
    return held
