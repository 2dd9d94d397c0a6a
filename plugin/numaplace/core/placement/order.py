"""Sorts the available devices by numaplace's preference, before they are sent to a vendor plugin.

Many plugins take the first of several equally good sets, so the order lets numaplace break their ties.
"""

from collections import Counter
from collections.abc import Collection, Sequence

from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import DeviceId, Ids, Strategy
from numaplace.core.model.sharing import Sharing
from numaplace.core.placement.index import DeviceIndex
from numaplace.core.placement.reasons import Placement


def preference_order(
    placement: Placement,
    available: Ids,
    must_include: Sequence[DeviceId],
    *,
    index: DeviceIndex,
    sharing: Sharing,
) -> list[DeviceId]:
    """Return the must-include ids, and then all available ids, the preferred ones first.

    The devices that numaplace has chosen (``placement``) come first, followed by the devices that are as good
    as those. The other devices come last, in the order in which numaplace prefers their NUMA nodes. Shares of
    cards, such as time slices, are sorted by ``_spread`` instead, and this order only breaks ties between
    equally busy cards.
    """
    rank = {node: position for position, node in enumerate(_nodes_by_preference(placement))}
    by_mask = {
        mask: min((rank.get(node, len(rank)) for node in nodes_of(mask)), default=len(rank))
        for mask in {0, *index.mask.values()}
    }
    others = sorted(
        index.ordered(available),
        key=lambda device: (device not in placement.equally_good, by_mask[index.mask.get(device, 0)]),
    )
    ordered = [device for device in dict.fromkeys((*placement.ids, *others)) if device in available]
    if sharing.card:
        ordered = _spread(ordered, must_include, sharing)
    return [*must_include, *ordered]


def _nodes_by_preference(placement: Placement) -> Collection[int]:
    """Return the NUMA nodes that numaplace compared: the chosen nodes first.

    The other NUMA nodes follow in the order in which the strategy, such as ``most-allocated``, prefers them.
    """
    choice = placement.choice
    sign = -1 if placement.strategy is Strategy.MOST_ALLOCATED else 1
    candidates = sorted(
        choice.candidates,
        key=lambda candidate: (
            candidate.mask != choice.mask,
            not candidate.preferred,
            sign * candidate.score,
            candidate.mask,
        ),
    )
    return dict.fromkeys(node for candidate in candidates for node in nodes_of(candidate.mask))


def _spread(
    ordered: Sequence[DeviceId], must_include: Sequence[DeviceId], sharing: Sharing
) -> list[DeviceId]:
    """Return one share of each card, the least busy cards first, then a second share of each, and so on.

    A share is a part of a card, such as a time slice. A plugin that takes the first available shares relies
    on the kubelet's random order to spread pods over the cards. A fixed order would put all pods on one card.
    """
    cards = [sharing.card.get(device, device) for device in ordered]
    free = Counter(cards)
    turns = Counter(sharing.card.get(device, device) for device in must_include)
    keys: dict[DeviceId, tuple[int, int]] = {}
    for device, card in zip(ordered, cards, strict=True):
        keys[device] = (turns[card], sharing.capacity.get(card, 1) - free[card])
        turns[card] += 1
    return sorted(ordered, key=keys.__getitem__)
