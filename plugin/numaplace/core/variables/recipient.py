"""Finds the container that an Allocate call is for, because the call does not name it.

``core.state.attribution`` returns the probable container, which is enough for GetPreferredAllocation. A
``NUMAPLACE_GPU_*`` variable must be correct, so this module returns every container that is possible, and the
caller continues only if there is exactly one.

The kubelet allocates a pod's containers in order (``allocateAlignedResources``), and a List shows each of a
container's resources as soon as its Allocate has returned (``allocateContainerResources``). So within a pod,
a call is for the first container that requests the resource and does not hold it. An admitted pod has no such
container. A List omits init containers, so the caller passes their devices separately (``Unlisted``).

A *List* is a response of the kubelet's PodResources API, with the resources of each pod.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import DeviceBlock, PodUse
from numaplace.core.state.admission import last_allocated_index
from numaplace.core.state.list_change import Entries

Unlisted = Mapping[tuple[str, str], Sequence[DeviceBlock]]
"""The devices of containers that a List omits, by their pod's UID and their name."""


@dataclass(frozen=True, slots=True)
class Recipient:
    """A container, and the devices that it has from device plugins so far."""

    pod: Pod
    container: Container
    devices: Sequence[DeviceBlock]
    is_listed: bool = True


def possible_recipients(
    resource: ResourceName,
    entries: Entries,
    *,
    specs: Mapping[PodKey, Pod],
    admitted: Collection[PodKey],
    unlisted: Unlisted,
) -> Iterator[Recipient]:
    """Yield, for each listed pod with a known spec, the next container that will get the resource.

    Pods that count as ``admitted`` are searched too. The reason is that a pod may be recreated under the same
    name between two Lists, and is then mistaken for its admitted predecessor. Only the init containers of
    such pods are skipped.
    """
    for key, uses in entries.items():
        pod = specs.get(key)
        if pod is None or not any(container.limits.get(resource) for container in pod.in_order):
            continue
        for use in uses:
            for one in _remaining(pod, use, unlisted):
                holds = any(block.resource == resource for block in one.devices)
                is_over = key in admitted and not one.is_listed
                if one.container.limits.get(resource) and not holds and not is_over:
                    yield one
                    break


def _remaining(pod: Pod, use: PodUse, unlisted: Unlisted) -> Iterator[Recipient]:
    """Yield the pod's containers, starting at the last one that the List shows with any resource.

    The earlier containers already have all their devices.
    """
    listed = {container.name: container.devices for container in use.containers}
    names = [container.name for container in pod.in_order]
    if not listed.keys() <= set(names):
        # The spec belongs to another pod with the same name.
        return
    last = last_allocated_index(use)
    start = names.index(use.containers[last].name) if last >= 0 else 0
    for container in pod.in_order[start:]:
        if container.name in listed:
            yield Recipient(pod, container, listed[container.name])
        else:
            yield Recipient(pod, container, unlisted.get((pod.uid, container.name), ()), is_listed=False)
