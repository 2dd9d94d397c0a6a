"""Tracks the devices that are published without topology ("hidden"), for GetPreferredAllocation.

To *withhold* a NUMA node is to hide its free devices in this way (``core.steering``). The kubelet computes a
container's hints, selects the available devices, and then calls the plugin. A new device list may arrive
between these steps. The kubelet has then chosen the container's NUMA nodes from the old list, but offers the
available devices from the new list. The record of recently hidden devices lets the plugin infer which NUMA
nodes were chosen.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from numaplace.core.model.device import Device
from numaplace.core.model.mask import mask_of, union_of
from numaplace.core.model.names import DeviceId, Ids
from numaplace.core.steering.published_topology import HiddenNodes, considered_by_kubelet, is_mixed

DECISION_TO_CALL_SECONDS = 1.0
"""An upper bound on the time between the Topology Manager's decision and its GetPreferredAllocation call."""


@dataclass(frozen=True, slots=True)
class _Change:
    """The NUMA nodes that were newly withheld, and all devices without topology at that time."""

    nodes: int = 0
    hidden: HiddenNodes = frozendict()
    at_seconds: float = 0.0


@dataclass(slots=True)
class HiddenDevices:
    """Records which devices of one resource are hidden ``now``, and when devices were last newly hidden."""

    now: HiddenNodes = field(default_factory=dict)
    _last: _Change = field(default_factory=_Change)

    def published(
        self,
        real: Sequence[Device],
        shown: Sequence[Device],
        *,
        withheld: int,
        now_seconds: float,
    ) -> None:
        """Record a published device list.

        ``real`` has the devices with their true topology. ``shown`` has the same devices, in the same order,
        as they were published.
        """
        before, self.now = self.now, _hidden(real, shown) if withheld else {}
        newly = union_of(mask_of(self.now[one]) for one in self.now.keys() - before.keys())
        if newly:
            self._last = _Change(withheld & newly, self.now, now_seconds)

    def mixes(self, available: Ids, must_include: Collection[DeviceId]) -> bool:
        return is_mixed(available, must_include, hidden=self.now)

    def changed_since(self, seconds: float) -> bool:
        return self._last.nodes > 0 and self._last.at_seconds > seconds

    def considered_by_kubelet(self, available: Ids, must_include: Sequence[DeviceId], size: int) -> Ids:
        # Every device that is hidden now was already hidden at the last change, so that record is complete.
        return considered_by_kubelet(
            available, must_include, size, hidden=self._last.hidden, nodes=self._last.nodes
        )


def _hidden(devices: Sequence[Device], published: Sequence[Device]) -> HiddenNodes:
    return {
        real.id: real.nodes
        for real, shown in zip(devices, published, strict=True)
        if real.nodes and not shown.nodes
    }
