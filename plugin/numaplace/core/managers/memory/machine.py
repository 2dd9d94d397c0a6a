"""The memory of every NUMA node: capacity, reservations, and which nodes form a group.

An allocation that spans several nodes ties them into a *group* (upstream: "cells"). Until a node's last
allocation is released, the node serves only allocations on exactly that group. Likewise, a node with a
single-node allocation serves only single-node allocations.

Reimplements kubelet v1.37.2 ``memorymanager/state`` (``MemoryTable``, ``NUMANodeState``, ``NUMANodeMap``) and
``memorymanager/policy_static.go``: ``getDefaultMachineState``, ``updateMachineState``, ``releaseMemory``,
``isAffinitySatisfyRequest``, ``isAffinityViolatingNUMAAllocations``, ``GetAllocatableMemory``.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.core.model.mask import mask_of, nodes_of
from numaplace.core.model.names import HUGEPAGES_PREFIX, MEMORY, ResourceName
from numaplace.core.model.podresources import MemoryBlock

Sizes = Mapping[ResourceName, int]
"""Bytes by memory type."""

# The kubelet counts in uint64 without checks, so its numbers wrap around if more is reserved than a node has.
_WRAP = 2**64


@dataclass(frozen=True, slots=True)
class MemoryTable:
    """One memory type of one NUMA node, in bytes. ``allocatable`` = ``reserved`` + ``free``."""

    total: int = 0
    system_reserved: int = 0
    allocatable: int = 0
    reserved: int = 0
    free: int = 0

    def taking(self, size_bytes: int) -> MemoryTable:
        """Return the table with ``size_bytes`` moved from free to reserved.

        A negative size moves them back.
        """
        return MemoryTable(
            self.total,
            self.system_reserved,
            self.allocatable,
            self.reserved + size_bytes,
            self.free - size_bytes,
        )


NO_MEMORY = MemoryTable()


@dataclass(frozen=True, slots=True)
class NodeMemory:
    """The memory of one NUMA node.

    ``assignments`` is the number of memory blocks on the node; a container has one block for each memory
    type. ``cells`` has the ids of the NUMA nodes in this node's group.
    """

    tables: Mapping[ResourceName, MemoryTable]
    cells: tuple[int, ...]
    assignments: int = 0

    def table(self, type_: ResourceName) -> MemoryTable:
        """Return the table of a type; all zeros for a type that the node lacks.

        The kubelet would panic if a node lacked a page size. That does not happen in practice, because Linux
        lists all page sizes for every node.
        """
        return self.tables.get(type_, NO_MEMORY)

    def with_table(self, type_: ResourceName, table: MemoryTable) -> NodeMemory:
        return NodeMemory({**self.tables, type_: table}, self.cells, self.assignments)


@dataclass(frozen=True, slots=True)
class MachineMemory:
    """All NUMA nodes by id. A mask that names a node the machine lacks raises ``KeyError``.

    Without ``forms_groups``, only bytes are counted, and any set of NUMA nodes can serve any allocation.
    """

    nodes: Mapping[int, NodeMemory]
    forms_groups: bool = True

    def satisfies(self, mask: int, requests: Sizes) -> bool:
        """Return whether the mask's nodes have the requested bytes free, of every type."""
        nodes = [self.nodes[node] for node in nodes_of(mask)]
        return all(
            sum(node.table(type_).free for node in nodes) % _WRAP >= size for type_, size in requests.items()
        )

    def violates_groups(self, mask: int) -> bool:
        """Return whether the mask's NUMA nodes cannot form a group.

        That is the case if one of them has a single-node allocation, or belongs to a different group. A mask
        of one NUMA node always passes this check.
        """
        ids = nodes_of(mask)
        if len(ids) == 1:
            return False
        used = [self.nodes[node] for node in ids if self.nodes[node].assignments]
        return any(mask_of(node.cells) != mask for node in used)

    def assign(
        self, nodes: tuple[int, ...], type_: ResourceName, *, size_bytes: int, blocks: int = 1
    ) -> MachineMemory:
        """Take bytes from the nodes in their order, and tie the nodes into a group.

        Every node counts the assignment, even if it provides no bytes. If the nodes have too few free bytes,
        the shortfall is ignored, because memory reused from init containers covers it. One call may stand for
        several ``blocks``; ``size_bytes`` is then their sum.
        """
        changed = dict(self.nodes)
        for id_ in nodes:
            node = changed[id_]
            if self.forms_groups:
                node = NodeMemory(node.tables, nodes, node.assignments + blocks)
            taken = min(node.table(type_).free, size_bytes)
            if taken:
                node = node.with_table(type_, node.table(type_).taking(taken))
                size_bytes -= taken
            changed[id_] = node
        return MachineMemory(changed, self.forms_groups)

    def release(self, block: MemoryBlock) -> MachineMemory:
        """Release a block, and return its bytes to its NUMA nodes in their order.

        A NUMA node that has no assignments left leaves its group.

        Within a group, bytes that were taken from one NUMA node may be returned to another NUMA node. That
        does no harm, because only the group's sum counts.
        """
        changed = dict(self.nodes)
        size_bytes = block.size_bytes
        for id_ in block.nodes:
            node = changed[id_]
            if self.forms_groups:
                left = node.assignments - 1
                node = NodeMemory(node.tables, node.cells if left else (id_,), left)
            given = min(node.table(block.type).reserved, size_bytes)
            if given:
                node = node.with_table(block.type, node.table(block.type).taking(-given))
                size_bytes -= given
            changed[id_] = node
        return MachineMemory(changed, self.forms_groups)

    def allocatable_blocks(self) -> tuple[MemoryBlock, ...]:
        """Return one block per node and type that has allocatable bytes. The kubelet's order is random."""
        return tuple(
            MemoryBlock(type=type_, size_bytes=node.tables[type_].allocatable, nodes=(id_,))
            for id_, node in sorted(self.nodes.items())
            for type_ in sorted(node.tables)
            if node.tables[type_].allocatable
        )


def machine_memory(node_sizes: Mapping[int, Sizes], reserved: Mapping[int, Sizes]) -> MachineMemory:
    """Return the machine's memory before any container has been allocated.

    ``node_sizes`` holds each NUMA node's bytes by type, where ``memory`` is all of the node's memory,
    hugepages included. ``reserved`` holds what ``reservedMemory`` keeps for the system, by node and type.
    """
    return MachineMemory(
        {id_: _unused_node(id_, sizes, reserved.get(id_, {})) for id_, sizes in sorted(node_sizes.items())}
    )


def _unused_node(id_: int, sizes: Sizes, reserved: Sizes) -> NodeMemory:
    tables = {}
    hugepages = {type_: size for type_, size in sizes.items() if type_.startswith(HUGEPAGES_PREFIX)}
    for type_, total in {MEMORY: sizes.get(MEMORY, 0), **hugepages}.items():
        kept = reserved.get(type_, 0)
        in_hugepages = sum(hugepages.values()) if type_ == MEMORY else 0
        allocatable = (total - kept - in_hugepages) % _WRAP
        tables[type_] = MemoryTable(
            total=total, system_reserved=kept, allocatable=allocatable, free=allocatable
        )
    return NodeMemory(tables=tables, cells=(id_,))
