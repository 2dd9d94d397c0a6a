"""Says which sets of NUMA nodes can hold each resource of a request (``fewest``, ``planned_masks``)."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from numaplace.core.model.mask import nodes_of, union_of
from numaplace.core.topology_manager.hint import Hint


class Offer:
    """One resource's hints, for any set of NUMA nodes.

    The hints of a resource name only NUMA nodes that have it. With GPUs on NUMA node 1 alone, the hint for
    NUMA node 1 also stands for the set 0-1.
    """

    def __init__(self, hints: Sequence[Hint]) -> None:
        self._by_mask = {hint.mask: hint for hint in hints if hint.mask}
        self.nodes = union_of(self._by_mask)

    def hint(self, mask: int) -> Hint | None:
        """Return ``None`` if these NUMA nodes cannot hold the request."""
        return self._by_mask.get(mask & self.nodes)


@dataclass(frozen=True, slots=True)
class Unbound:
    """A request for ordinary memory that may come from any NUMA node, and the free bytes of each."""

    offer: Offer
    size_bytes: int
    free_bytes: Mapping[int, int]

    def remote_bytes(self, mask: int) -> int:
        local = sum(self.free_bytes.get(node, 0) for node in nodes_of(mask))
        return 0 if self.offer.hint(mask) else max(self.size_bytes - local, 0)


def hold(offers: Iterable[Offer], mask: int) -> bool:
    return all(offer.hint(mask) for offer in offers)
