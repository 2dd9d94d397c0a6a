"""Places containers that started without their exclusive CPUs, and judges the result.

Such a container is *late*: it has already taken memory, on whichever NUMA nodes it happened to run. numaplace
moves no pages, but it can choose the CPUs beside them.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import groupby

from numaplace.core.managers.cpu.static import exclusive_cpus, pod_exclusive_cpus
from numaplace.core.model.mask import mask_of, nodes_of, width
from numaplace.core.model.names import MEMORY, Strategy
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.ledger import Holding, Ledger
from numaplace.core.pinning.plan import plan
from numaplace.util.deadline import Interrupt

BytesByNode = Mapping[int, int]
"""The memory that a running container or pod has on each NUMA node."""

LOCAL_PERCENT = 80
"""A late container with less local memory needs a restart. A heap that was touched on all CPUs has 50 %."""


def largest_first(pods: Iterable[Pod]) -> list[list[Pod]]:
    """Group the pods that can swap their places. Small ones come last, or they would split large ones."""

    def size(pod: Pod) -> tuple[int, int, list[tuple[str, str]]]:
        memory_bytes = pod.effective_requests.get(MEMORY, 0)
        return pod_exclusive_cpus(pod), memory_bytes, sorted(pod.annotations.items())

    return [list(alike) for _, alike in groupby(sorted(pods, key=size, reverse=True), size)]


def next_of(
    allocator: Allocator,
    ledger: Ledger,
    alike: Sequence[Pod],
    *,
    memory: Mapping[PodUid, BytesByNode],
    interrupt: Interrupt,
) -> tuple[Pod, int]:
    """Return the pod of a group to place next, and the mask of its NUMA node; 0 leaves that to its plan.

    The strategy chooses the NUMA nodes as always, so the balance stays. Memory only decides who goes there:
    the pod that gains most. For example, ``least-allocated`` fills NUMA nodes 0 and 1 in turn. Of four
    replicas whose memory is on 1, 1, 1 and 0, three then get CPUs beside it.
    """
    held = {pod.uid: memory[pod.uid] for pod in alike if memory.get(pod.uid)}
    homes = _equal_homes(allocator, ledger, alike[0], interrupt=interrupt) if held else ()
    if not homes:
        return alike[0], 0
    wishes = {uid: max(sizes, key=sizes.__getitem__) for uid, sizes in held.items()}
    demand = Counter(wishes.values())

    def gain(pod: Pod, node: int) -> int:
        sizes = held.get(pod.uid, {})
        return sizes.get(node, 0) - max((size for other, size in sizes.items() if other != node), default=0)

    # Under ``most-allocated``, the others follow the first pod, so the most wanted NUMA node comes first.
    home = max(homes, key=lambda node: (demand[node], max(gain(pod, node) for pod in alike)))
    # If none wants it, a pod without memory goes there, or else one from the most crowded NUMA node.
    wanting = [pod for pod in alike if wishes.get(pod.uid) == home]
    spare = [pod for pod in alike if pod.uid not in held]
    crowded = [pod for pod in alike if demand[wishes.get(pod.uid, home)] == max(demand.values())]
    return max(wanting or spare or crowded, key=lambda pod: gain(pod, home)), mask_of([home])


def _equal_homes(allocator: Allocator, ledger: Ledger, pod: Pod, *, interrupt: Interrupt) -> list[int]:
    """Return the NUMA nodes among which only the lowest id would decide for the pod."""
    plans = plan(allocator, ledger, pod, interrupt=interrupt, explain=False).containers.values()
    pinned = [one for one in plans if one.holding.cpu_bits]
    if not pinned or any(one.decision is not pinned[0].decision for one in pinned):
        return []
    result, is_scored = pinned[0].decision.result, pinned[0].options.strategy is not Strategy.NONE
    tied = (one.mask or 0 for one in result.preferred if not is_scored or one.score == result.hint.score)
    return [nodes_of(mask)[0] for mask in tied if width(mask) == 1]


def is_squeezed(allocator: Allocator, ledger: Ledger, pod: Pod) -> bool:
    """Return whether a container lacks its exclusive CPUs, or has them on more NUMA nodes than it needs."""
    most = max(
        (bits & allocator.assignable_bits).bit_count() for bits in allocator.cpu.topology.numa.values()
    )
    for container in pod.in_order:
        if wanted := exclusive_cpus(pod, container):
            bits = (ledger.of(pod.uid, container.name) or Holding()).cpu_bits
            if not bits or (width(allocator.mask_of_cpus(bits)) - 1) * most >= wanted:
                return True
    return False


def local_percent(memory: BytesByNode, nodes: Collection[int]) -> int | None:
    """Return the share of the memory that is on these NUMA nodes, rounded down; ``None`` without memory."""
    total = sum(memory.values())
    return 100 * sum(memory.get(node, 0) for node in nodes) // total if total else None
