"""A model of how NVIDIA's k8s-device-plugin chooses devices.

For whole GPUs, the model follows ``bestEffortPolicy.Allocate`` of go-gpuallocator. That function scores a set
of GPUs by the links between them. It tries every way to divide the available GPUs into sets of the requested
size, and takes the division with the highest total score. From that division, it returns the set with the
highest score. The order of the ids in the call breaks ties, so a request for one GPU gets the first available
GPU.

For example, a container requests two of the GPUs ``a b c d``, and only ``b d`` have an NVLink. The best
division into pairs is ``a c`` and ``b d``, and the response is ``b d``.

A *share* is a part of a card, such as a time slice. The plugin takes each share from the least busy card.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cache, lru_cache
from itertools import combinations

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.names import DeviceId
from numaplace.core.model.pci import Level, level_between, site_of
from numaplace.simulate.plugins.links import MAX_EXACT_GPUS, Link, grown
from numaplace.simulate.plugins.pool import Pool, optional

_PCI_SCORES = {Level.CARD: 60, Level.PIX: 50, Level.PXB: 40, Level.PHB: 30, Level.NODE: 20, Level.SYS: 10}
_NVLINK_SCORE = 100
"""The score that each NVLink adds to the PCI score of a pair of GPUs (``calculateGPUPairScore``)."""

_Set = tuple[int, ...]
"""A set of GPUs, as indexes into the list of available GPUs.

An index beyond that list is *padding*: a mock GPU that makes the total a multiple of the requested size.
"""


def choose(pool: Pool, call: PreferredCall) -> Sequence[DeviceId]:
    if not pool.located.sharing.may_have_bridges:
        return _least_busy(pool, call)
    sites = {gpu: site_of(pool.devices[gpu].pci_path, pool.devices[gpu].mask) for gpu in call.available}

    def link(one: DeviceId, other: DeviceId) -> int:
        level = level_between(sites[one], sites[other])
        return _PCI_SCORES[level] + _NVLINK_SCORE * pool.links_between(one, other)

    return best_linked(call.available, call.must_include, call.size, link=link)


def best_linked(
    available: Sequence[DeviceId], required: Sequence[DeviceId], size: int, *, link: Link
) -> Sequence[DeviceId]:
    """Return ``size`` of the ``available`` GPUs, including the ``required`` ones."""
    if size == len(available):
        return available
    if size == 1:
        return required or available[:1]
    if len(available) > MAX_EXACT_GPUS:
        return grown(available, required, size, link=link)
    scores = tuple(tuple(link(gpu, other) for other in available[:at]) for at, gpu in enumerate(available))
    return [available[at] for at in _best_set(scores, frozenset(map(available.index, required)), size)]


@lru_cache(maxsize=4096)
def _best_set(scores: tuple[tuple[int, ...], ...], required: frozenset[int], size: int) -> _Set:
    """Return the best set. ``scores`` has a row for each GPU, with its scores to the GPUs before it."""
    gpus = len(scores)
    padding = -gpus % size

    @cache
    def score(chosen: _Set) -> int:
        return sum(scores[later][first] for first, later in combinations(chosen, 2) if later < gpus)

    def fits(chosen: _Set) -> bool:
        # Never choose a set that contains padding. The real plugin can choose such a set, and then crashes.
        return chosen[-1] < gpus and required.issubset(chosen)

    def divisions(remaining: _Set) -> Iterator[tuple[_Set, ...]]:
        if not remaining:
            yield ()
        for partners in combinations(remaining[1:], size - 1):
            # The padding is never divided: a set has either all of the mock GPUs or none.
            if sum(one >= gpus for one in partners) in (0, padding):
                others = tuple(one for one in remaining[1:] if one not in partners)
                yield from (((remaining[0], *partners), *more) for more in divisions(others))

    usable = (sets for sets in divisions(tuple(range(gpus + padding))) if any(map(fits, sets)))
    best = max(usable, key=lambda sets: sum(map(score, sets)), default=())
    return max(filter(fits, best), key=score, default=())


def _least_busy(pool: Pool, call: PreferredCall) -> list[DeviceId]:
    """Take each share from the card that has the fewest shares in use.

    This follows the plugin's ``greedyAlloc`` with the policy ``distributed``, except that the real plugin
    breaks ties at random.
    """
    free = {share: pool.card_of(share) for share in optional(call)}
    busy = Counter(pool.card_of(share) for share in pool.devices if share not in free)
    taken, chosen = Counter[str](), list(call.must_include)
    while len(chosen) < call.size:
        chosen.append(min(free, key=lambda share: (busy[free[share]], taken[free[share]])))
        card = free.pop(chosen[-1])
        busy[card] += 1
        taken[card] += 1
    return chosen
