"""Finds containers that use more NUMA nodes than their resources would need on an empty node.

This is the project's only definition of a split container. Events, the commands and the metrics use it.

A container's NICs should be as near to its GPUs as possible, but the nearest NICs of a resource may be on
another NUMA node. Such NICs do not make the container split, because no better choice exists.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import combinations
from math import comb

from numaplace.core.model.located import Kinds, kind_of
from numaplace.core.model.mask import mask_of, nodes_of, union_of, width
from numaplace.core.model.names import Amounts, ResourceName, is_memory
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.podresources import ContainerUse, PodUse
from numaplace.core.state.gpu_nics import Team, teams_of
from numaplace.core.state.snapshot import Snapshot

MAX_COMBINATIONS = 256
"""The limit on the sets of NUMA nodes that ``least_width`` tries for each size of set.

A container that would need a larger search is not reported as split.
"""


@dataclass(frozen=True, slots=True)
class Misaligned:
    """A container, the mask of its NUMA nodes, and the number of NUMA nodes that would suffice."""

    pod: PodUse
    container: ContainerUse
    mask: int
    needed: int


def misaligned_containers(snapshot: Snapshot, kinds: Kinds) -> Iterator[Misaligned]:
    """Yield the node's split containers. A resource that is not in ``kinds`` is classified by its name."""
    for pod in snapshot.pods:
        yield from misaligned_in(pod, snapshot, kinds=kinds)


def misaligned_in(pod: PodUse, snapshot: Snapshot, *, kinds: Kinds) -> Iterator[Misaligned]:
    """Yield the split containers of one pod."""
    for container in pod.containers:
        if not (needed := _sufficient_width(snapshot, container)):
            continue
        team = next((team for team in teams_of(pod, kinds) if container in team), None)
        if team and _nics_follow(snapshot, team, container, kinds=kinds):
            without_nics = (
                one for one in container.devices if kind_of(one.resource, kinds) is not DeviceKind.NIC
            )
            if not _sufficient_width(snapshot, replace(container, devices=tuple(without_nics))):
                continue
        yield Misaligned(pod, container, _least_mask(snapshot, container), needed)


def as_one_container(pod: PodUse) -> PodUse:
    """Return the pod with all its resources in one container without a name, as the scope ``pod`` sees it."""
    whole = ContainerUse(
        "",
        devices=tuple(block for container in pod.containers for block in container.devices),
        cpus=frozenset(cpu for container in pod.containers for cpu in container.cpus),
        memory=tuple(block for container in pod.containers for block in container.memory),
    )
    return replace(pod, containers=(whole,))


def _sufficient_width(snapshot: Snapshot, container: ContainerUse) -> int:
    """Return how many NUMA nodes a split container would need. Return 0 if it uses no more than it needs."""
    if width(snapshot.container_mask(container)) < 2:
        return 0
    amounts = amounts_with_topology(snapshot, container)
    return least_width(snapshot, amounts, below=width(_least_mask(snapshot, container)))


def _nics_follow(snapshot: Snapshot, team: Team, container: ContainerUse, *, kinds: Kinds) -> bool:
    """Return whether each of the container's NICs is the nearest choice for one of the ``team``'s GPUs.

    The team is the containers that use their GPUs and NICs together (``gpu_nics``). A NIC is the nearest
    choice if no NIC of the same resource is nearer to that GPU. Only NUMA distances count.
    """
    held = (one for member in team for one in snapshot.held(member))
    gpus = {mask for name, mask, _ in held if mask and kind_of(name, kinds) is DeviceKind.GPU}
    distance = snapshot.topology.least_gap
    for name, mask, _ in set(snapshot.held(container)):
        if mask and kind_of(name, kinds) is DeviceKind.NIC:
            others = {device.mask for device in snapshot.devices(name).values()} - {0}
            if not any(all(distance(gpu, mask) <= distance(gpu, one) for one in others) for gpu in gpus):
                return False
    return True


def amounts_with_topology(snapshot: Snapshot, container: ContainerUse) -> Amounts:
    """Return the container's exclusive CPUs, bytes of memory and devices that belong to a NUMA node."""
    amounts: Counter[ResourceName] = Counter()
    for resource, mask, amount in snapshot.held(container):
        if mask:
            amounts[resource] += amount
    return amounts


def least_width(snapshot: Snapshot, amounts: Amounts, *, below: int) -> int:
    """Return the smallest number of NUMA nodes that has the capacity for these amounts.

    Only numbers less than ``below`` are tried. The result is 0 if none of them suffices.
    """
    nodes = snapshot.topology.nodes
    for size in range(1, below):
        if comb(len(nodes), size) > MAX_COMBINATIONS:
            break
        for mask in map(mask_of, combinations(nodes, size)):
            if all(snapshot.usage(name, mask).allocatable >= amount for name, amount in amounts.items()):
                return size
    return 0


def _least_mask(snapshot: Snapshot, container: ContainerUse) -> int:
    """Return the mask of the NUMA nodes that the container uses.

    A device may belong to several NUMA nodes. If the container already uses one of them, the device adds
    nothing to the mask. Otherwise it adds only one of its NUMA nodes.
    """
    single, several = 0, []
    for resource, mask, _ in snapshot.held(container):
        if is_memory(resource) or width(mask) == 1:
            single |= mask
        elif mask:
            several.append(mask)
    while left := [mask for mask in several if not mask & single]:
        single |= 1 << max(nodes_of(union_of(left)), key=lambda node: sum(mask >> node & 1 for mask in left))
    return single
