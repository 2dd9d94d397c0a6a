"""Builds the table of merged masks (``terms.Table``) for resources with very many hints.

Intersecting hints pairwise costs the square of their number. This module instead makes a few passes over all
masks of the machine for each resource: n times 2^n steps for n NUMA nodes, however many hints there are.

The table needs, for each mask, the first combination of one hint per resource that merges to exactly that
mask. So for each mask, we find each resource's first hint that contains it:

- If the intersection of these hints is exactly the mask, they are the first combination for the mask, because
  no earlier hint contains it.
- If the intersection has further NUMA nodes, another combination may still merge to the mask. To find out, we
  count the combinations that merge to exactly this mask, by the inclusion-exclusion principle. If there are
  any, we do not search for the first of them. We use the score sums of the first hints as an approximation.
"""

from collections.abc import Callable, Iterable, Sequence
from operator import add, and_, mul, sub

from numaplace.core.topology_manager.terms import Sums, Table, Term

MAX_NODES = 20
"""With more NUMA nodes, the list of all masks takes too much memory."""


def first_by_superset(levels: Sequence[Sequence[Term]], *, nodes: Sequence[int]) -> Table:
    """Return the masks that some combination merges to, in ascending order, each with its score sums.

    ``levels`` has each resource's hints, as terms of ``terms.Intersection``. ``nodes`` are the machine's NUMA
    node ids in ascending order, at most ``MAX_NODES``.
    """
    masks = _all_masks(nodes)
    index_of = {mask: index for index, mask in enumerate(masks)}
    common = [masks[-1]] * len(masks)
    points, weights = [0] * len(masks), [0] * len(masks)
    for terms in levels:
        firsts = _first_containing(terms, index_of)
        # Append a term with an empty mask. It is picked if no hint contains the mask, and makes the
        # intersection empty.
        padded = [*terms, Term(0, 0, 0)]
        picked = [padded[index] for index in firsts]
        common = list(map(and_, common, (term.key for term in picked), strict=True))
        points = list(map(add, points, (term.points for term in picked), strict=True))
        weights = list(map(add, weights, (term.weight for term in picked), strict=True))
    is_reachable = [mask == met for mask, met in zip(masks, common, strict=True)]
    if any(met & mask == mask != met for mask, met in zip(masks, common, strict=True)):
        is_reachable = [count > 0 for count in _combinations_of(levels, index_of)]
    return {
        mask: Sums(points[index], weights[index])
        for index, mask in enumerate(masks)
        if mask and is_reachable[index]
    }


def _all_masks(nodes: Iterable[int]) -> list[int]:
    """Return all masks over the nodes, ascending. Bit i of a mask's index stands for the i-th node."""
    masks = [0]
    for node in nodes:
        masks += [mask | 1 << node for mask in masks]
    return masks


def _first_containing(terms: Sequence[Term], index_of: dict[int, int]) -> list[int]:
    """Return, per mask, the position of the first term that contains it; the number of terms if none does."""
    firsts = [len(terms)] * len(index_of)
    for index, term in enumerate(terms):
        at = index_of[term.key]
        firsts[at] = min(firsts[at], index)
    return _over_supersets(firsts, min)


def _combinations_of(levels: Sequence[Sequence[Term]], index_of: dict[int, int]) -> list[int]:
    """Return, per mask, the number of combinations that merge to exactly this mask."""
    containing = [1] * len(index_of)
    for terms in levels:
        counts = [0] * len(index_of)
        for term in terms:
            counts[index_of[term.key]] += 1
        containing = list(map(mul, containing, _over_supersets(counts, add), strict=True))
    return _over_supersets(containing, sub)


def _over_supersets(values: list[int], fold: Callable[[int, int], int]) -> list[int]:
    """Combine each mask's value with the values of all its supersets, in place.

    The NUMA nodes are processed one by one. For each, the value of every mask without that node is combined
    with the value of the same mask plus that node. With ``add`` or ``min``, each mask ends with the sum or
    the minimum over its supersets; ``sub`` undoes ``add``. For speed, the function works on whole slices of
    the list. It uses strided or contiguous slices, whichever kind gives fewer slices.
    """
    size, step = len(values), 1
    while step < size:
        stride = 2 * step
        if step * stride <= size:
            pairs = [(slice(at, None, stride), slice(at + step, None, stride)) for at in range(step)]
        else:
            pairs = [(slice(at, at + step), slice(at + step, at + stride)) for at in range(0, size, stride)]
        for without, having in pairs:
            values[without] = list(map(fold, values[without], values[having], strict=True))
        step = stride
    return values
