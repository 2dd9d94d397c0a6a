"""Why a container is split over more NUMA nodes than it needs, and what would align it.

The cause is derived from the node's state shortly after the admission, and the container's own resources
count as free. For example, other pods hold 3 of the 4 GPUs on each of two NUMA nodes, and the container has
the remaining two GPUs. Without the container, each NUMA node has one free GPU, so the cause is fragmentation.

That state also includes pods that arrived just after the container. The sentences therefore describe the
present state, and not the state at the admission.
"""

from collections import Counter
from collections.abc import Collection
from itertools import combinations

from numaplace.core.explain.remedies import CLAIM_REMEDY
from numaplace.core.model.located import kinds_of
from numaplace.core.model.mask import is_subset, mask_of, narrowest, nodes_of, union_of, width
from numaplace.core.model.names import CPU, MEMORY, ResourceName, is_memory
from numaplace.core.model.text import listed
from numaplace.core.placement.text import numa_text
from numaplace.core.state.first_touch import used_without
from numaplace.core.state.misaligned import Misaligned, amounts_with_topology
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.state.view import NodeView

MAX_NODES_SHOWN = 8
MAKE_ROOM = "recreate the pod on another node, or after other pods have left"


def split_text(
    split: Misaligned,
    snapshot: Snapshot,
    *,
    ours: Collection[ResourceName],
    claimed: Collection[ResourceName] = (),
    view: NodeView | None = None,
) -> str:
    """Return the cause and the remedy.

    ``ours`` lists the resources that numaplace assigns, which may include CPUs. ``claimed`` lists the
    resources that come from DRA claims. ``view`` is needed if numaplace assigns the memory.
    """
    if scattered := _split_alone(split, snapshot, claimed):
        return f"Cause: the scheduler has chosen its {listed(scattered)} through DRA. Remedy: {CLAIM_REMEDY}"
    room = _Room(split, snapshot, view)
    # This list stays short enough, because ``core.state.misaligned`` has already iterated over the same sets
    # of NUMA nodes, and limits their number.
    masks = list(map(mask_of, combinations(snapshot.topology.nodes, split.needed)))
    with_room = [mask for mask in masks if all(room.fits(name, mask) for name in room.amounts)]
    if not with_room:
        short = [name for name in sorted(room.amounts) if not all(room.fits(name, mask) for mask in masks)]
        subject = "no NUMA node has" if split.needed == 1 else f"no {split.needed} NUMA nodes have"
        return (
            f"Cause: {subject} room for it (other pods leave {'; '.join(map(room.text, short))}). "
            f"Remedy: {MAKE_ROOM}, or with the label numaplace.io/wait-for-alignment (docs/waiting.md); "
            "kubectl numaplace report lists the pods to evict"
        )
    if view is not None and view.unbound_memory:
        compared = room.narrowest_for(room.amounts.keys() - {MEMORY}, mask_of(snapshot.topology.nodes))
        with_room = [mask for mask in with_room if any(is_subset(one, mask) for one in compared)]
    if not with_room:
        return (
            "Cause: the NUMA nodes that have its CPUs and devices lack free memory (other pods leave "
            f"{room.text(MEMORY)}). Remedy: {MAKE_ROOM}"
        )
    cause = f"Cause: there is room on {numa_text(with_room[0])}, but"
    devices = sorted(name for name in room.amounts if name != CPU and not is_memory(name))
    if foreign := [name for name in devices if name not in ours]:
        return (
            f"{cause} numaplace does not choose {listed(foreign)}. "
            "Remedy: follow the advice of kubectl numaplace doctor, and recreate the pod"
        )
    beside = union_of(mask for name, mask, _ in snapshot.held(split.container) if name in devices)
    if split.mask & ~beside and CPU not in ours:
        return (
            f"{cause} the kubelet took CPUs or memory from other NUMA nodes than the devices'. "
            "Remedy: follow the advice of kubectl numaplace report, and recreate the pod"
        )
    if beside and all(width(room.narrowest_for(devices, mask)[0]) > width(beside) for mask in with_room):
        return (
            f"{cause} its devices would be divided there, so they stay together on {numa_text(beside)}. "
            f"Remedy: {MAKE_ROOM}"
        )
    return (
        f"{cause} it was not chosen, for the reasons that follow. "
        "Remedy: recreate the pod; if it is split again, run kubectl numaplace doctor"
    )


def _split_alone(
    split: Misaligned, snapshot: Snapshot, resources: Collection[ResourceName]
) -> list[ResourceName]:
    """Return the container's resources that are in ``resources``, if they are enough to cause the split.

    They cause the split if together they span more NUMA nodes than the whole container needs. If they do not,
    the result is empty.
    """
    held = [(name, mask) for name, mask, _ in snapshot.held(split.container) if name in resources]
    is_too_wide = width(union_of(mask for _, mask in held)) > split.needed
    return sorted({name for name, _ in held}) if is_too_wide else []


class _Room:
    """The amounts that would be free without the container."""

    def __init__(self, split: Misaligned, snapshot: Snapshot, view: NodeView | None) -> None:
        self.amounts = amounts_with_topology(snapshot, split.container)
        self._snapshot = snapshot
        self._own = Counter[tuple[ResourceName, int]]()
        for name, mask, amount in snapshot.held(split.container):
            self._own[name, mask] += amount
        self._others_memory = None
        if view is not None and view.nri:
            kinds = kinds_of(view.located)
            self._others_memory = used_without(snapshot, kinds, pod=split.pod.key, name=split.container.name)

    def fits(self, resource: ResourceName, mask: int) -> bool:
        return self._free(resource, mask) >= self.amounts[resource]

    def narrowest_for(self, resources: Collection[ResourceName], within: int) -> list[int]:
        """Return the narrowest sets that have room for these resources, as ``core.pinning.fewest`` does."""
        return narrowest(0, within, lambda mask: all(self.fits(name, mask) for name in resources))

    def text(self, resource: ResourceName) -> str:
        """Return the free amounts as text, such as ``1 nvidia.com/gpu on NUMA 0, 1 on NUMA 1``."""
        size, unit = (1 << 20, " MiB") if is_memory(resource) else (1, "")
        nodes = (node for node, usage in self._snapshot.per_node(resource).items() if usage.allocatable)
        amounts = (f"{self._free(resource, 1 << node) // size}{unit} on NUMA {node}" for node in nodes)
        return listed(amounts, most=MAX_NODES_SHOWN).replace(" on ", f" {resource} on ", 1)

    def _free(self, resource: ResourceName, mask: int) -> int:
        usage = self._snapshot.usage(resource, mask)
        if self._others_memory is not None and is_memory(resource):
            used = sum(self._others_memory[resource, node] for node in nodes_of(mask))
            return max(usage.allocatable - used, 0)
        own = sum(amount for (name, nodes), amount in self._own.items() if name == resource and nodes & mask)
        # The kubelet does not report how a block of memory is divided among its NUMA nodes.
        return min(usage.free + own, usage.allocatable)
