"""Proves that withholding topology cannot get any pod rejected, under the policy ``single-numa-node``.

To *withhold* topology is to publish free devices without their NUMA nodes (``core.steering``). For each NUMA
node A with such devices, there must be a NUMA node B on which no topology is withheld. B must have at least
as many free devices, free exclusive CPUs and free bytes of every memory type as A. Any pod that fits on A
then fits on B, so withholding A's topology cannot cause a rejection. The other policies may admit a pod on
several NUMA nodes, which this comparison does not cover.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import ge

from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld
from numaplace.core.prediction.preferred_masks import PreferredMasks
from numaplace.core.prediction.state import ManagersState
from numaplace.core.topology_manager.options import PolicyName


def right_for_any(
    node: KubeletModel, state: ManagersState, tables: PreferredMasks, withheld: Withheld
) -> bool:
    """Return whether it is certain that withholding this topology cannot get any pod rejected."""
    if node.policy != PolicyName.SINGLE_NUMA_NODE:
        return False
    nodes = node.topology.nodes
    free = {one: tuple(_free(one, node, state, tables, NOTHING_WITHHELD)) for one in nodes}
    touched = [one for one in nodes if tuple(_free(one, node, state, tables, withheld)) != free[one]]
    left = [one for one in nodes if one not in touched and not state.unsettled >> one & 1]
    return all(any(all(map(ge, free[x], free[s])) for x in left) for s in touched)


def _free(
    numa_node: int, node: KubeletModel, state: ManagersState, tables: PreferredMasks, withheld: Withheld
) -> Iterator[int]:
    for resource, groups in state.devices.items():
        nodes = withheld.get(resource, 0)
        yield sum(group.free for group in groups if group.mask >> numa_node & 1 and not group.mask & nodes)
    if isinstance(node.cpu, StaticCpuPolicy):
        yield tables.free_cpus(1 << numa_node)
    if isinstance(node.memory, StaticMemoryPolicy):
        for type_ in sorted(node.memory.capacity.sums):
            yield tables.free_bytes(type_, 1 << numa_node) if tables.is_open(1 << numa_node) else 0
