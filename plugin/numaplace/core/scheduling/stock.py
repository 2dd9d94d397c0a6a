"""Tracks the free amounts of one resource on each NUMA node, and finds the largest aligned request.

A request is *aligned* if it takes no more NUMA nodes than the machine's size requires. On a machine with 4
GPUs on each of two NUMA nodes, that is one NUMA node for up to 4 GPUs, and two NUMA nodes for more GPUs. A
request that takes more NUMA nodes is *split*. ``largest_aligned`` is the size up to which every request is
aligned. It is 3 if each NUMA node has 3 free GPUs, because a request for 4 would be split. It is 6 if one
NUMA node has 4 free GPUs and the other has 2.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from numaplace.core.scheduling.keys import PACK_STEPS
from numaplace.core.state.claims import ClaimedDevice


@dataclass
class Stock:
    """The devices, CPUs or bytes of one resource, by NUMA node.

    ``in_use`` are the NUMA nodes on which some of the resource is allocated. ``anywhere`` counts the free
    devices without a NUMA node.

    ``unhealthy`` devices are not part of ``capacity``, but they count when deciding how many NUMA nodes a
    request needs. So a request counts as split if it needs a further NUMA node only because devices have
    failed. ``installed`` counts all devices, healthy or not.
    """

    capacity: dict[int, int]
    free: dict[int, int]
    in_use: set[int]
    anywhere: int = 0
    capacity_anywhere: int = 0
    unhealthy: Counter[int] = field(default_factory=Counter)
    installed: int = 0

    @property
    def total_free(self) -> int:
        return sum(self.free.values()) + self.anywhere

    @property
    def is_idle(self) -> bool:
        return not self.in_use and self.anywhere == self.capacity_anywhere

    @property
    def pack_level(self) -> int:
        """How strongly the node should attract pods, so that it fills up before emptier nodes do.

        ``PACK_STEPS`` are thresholds for the used fraction of the resource. The level is the number of
        thresholds that this fraction exceeds.
        """
        capacity = sum(self.capacity.values()) + self.capacity_anywhere
        return sum(capacity - self.total_free > step * capacity for step in PACK_STEPS)

    @property
    def leftover(self) -> int:
        """The most that a pod can get from one NUMA node that is in use."""
        return max(map(self.on, self.in_use), default=0)

    def on(self, node: int) -> int:
        """Return the most that a pod can get from this NUMA node alone."""
        return self.free[node] + self.anywhere

    def best_order(self) -> list[int]:
        """Return the NUMA nodes in the order that gives the largest aligned request."""
        return sorted(self.free, key=lambda node: -self.free[node])

    def largest_aligned(self, order: Sequence[int]) -> int:
        """Return the largest request that is aligned if it takes the NUMA nodes in this order."""
        found = self.anywhere
        for node, size in zip(order, self._sizes(), strict=False):
            found += self.free[node]
            if self.free[node] < size:
                break
        return found

    def take(self, amount: int, order: Sequence[int]) -> Counter[int]:
        """Take the amount, and return how much came from each NUMA node.

        Devices without a NUMA node count towards the first NUMA node in ``order``.
        """
        by_node = Counter[int]()
        for node in order:
            if taken := min(amount, self.free[node]):
                by_node[node] = taken
                self.free[node] -= taken
                self.in_use.add(node)
                amount -= taken
        if taken := min(amount, self.anywhere):
            by_node[order[0]] += taken
            self.anywhere -= taken
        return by_node

    def _sizes(self) -> list[int]:
        return sorted((size + self.unhealthy[node] for node, size in self.capacity.items()), reverse=True)


@dataclass
class FirstFitStock(Stock):
    """The devices of a DeviceClass. The scheduler takes the first free ones, whatever their NUMA nodes.

    ``queue`` has the free devices in that order, each with its NUMA node. If the NUMA nodes in the queue are
    0, 0, 0, 1, 1, 1, 1, 0, even an empty node splits a pod with 4 GPUs.
    """

    queue: dict[ClaimedDevice, int] = field(default_factory=dict)

    @property
    def pack_level(self) -> int:
        """How strongly the node should attract pods.

        A node can align a pod that needs a whole NUMA node only if the next devices in its queue make up that
        NUMA node. This state is rare: most nodes are not in it even when they are empty. So a node that is in
        use and in this state gets the lowest level, which keeps small pods away.

        Any other node in use gets the highest level. Small pods then go there, and use up the first devices
        of its queue, until a whole NUMA node may be next.
        """
        level, size = super().pack_level, max(self.capacity.values())
        can_split = 1 < size < sum(self.capacity.values())
        if not level or not can_split:
            return level
        return 1 if self.on(self.best_order()[0]) == size else len(PACK_STEPS)

    def on(self, node: int) -> int:
        return self.largest_aligned([node])

    def best_order(self) -> list[int]:
        return list(dict.fromkeys([*self.queue.values(), *self.free]))

    def largest_aligned(self, order: Sequence[int]) -> int:
        sizes, width = self._sizes(), 1
        for taken, node in enumerate(self.queue.values()):
            if taken == sum(sizes[:width]):
                width += 1
            if node not in order[:width]:
                return taken
        return len(self.queue)

    def claim(self, device: ClaimedDevice) -> None:
        if device in self.queue:
            self.take(1, [self.queue.pop(device)])
