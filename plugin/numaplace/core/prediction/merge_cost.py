"""Estimates how long the Topology Manager takes to merge a pod's hints.

Each resource offers a hint for every set of NUMA nodes that can hold its request. Under ``best-effort`` and
``restricted``, the kubelet visits every combination of one hint of each resource (``HintMerger.Merge``), and
admits no other pod meanwhile. For example, exclusive CPUs, pinned memory and hugepages have 255 hints each on
8 NUMA nodes, and GPUs on four of them have 15. These 250 million combinations take minutes.
``single-numa-node`` merges only hints of one NUMA node, so it is not affected.

The estimates are for the empty node, which has the most hints. ``e2e/test_merge_cost.py`` measures them.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from math import prod

from numaplace.core.model.mask import MAX_ENUMERATED_NODES
from numaplace.core.model.names import (
    CPU,
    MARKER,
    MEMORY,
    Amounts,
    ResourceName,
    is_extended_resource,
    is_memory,
)
from numaplace.core.model.podresources import amounts_in
from numaplace.core.model.topology import NumaTopology
from numaplace.core.prediction.request import is_compute
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import V1_38, PolicyName

MERGING_POLICIES = (PolicyName.BEST_EFFORT, PolicyName.RESTRICTED)
"""The policies under which the kubelet visits every combination."""

FEWER_DEVICE_HINTS_FROM_MINOR = 36
"""From this version, ``generateDeviceTopologyHints`` skips the NUMA nodes that lack the resource."""

COMBINATIONS_PER_SECOND = 2_000_000

STALL_SECONDS = 10
"""A longer merge is a stall."""

QUICK_SECONDS = 1
"""A change is advised only if merges stay this short. It is far from a stall, because new pods can differ."""

_TYPICAL_DEVICE_RESOURCES = 2
"""A GPU and a NIC, or the two VFs of a bond."""

_SUM_STEPS = 256


@dataclass(frozen=True, slots=True)
class HintSources:
    """The resources for which a node's kubelet computes hints.

    ``sizes`` has each resource's allocatable amount on each of the ``numa_nodes``. ``minor`` is the
    kubelet's minor version; an unknown version, 0, counts as old. ``running`` has the names of the resources
    of each running pod.
    """

    numa_nodes: int
    sizes: Mapping[ResourceName, Sequence[int]]
    minor: int = 0
    running: frozenset[frozenset[ResourceName]] = frozenset()

    @classmethod
    def of(cls, view: NodeView) -> HintSources:
        """Read a node. DRA devices, and the CPUs and memory that numaplace assigns, have no hints."""
        sizes = {
            name: [usage.allocatable for usage in view.snapshot.per_node(name).values()]
            for name in view.snapshot.resources
            # Steering gives the marker hints only where they are affordable.
            if (is_extended_resource(name) and name != MARKER) or (is_compute(name) and not view.nri)
        }
        running = (frozenset(name for one in pod.containers for name in amounts_in(one)) for pod in view.pods)
        with_nodes = {name: each for name, each in sizes.items() if any(each)}
        return cls(len(view.topology.nodes), with_nodes, view.kubelet_minor, frozenset(running))

    def with_exclusive_cpus(self, topology: NumaTopology) -> HintSources:
        """Add the ``static`` CPU manager, unless the node has it."""
        cpus = [len(topology.cpus.get(node, ())) for node in topology.nodes]
        return replace(self, sizes={CPU: cpus, **self.sizes})

    def with_pinned_memory(self, topology: NumaTopology, memory: Mapping[int, Amounts]) -> HintSources:
        """Add the ``Static`` memory manager, unless the node has it. ``memory`` has bytes by NUMA node."""
        types = {name for sizes in memory.values() for name, size in sizes.items() if size}
        pinned = {name: [memory.get(node, {}).get(name, 0) for node in topology.nodes] for name in types}
        return replace(self, sizes={**pinned, **self.sizes})


def merge_seconds(node: HintSources, amounts: Amounts, *, aligned: bool = False) -> float:
    """Estimate the kubelet's CPU time for one container, or under the scope ``pod`` for one pod.

    ``aligned`` says that all resources prefer the same NUMA nodes. From 1.38, the kubelet looks for such
    NUMA nodes first (``mergePreferred``), and merges the other hints only if there are none.
    """
    if aligned and node.minor >= V1_38:
        return 0
    counts = {
        name: hint_count(name, node.sizes[name], amount=amount, minor=node.minor)
        for name, amount in amounts.items()
        if amount and name in node.sizes
    }
    # A set of NUMA nodes gets memory hints only if it holds every requested type, and then one for each type.
    memory = [count for name, count in counts.items() if is_memory(name)]
    others = [count for name, count in counts.items() if not is_memory(name)]
    combinations: int = prod(others) * min(memory, default=1) ** len(memory)
    return min(combinations, 10**30) / COMBINATIONS_PER_SECOND


def merges_quickly(node: HintSources, wanted: Collection[ResourceName] = ()) -> bool:
    """Return whether ``best-effort`` or ``restricted`` may be advised for this node.

    A policy applies to pods that do not exist yet. So this tries a typical pod besides the running pods and
    a pod with the ``wanted`` resources. The typical pod has exclusive CPUs, pinned memory, one size of
    hugepages and two device resources, as far as the node offers them. Each pod is tried with the smallest
    amounts, which have the most hints.
    """

    def costliest(names: Collection[ResourceName], count: int) -> list[ResourceName]:
        return sorted(names, key=lambda name: -merge_seconds(node, {name: 1}))[:count]

    hugepages = [name for name in node.sizes if is_memory(name) and name != MEMORY]
    devices = [name for name in node.sizes if not is_compute(name)]
    typical = (*costliest(hugepages, 1), *costliest(devices, _TYPICAL_DEVICE_RESOURCES))
    return all(
        merge_seconds(node, dict.fromkeys((CPU, MEMORY, *names), 1)) <= QUICK_SECONDS
        for names in (typical, wanted, *node.running)
    )


def can_pin_memory(node: HintSources, policy: str) -> bool:
    """Return whether the kubelet aligns pinned memory under this policy, and does so quickly.

    ``node`` includes that memory. With too many NUMA nodes, the memory manager hangs under any policy.
    """
    if node.numa_nodes > MAX_ENUMERATED_NODES:
        return False
    return merges_quickly(node) if policy in MERGING_POLICIES else policy == PolicyName.SINGLE_NUMA_NODE


def hint_count(resource: ResourceName, sizes: Sequence[int], *, amount: int, minor: int) -> int:
    """Return a resource's number of hints on the empty node. ``sizes`` has its amount on every NUMA node.

    A request that does not fit counts as one hint (``filterProvidersHints``).
    """
    having = [size for size in sizes if size]
    # Each NUMA node without the resource doubles the sets, unless the manager skips such NUMA nodes.
    skips = resource == CPU or (not is_memory(resource) and minor >= FEWER_DEVICE_HINTS_FROM_MINOR)
    return max(_sets_holding(having, amount) << (0 if skips else len(sizes) - len(having)), 1)


def _sets_holding(sizes: Sequence[int], amount: int) -> int:
    """Count the subsets of ``sizes`` whose sum reaches ``amount``.

    There may be billions, so this counts the subsets by their sum. Bytes are rounded up to a few hundred
    steps, which bounds the number of sums.
    """
    step = -(-amount // _SUM_STEPS)
    needed = -(-amount // step)
    by_sum = Counter({0: 1})
    for size in sizes:
        for total, count in tuple(by_sum.items()):
            by_sum[min(total - (-size // step), needed)] += count
    return by_sum[needed]
