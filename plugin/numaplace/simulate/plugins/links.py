"""Scores a set of GPUs by adding up the scores of the links between all pairs in the set."""

from collections.abc import Callable, Iterable, Sequence
from itertools import combinations

from numaplace.core.model.names import DeviceId

Link = Callable[[DeviceId, DeviceId], int]
"""The score of the link between two GPUs; more is better."""

MAX_EXACT_GPUS = 10
"""Up to this number of GPUs, the models of vendors' plugins try every combination, as the real plugins do.

There are millions of combinations for 16 GPUs, so with more GPUs the models approximate with ``grown``.
"""
_MAX_STARTS = 64


def score_of(gpus: Iterable[DeviceId], link: Link) -> int:
    return sum(link(one, other) for one, other in combinations(gpus, 2))


def grown(gpus: Sequence[DeviceId], required: Sequence[DeviceId], size: int, *, link: Link) -> list[DeviceId]:
    """Return an approximation of the best-linked set of ``size`` GPUs.

    A set is grown by repeatedly adding the GPU that has the best links to the set's members. The set starts
    with the ``required`` GPUs. If there are none, a set is grown from each GPU, and the best result wins.

    The order of ``gpus`` breaks ties.
    """

    def grow(chosen: list[DeviceId]) -> list[DeviceId]:
        gains = {gpu: sum(link(gpu, one) for one in chosen) for gpu in gpus if gpu not in chosen}
        while len(chosen) < size:
            best = max(gains, key=gains.__getitem__)
            chosen.append(best)
            gains = {gpu: gain + link(gpu, best) for gpu, gain in gains.items() if gpu != best}
        return chosen

    if required:
        return grow(list(required))
    if size in (1, len(gpus)):
        return list(gpus[:size])
    # No real machine has more than ``_MAX_STARTS`` GPUs. For a larger scenario, try only one start, because
    # trying all would take time cubic in the number of GPUs.
    starts = gpus if len(gpus) <= _MAX_STARTS else gpus[:1]
    return max((grow([gpu]) for gpu in starts), key=lambda chosen: score_of(chosen, link))


def is_poorly_linked(held: Sequence[DeviceId], *, linked: Iterable[frozenset[DeviceId]]) -> bool:
    """Return whether another set of as many GPUs would have more ``linked`` pairs than ``held`` has."""
    pairs = frozenset(linked)
    gpus = sorted(frozenset(held).union(*pairs))

    def link(one: DeviceId, other: DeviceId) -> int:
        return frozenset((one, other)) in pairs

    if all(link(one, other) for one, other in combinations(held, 2)):
        return False
    return score_of(held, link) < score_of(grown(gpus, (), len(held), link=link), link)
