"""Intel's GPU plugin: shares of different cards, in the order of the call."""

from __future__ import annotations

from collections.abc import Sequence

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.names import DeviceId
from numaplace.simulate.plugins.pool import Pool


def choose(pool: Pool, call: PreferredCall) -> Sequence[DeviceId]:
    """Follow ``nonePolicy``: a share of each card, however busy, before any second."""
    first: dict[str, DeviceId] = {}
    for share in call.available:
        first.setdefault(pool.card_of(share), share)
    return tuple(dict.fromkeys((*call.must_include, *first.values(), *call.available)))[: call.size]
