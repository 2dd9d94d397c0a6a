"""The last check of an admission: whether the requests of all pods together fit the node.

The kubelet's CPU and memory managers track only the exclusive CPUs and the memory of Guaranteed pods. This
check counts the requests of all pods.

Reimplements kubelet v1.37.2 ``lifecycle/predicate.go`` (``Admit``) with the scheduler's ``fitsRequest``
(``noderesources/fit.go``), and ``nodestatus/setters.go`` (``MachineInfo``) for the allocatable amounts.
Devices always fit here, because the device manager has just allocated them (``UpdatePluginResources``).
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from numaplace.core.model.names import CPU, HUGEPAGES_PREFIX, MEMORY, Amounts, ResourceName, is_memory
from numaplace.core.model.pod import Pod

DEFAULT_MAX_PODS = 110
NODE_FULL_MESSAGE = "Node didn't have enough resource"


@dataclass(frozen=True, slots=True)
class NodeFit:
    """The node's allocatable resources, in thousandths of a CPU and in bytes, and its limit on pods.

    If ``allocatable`` omits ``cpu`` or ``memory``, that resource is unlimited. If it omits a size of
    hugepages, the node has none.
    """

    allocatable: Amounts
    max_pods: int = DEFAULT_MAX_PODS

    def refusal(self, pod: Pod, others: Collection[Amounts]) -> tuple[str, str] | None:
        """Return the kubelet's reason and message if the pod does not fit beside the others' requests."""
        if len(others) >= self.max_pods:
            return _refusal("pods", 1, used=len(others), capacity=self.max_pods)
        requests = pod.effective_requests
        for resource in _in_order(requests):
            capacity = self.allocatable.get(resource, 0)
            if resource in (CPU, MEMORY) and resource not in self.allocatable:
                continue
            used = sum(other.get(resource, 0) for other in others)
            if requests[resource] > capacity - used:
                return _refusal(resource, requests[resource], used=used, capacity=capacity)
        return None


def allocatable_amounts(capacity: Amounts, reservation: Amounts) -> dict[ResourceName, int]:
    """Return the allocatable amounts. In ``capacity``, ``memory`` includes the hugepages."""
    left = {name: max(0, amount - reservation.get(name, 0)) for name, amount in capacity.items()}
    if MEMORY in left:
        hugepages = sum(size for name, size in capacity.items() if name.startswith(HUGEPAGES_PREFIX))
        left[MEMORY] = max(0, left[MEMORY] - hugepages)
    return left


def _in_order(requests: Amounts) -> Iterator[ResourceName]:
    """Yield the requested resources as the kubelet checks them: CPU, memory, hugepages."""
    for name in (CPU, MEMORY, *sorted(one for one in requests if is_memory(one) and one != MEMORY)):
        if requests.get(name, 0) > 0:
            yield name


def _refusal(resource: str, requested: int, *, used: int, capacity: int) -> tuple[str, str]:
    amounts = f"requested: {requested}, used: {used}, capacity: {capacity}"
    return f"OutOf{resource}", f"{NODE_FULL_MESSAGE}: {resource}, {amounts}"
