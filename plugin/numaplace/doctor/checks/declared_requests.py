"""Finds entries of the setting ``steering.requests`` that are too large for this node.

*Steering* influences which NUMA nodes the kubelet chooses (``core.steering``). The setting lists the
container requests that steering should expect. Steering plans for every entry, even for a request that can
never fit, and such an entry may keep steering off.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from numaplace.core.model.names import CPU, ResourceName, is_memory
from numaplace.core.model.podresources import Allocatable, amounts_in
from numaplace.core.model.quantity import quantity_text
from numaplace.doctor.findings import Finding


def too_large(requests: Sequence[Mapping[ResourceName, int]], capacity: Allocatable) -> Iterator[Finding]:
    """Yield a warning for each request that needs more of a resource than the whole node has.

    CPUs and memory are checked only if the kubelet allocates them by NUMA node, because it does not report
    them otherwise.
    """
    has = amounts_in(capacity)
    for number, request in enumerate(requests):
        lacking = [
            f"{quantity_text(name, amount)} {name} of {quantity_text(name, has[name])}"
            for name, amount in request.items()
            if amount > has[name] and not _is_not_counted(name, capacity)
        ]
        if lacking:
            yield Finding.warning(
                "request-exceeds-capacity",
                f"steering.requests[{number}] exceeds the capacity of this node: {', '.join(lacking)}",
                "GetAllocatableResources of PodResources",
                "correct it, or use a separate configuration for such nodes: an impossible request may keep "
                "steering off",
            )


def _is_not_counted(name: ResourceName, capacity: Allocatable) -> bool:
    return not capacity.cpus if name == CPU else is_memory(name) and not capacity.memory
