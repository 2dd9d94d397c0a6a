"""Sets of GPUs, judged by the links between each two of them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import combinations

from numaplace.core.model.names import DeviceId

Link = Callable[[DeviceId, DeviceId], int]
"""The score of the link between two GPUs; more is better."""

MAX_EXACT_GPUS = 10
"""The plugins try every combination: millions for 16 GPUs. With more than this, the models use ``grown``."""
_MAX_STARTS = 64


def score_of(gpus: Iterable[DeviceId], link: Link) -> int:
    return sum(link(one, other) for one, other in combinations(gpus, 2))


def grown(gpus: Sequence[DeviceId], required: Sequence[DeviceId], size: int, *, link: Link) -> list[DeviceId]:
    """Approximate the best set: start at each GPU, and keep adding the one with the best links to the set.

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
    # No real machine has more GPUs. Trying every start would take time cubic in their number.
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
