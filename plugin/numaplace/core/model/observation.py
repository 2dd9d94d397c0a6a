"""The kubelet's report of its pods' resources at one moment."""

from dataclasses import dataclass

from numaplace.core.model.podresources import Allocatable, PodUse


@dataclass(frozen=True, slots=True)
class Observation:
    """The response to one List call of the PodResources API.

    ``taken_at_seconds`` is the time at which the call was made, on a monotonic clock.

    ``allocatable`` comes from GetAllocatableResources, which is called less often. It is empty if the kubelet
    has not responded to that call yet.
    """

    pods: tuple[PodUse, ...]
    allocatable: Allocatable
    taken_at_seconds: float
