"""NUMA affinity masks: plain ``int``, bit *n* stands for NUMA node *n* (0 to 63).

Follows kubelet ``pkg/kubelet/cm/topologymanager/bitmask``.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import combinations

from numaplace.util.errors import InputError

MAX_NODE = 63
MAX_ENUMERATED_NODES = 16
"""The limit for ``masks_by_width``. 16 NUMA nodes give 65,535 masks, which take about a second per pod."""


def mask_of(nodes: Iterable[int]) -> int:
    """Return the mask with the given node ids set; ``ValueError`` outside 0..63."""
    mask = 0
    for node in nodes:
        if not 0 <= node <= MAX_NODE:
            raise ValueError(f"NUMA node id {node} is outside 0..{MAX_NODE}")
        mask |= 1 << node
    return mask


def union_of(masks: Iterable[int]) -> int:
    union = 0
    for mask in masks:
        union |= mask
    return union


def nodes_of(mask: int) -> tuple[int, ...]:
    nodes = []
    while mask:
        low = mask & -mask
        nodes.append(low.bit_length() - 1)
        mask ^= low
    return tuple(nodes)


def width(mask: int) -> int:
    return mask.bit_count()


def is_subset(inner: int, outer: int) -> bool:
    return inner & ~outer == 0


def masks_by_width(nodes: Iterable[int], *, smallest: int = 1) -> Iterator[int]:
    """Yield every mask over ``nodes`` of at least ``smallest`` bits, narrow first (bitmask.IterateBitMasks).

    The number of masks doubles with each node. So this function is only for the code that reimplements the
    kubelet's managers (``core.managers``). Do not call it while the kubelet waits for a response. Raises
    ``InputError`` for more than ``MAX_ENUMERATED_NODES`` nodes.
    """
    ids = sorted(nodes)
    if len(ids) > MAX_ENUMERATED_NODES:
        raise InputError(
            f"the kubelet's hints for {len(ids)} NUMA nodes cannot be computed: with a topologyManagerPolicy "
            f"other than none, at most {MAX_ENUMERATED_NODES} may have CPUs or devices of one resource"
        )
    for size in range(smallest, len(ids) + 1):
        for chosen in combinations(ids, size):
            yield mask_of(chosen)


def narrowest(mask: int, nodes: int, holds: Callable[[int], object]) -> list[int]:
    """Return the narrowest sets of ``mask`` and some of ``nodes`` that hold a request, in ascending order.

    The work doubles with each of the ``nodes``, so the caller must limit their number.
    """
    bits = [1 << node for node in nodes_of(nodes & ~mask)]
    for count in range(len(bits) + 1):
        sets = (mask | sum(added) for added in combinations(bits, count))
        if found := sorted(one for one in sets if one and holds(one)):
            return found
    return []
