"""Handles devices of DRA claims that several containers or pods share.

Such a device becomes free only when all of its users are gone.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from numaplace.core.model.names import DeviceId, PodKey, ResourceName
from numaplace.core.model.podresources import ContainerUse, PodUse
from numaplace.core.state.snapshot import Snapshot

_Device = tuple[ResourceName, DeviceId]


def without_repeats(containers: Iterable[ContainerUse]) -> tuple[ContainerUse, ...]:
    """Return the containers, but list each shared device only in the first container that uses it."""
    found, seen = [], set[_Device]()
    for container in containers:
        blocks = (
            replace(block, ids=tuple(id_ for id_ in block.ids if (block.resource, id_) not in seen))
            for block in container.devices
        )
        own = _devices(container)
        found.append(container if seen.isdisjoint(own) else replace(container, devices=tuple(blocks)))
        seen |= own
    return tuple(found)


def merged_sharers(snapshot: Snapshot) -> tuple[Snapshot, Mapping[PodKey, list[PodKey]]]:
    """Return a snapshot in which pods that share devices are merged into one pod.

    The second result maps each pod of that snapshot to the original pods that it stands for.
    """
    groups: list[tuple[set[_Device], list[PodUse]]] = []
    seen = set[_Device]()
    for pod in snapshot.pods:
        own = set[_Device]().union(*map(_devices, pod.containers))
        devices, pods = set(own), [pod]
        for group in [] if seen.isdisjoint(own) else [group for group in groups if group[0] & own]:
            groups.remove(group)
            devices |= group[0]
            pods += group[1]
        groups.append((devices, pods))
        seen |= own
    merged = (
        replace(
            pods[0], containers=without_repeats(container for pod in pods for container in pod.containers)
        )
        if devices
        else pods[0]
        for devices, pods in groups
    )
    members = {pods[0].key: [pod.key for pod in pods] for _, pods in groups}
    return replace(snapshot, pods=tuple(merged)), members


def _devices(container: ContainerUse) -> set[_Device]:
    return {(block.resource, id_) for block in container.devices for id_ in block.ids}
