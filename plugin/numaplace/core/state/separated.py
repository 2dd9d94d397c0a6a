"""Finds the separated pods, whose containers are on different NUMA nodes.

Under the Topology Manager's scope ``container``, each container is placed separately. The first container
raises the utilization score of its NUMA node, so the strategy ``least-allocated`` sends the second container
elsewhere. Containers that share hugepages or memory then work across NUMA nodes. This placement follows
KEP-6007.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import combinations

from numaplace.core.model.names import MEMORY, PodKey, ResourceName
from numaplace.core.model.podresources import PodUse
from numaplace.core.state.snapshot import Snapshot


def are_separated(masks: Iterable[int]) -> bool:
    """Return whether any two of the containers with these NUMA masks have no NUMA node in common.

    The mask 0 stands for a container without a NUMA node, which is ignored.
    """
    return any(not one & other for one, other in combinations(set(masks) - {0}, 2))


def separated_pods(snapshot: Snapshot) -> Iterator[PodKey]:
    """Yield each separated pod that would fit on one empty NUMA node.

    The scope ``pod`` could keep the containers of such a pod together.

    A container that has only memory, such as a small sidecar, does not count: it runs on the shared CPUs of
    all NUMA nodes.
    """
    for pod in snapshot.pods:
        if len(pod.containers) < 2:
            continue
        masks = (
            snapshot.container_mask(container)
            for container in pod.containers
            if any(mask and resource != MEMORY for resource, mask, _ in snapshot.held(container))
        )
        if are_separated(masks) and _fits_an_empty_numa_node(pod, snapshot):
            yield pod.key


def _fits_an_empty_numa_node(pod: PodUse, snapshot: Snapshot) -> bool:
    amounts: Counter[ResourceName] = Counter()
    for container in pod.containers:
        for resource, mask, amount in snapshot.held(container):
            if mask:
                amounts[resource] += amount
    return bool(snapshot.nodes_large_enough(amounts))
