"""Finds sizes of hugepages that only some NUMA nodes have. ``doctor`` and ``simulate`` warn about them.

Without numaplace, the kubelet fills the lowest NUMA node first, so users may not notice that another NUMA
node has no hugepages. numaplace's placement strategy, such as ``least-allocated``, also places pods on that
other NUMA node. Steering avoids it only for containers with exclusive CPUs, and while the others have room
(``core.steering.wanted``). A DPDK application there fails to allocate its memory on the NUMA node of its VF.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from numaplace.core.model.names import HUGEPAGES_PREFIX, Amounts, ResourceName
from numaplace.core.model.prices import KUBELET_STEPS, STATIC_MEMORY_AT_BOOT
from numaplace.core.model.text import numbers
from numaplace.core.model.topology import NumaTopology


@dataclass(frozen=True, slots=True)
class MissingHugepages:
    """The NUMA nodes ``lacking`` have no pages of the size ``resource``, unlike those in ``having``."""

    resource: ResourceName
    lacking: tuple[int, ...]
    having: tuple[int, ...]

    @property
    def summary(self) -> str:
        return (
            f"{self.resource} is missing on NUMA {numbers(self.lacking)}: numaplace may place pods there, "
            "far from their hugepages"
        )

    @property
    def detail(self) -> str:
        return f"such pages are only on NUMA {numbers(self.having)}, and memory is not pinned"

    def advice(self, *, kubelet_can_pin: bool, nri_exclusive: bool) -> str:
        """Return the remedies.

        Pinning the memory helps only if CPUs and devices are then aligned with that memory. So it is
        suggested only if numaplace aligns them in ``nri.mode: exclusive``, or with ``kubelet_can_pin``
        (``core.prediction.merge_cost.can_pin_memory``).
        """
        add = (
            f"drain the node, allocate {self.resource} on NUMA {numbers(self.lacking)} too, and restart the "
            f"kubelet ({KUBELET_STEPS})"
        )
        if kubelet_can_pin:
            return (
                f"{add}. Or, for Guaranteed pods, drain the node, set memoryManagerPolicy: Static with "
                "reservedMemory, and delete the kubelet's memory_manager_state; such pods can then be "
                f"rejected although another NUMA node has free memory ({KUBELET_STEPS}). The kubelet may "
                f"then not start after a reboot, unless each boot deletes that file ({STATIC_MEMORY_AT_BOOT})"
            )
        return f"for Guaranteed pods, set nri.memory: prefer. Or {add}" if nri_exclusive else add


def missing_hugepages(topology: NumaTopology, memory: Mapping[int, Amounts]) -> Iterator[MissingHugepages]:
    """Yield each size that some NUMA nodes lack. ``memory`` has each NUMA node's bytes by type.

    Only NUMA nodes with both CPUs and memory count. The others, such as CXL or GPU memory, either run no pod
    or cannot have hugepages.
    """
    nodes = [
        node for node in topology.nodes if topology.cpus.get(node) and any(memory.get(node, {}).values())
    ]
    sizes = {name for node in nodes for name in memory[node] if name.startswith(HUGEPAGES_PREFIX)}
    for size in sorted(sizes):
        having = tuple(node for node in nodes if memory[node].get(size))
        if 0 < len(having) < len(nodes):
            lacking = tuple(node for node in nodes if node not in having)
            yield MissingHugepages(size, lacking, having)
