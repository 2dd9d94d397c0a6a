"""Estimates how the memory that numaplace assigns through NRI is divided among the NUMA nodes.

Linux takes a page from the NUMA node of the CPU that first touches it, and from another allowed NUMA node if
that one is full. For example, a container has 80 GiB on two NUMA nodes of 60 GiB, and its CPUs on NUMA
node 1. It then has 60 GiB there, and 20 GiB on NUMA node 0. The kubelet would count them the other way round.
That does no harm there, because the two NUMA nodes then serve other containers only together.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from numaplace.core.model.located import Kinds
from numaplace.core.model.mask import nodes_of, union_of
from numaplace.core.model.names import CPU, PodKey, ResourceName, is_memory
from numaplace.core.model.pairs import leading_resources
from numaplace.core.model.podresources import ContainerUse, MemoryBlock
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.state.usage import tally_of


def first_touch(
    blocks: Iterable[tuple[MemoryBlock, Mapping[int, int]]], capacity: Callable[[ResourceName, int], int]
) -> Counter[tuple[ResourceName, int]]:
    """Return the used bytes by type and NUMA node. The order of the blocks does not matter.

    Each block comes with its container's CPUs, counted by NUMA node. Without CPUs on the block's NUMA nodes,
    it is divided evenly. ``capacity`` gives the bytes of a type on a NUMA node.

    A block on one NUMA node has no alternative, so those are counted first. Other blocks can overlap: one on
    NUMA nodes 0 and 1 takes bytes of node 0, although one on 0 and 2 does not fit on 2 alone. The first block
    really is on node 1 then, so the second one's excess counts there. Bytes that fit nowhere are dropped.
    """
    used: Counter[tuple[ResourceName, int]] = Counter()

    def take(type_: ResourceName, node: int, size_bytes: int) -> int:
        taken = min(size_bytes, max(capacity(type_, node) - used[type_, node], 0))
        used[type_, node] += taken
        return taken

    spanning = []
    for block, cpus in blocks:
        if len(block.nodes) == 1:
            used[block.type, block.nodes[0]] += block.size_bytes
        else:
            counts = [cpus.get(node, 0) for node in block.nodes]
            weights = counts if any(counts) else [1] * len(counts)
            spanning.append((len(block.nodes), block.nodes, block.type, block.size_bytes, weights))
    excess: Counter[tuple[ResourceName, tuple[int, ...]]] = Counter()
    for _, nodes, type_, size_bytes, weights in sorted(spanning):
        excess[type_, nodes] += size_bytes
        for node, weight in zip(nodes, weights, strict=True):
            excess[type_, nodes] -= take(type_, node, size_bytes * weight // sum(weights))
    spanned = sorted({*nodes for _, nodes in excess})
    for type_, nodes in excess:
        for node in (*nodes, *spanned):
            excess[type_, nodes] -= take(type_, node, excess[type_, nodes])
    return used


def with_first_touch(snapshot: Snapshot, kinds: Kinds) -> Snapshot:
    """Return the snapshot with its memory counted by ``first_touch``, instead of by the kubelet's rule."""
    blocks = _blocks(snapshot, (one for pod in snapshot.pods for one in pod.containers), kinds)
    types = snapshot.tallies.keys() & {block.type for block, _ in blocks if len(block.nodes) > 1}
    if not types:
        return snapshot
    used = first_touch(blocks, lambda type_, node: snapshot.usage(type_, 1 << node).allocatable)
    tallies = dict(snapshot.tallies)
    for type_ in types:
        capacity = {mask: allocatable for mask, allocatable, _ in tallies[type_].groups}
        tallies[type_] = tally_of(capacity, {mask: used[type_, nodes_of(mask)[0]] for mask in capacity})
    return replace(snapshot, tallies=tallies)


def used_without(
    snapshot: Snapshot, kinds: Kinds, *, pod: PodKey, name: str
) -> Counter[tuple[ResourceName, int]]:
    """Return the used bytes by type and NUMA node if that container were gone."""
    others = (one for use in snapshot.pods for one in use.containers if (use.key, one.name) != (pod, name))
    blocks = _blocks(snapshot, others, kinds)
    return first_touch(blocks, lambda type_, node: snapshot.usage(type_, 1 << node).allocatable)


def _blocks(
    snapshot: Snapshot, containers: Iterable[ContainerUse], kinds: Kinds
) -> list[tuple[MemoryBlock, Mapping[int, int]]]:
    return [
        (block, _cpus_by_node(snapshot, container, kinds) if len(block.nodes) > 1 else {})
        for container in containers
        for block in container.memory
    ]


def _cpus_by_node(snapshot: Snapshot, container: ContainerUse, kinds: Kinds) -> Mapping[int, int]:
    """Count the container's exclusive CPUs. Without any, it runs on the NUMA nodes of its leading devices."""
    held = [(name, mask) for name, mask, _ in snapshot.held(container) if mask and not is_memory(name)]
    if container.cpus:
        return Counter(nodes_of(mask)[0] for name, mask in held if name == CPU)
    leading = leading_resources({name for name, _ in held}, kinds)
    return Counter(nodes_of(union_of(mask for name, mask in held if name in leading)))
