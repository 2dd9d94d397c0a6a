"""A model of GetPreferredAllocation in Intel's GPU plugin.

The plugin can advertise each card as several devices, called *shares* here. It prefers shares of different
cards, and takes them in the order in which the kubelet lists them.
"""

from collections.abc import Sequence

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.names import DeviceId
from numaplace.simulate.plugins.pool import Pool


def choose(pool: Pool, call: PreferredCall) -> Sequence[DeviceId]:
    """Take one share of each card before a second share of any card, as the plugin's ``nonePolicy`` does.

    It does not matter how many shares of a card are already in use.
    """
    first: dict[str, DeviceId] = {}
    for share in call.available:
        first.setdefault(pool.card_of(share), share)
    return tuple(dict.fromkeys((*call.must_include, *first.values(), *call.available)))[: call.size]
