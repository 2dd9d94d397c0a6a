"""A model of Intel's GPU plugin, which takes shares (replicas) of different cards in the call's order."""

from __future__ import annotations

from collections.abc import Sequence

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.names import DeviceId
from numaplace.simulate.plugins.pool import Pool


def choose(pool: Pool, call: PreferredCall) -> Sequence[DeviceId]:
    """Follow ``nonePolicy``: take one share of each card, however busy, before a second share of any card."""
    first: dict[str, DeviceId] = {}
    for share in call.available:
        first.setdefault(pool.card_of(share), share)
    return tuple(dict.fromkeys((*call.must_include, *first.values(), *call.available)))[: call.size]
