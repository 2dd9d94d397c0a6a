"""Measures how well a node's containers are placed, in the same way for real and simulated nodes."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import fsum

from numaplace.core.managers.cpu.static import exclusive_cpus
from numaplace.core.model.exclusive_label import under_nri
from numaplace.core.model.located import LocatedResources, kinds_of
from numaplace.core.model.names import PodKey, ResourceName, is_memory
from numaplace.core.model.pod import ContainerKind, Pod
from numaplace.core.state.gpu_nics import gpu_nics
from numaplace.core.state.misaligned import misaligned_containers
from numaplace.core.state.snapshot import Snapshot

Shares = Mapping[ResourceName, Mapping[int, float]]
"""The percentage in use, by resource and NUMA node."""


@dataclass(frozen=True, slots=True)
class Measures:
    """The measures of one node, or their mean over several simulated runs.

    The counts are floats, so that they can hold a mean. ``gpus`` counts the GPUs of pods with NICs. ``far``
    counts those GPUs that have no near NIC, and ``sharing`` those that needlessly share a NIC's port.
    ``far_nics`` counts the NICs that are near none of their pod's GPUs. ``gpu_nics.GpuNics`` has the exact
    rules.
    """

    rejected: float = 0
    """Pods that were not admitted."""
    split: float = 0
    """Containers that use more NUMA nodes than they need."""
    unpinned: float = 0
    """Containers that are eligible for exclusive CPUs, and have none."""
    empty: float = 0
    """NUMA nodes on which no device and no exclusive CPU is in use."""
    imbalance: Mapping[ResourceName, float] = frozendict()
    """The gap between the fullest and the emptiest NUMA node for each resource except memory.

    It is in percentage points. For example, it is 50 if 75 % and 25 % of their GPUs are in use.
    """
    gpus: float = 0
    far: float = 0
    sharing: float = 0
    far_nics: float = 0


def measure(
    snapshot: Snapshot, specs: Iterable[Pod], *, located: LocatedResources, rejected: int = 0
) -> Measures:
    """Return the measures of a node whose running pods have these specs."""
    shares = used_shares(snapshot)
    usable = {*by_node for by_node in shares.values()}
    used = {node for by_node in shares.values() for node, share in by_node.items() if share}
    teams = gpu_nics(snapshot, located)
    return Measures(
        rejected=rejected,
        split=sum(1 for _ in misaligned_containers(snapshot, kinds_of(located))),
        unpinned=sum(map(len, unpinned_containers(snapshot, specs).values())),
        empty=len(usable - used),
        imbalance=imbalance_of(shares),
        gpus=sum(one.gpus for one in teams),
        far=sum(one.far for one in teams),
        sharing=sum(one.sharing for one in teams),
        far_nics=sum(one.far_nics for one in teams),
    )


def used_shares(snapshot: Snapshot) -> Shares:
    """Return the shares of each resource except memory, on the NUMA nodes that have the resource."""
    return {
        resource: {
            node: 100 * usage.allocated / usage.allocatable
            for node, usage in snapshot.per_node(resource).items()
            if usage.allocatable
        }
        for resource in snapshot.resources
        if not is_memory(resource)
    }


def imbalance_of(shares: Shares) -> dict[ResourceName, float]:
    """Return ``Measures.imbalance``. It omits a resource that is unused, or that only one NUMA node has."""
    return {
        resource: max(by_node.values()) - min(by_node.values())
        for resource, by_node in shares.items()
        if len(by_node) > 1 and any(by_node.values())
    }


def unpinned_containers(snapshot: Snapshot, specs: Iterable[Pod]) -> dict[PodKey, dict[str, int]]:
    """Return the containers that would get exclusive CPUs under NRI, and have none.

    The result maps each pod to these containers, and each container to the number of CPUs that it requests.
    """
    pinned = {(pod.key, one.name) for pod in snapshot.pods for one in pod.containers if one.cpus}
    found: dict[PodKey, dict[str, int]] = defaultdict(dict)
    for pod in map(under_nri, specs):
        for one in pod.in_order:
            is_lacking = one.kind is not ContainerKind.INIT and (pod.key, one.name) not in pinned
            if is_lacking and (cpus := exclusive_cpus(pod, one)):
                found[pod.key][one.name] = cpus
    return dict(found)


def combined(measures: Sequence[Measures], *, runs: int = 1) -> Measures:
    """Return the sums of the counts divided by ``runs``, and the mean imbalance."""
    gaps: dict[ResourceName, list[float]] = defaultdict(list)
    for one in measures:
        for resource, gap in one.imbalance.items():
            gaps[resource].append(gap)
    return Measures(
        rejected=sum(one.rejected for one in measures) / runs,
        split=sum(one.split for one in measures) / runs,
        unpinned=sum(one.unpinned for one in measures) / runs,
        empty=sum(one.empty for one in measures) / runs,
        imbalance={resource: fsum(gaps[resource]) / len(gaps[resource]) for resource in sorted(gaps)},
        gpus=sum(one.gpus for one in measures) / runs,
        far=sum(one.far for one in measures) / runs,
        sharing=sum(one.sharing for one in measures) / runs,
        far_nics=sum(one.far_nics for one in measures) / runs,
    )
