"""Learns from running containers which resources are requested together.

GetPreferredAllocation names only one resource. If a container requests a VF and a GPU, and the kubelet
allocates the VF first, a NUMA node without a free GPU is a bad choice. Without the pod's spec, numaplace
guesses the container's other resources from earlier containers that had the same number of VFs. The guess
only breaks ties, so a wrong guess rejects no pod.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.podresources import ContainerUse, ids_by_resource
from numaplace.core.state.list_change import Entries

REMEMBERED_CONTAINERS = 64
"""Only this many of the latest containers count, because a node's mix of workloads changes."""

DeviceCounts = tuple[tuple[ResourceName, int], ...]
"""The number of devices that one container has of each resource, sorted by the resource's name."""


@dataclass(frozen=True, slots=True)
class RequestLog:
    """The device counts of the most recently admitted containers, the newest last."""

    requests: tuple[DeviceCounts, ...] = ()
    _noted: frozenset[PodKey] = field(default=frozenset(), repr=False)

    def after_list(self, entries: Entries, complete: frozenset[PodKey]) -> RequestLog:
        """Record the containers of newly admitted pods. ``complete`` names all pods that were admitted."""
        new = complete - self._noted
        if not new and len(complete) == len(self._noted):
            return self
        done = (one for key in sorted(new) for pod in entries[key] for one in pod.containers)
        found = [request for one in done if (request := _device_counts(one))]
        return RequestLog((*self.requests, *found)[-REMEMBERED_CONTAINERS:], complete)

    def requested_with(self, resource: ResourceName, size: int) -> Mapping[ResourceName, int]:
        """Guess the other devices of a container that requests ``size`` devices of this resource.

        The guess comes from the recorded containers that had exactly this many devices of the resource. It
        includes each other resource that more than half of them had. The amount is the one that they had most
        often.
        """
        if max(map(len, self.requests), default=0) < 2:
            return {}
        similar = {
            request: count for request, count in Counter(self.requests).items() if (resource, size) in request
        }
        amounts: dict[ResourceName, Counter[int]] = {}
        for request, count in similar.items():
            for other, amount in request:
                if other != resource:
                    amounts.setdefault(other, Counter())[amount] += count
        return {
            other: min(counts, key=lambda amount: (-counts[amount], amount))
            for other, counts in sorted(amounts.items())
            if counts.total() * 2 > sum(similar.values())
        }


def _device_counts(container: ContainerUse) -> DeviceCounts:
    held = ids_by_resource(container.devices)
    return tuple(sorted((resource, len(ids)) for resource, ids in held.items()))
