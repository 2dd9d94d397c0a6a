"""A GetPreferredAllocation call from the kubelet, and the resource that it is about."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from numaplace.adapters.kubelet.podresources.poller import LiveList
from numaplace.core.model.names import DeviceId, Ids, ResourceName
from numaplace.core.placement.call import Resource

Choose = Callable[[Sequence[DeviceId], Sequence[DeviceId], int], Awaitable[Sequence[DeviceId] | None]]
"""Calls a vendor's GetPreferredAllocation with available ids, must-include and size; ``None``: no preference.

The available ids are distinct, include must-include, and keep their order. The response is not checked.
Raises ``PeerError`` if the call fails or exceeds its time limit.
"""


class Served(Protocol):
    """A resource as the decider reads it, at the time of each call."""

    @property
    def facts(self) -> Resource: ...

    @property
    def choose(self) -> Choose | None: ...


@dataclass(frozen=True, slots=True)
class CallStart:
    """When a GetPreferredAllocation began, and the List that was requested then, if any."""

    at_seconds: float
    live_list: LiveList | None


@dataclass(frozen=True, slots=True)
class IncomingCall:
    """A GetPreferredAllocation as the kubelet sent it."""

    resource: ResourceName
    available: Ids
    must_include: Sequence[DeviceId]
    size: int
    served: Served
    start: CallStart
