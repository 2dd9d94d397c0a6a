"""Describes a GetPreferredAllocation call and its resource, so that the decider needs no gRPC types."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from numaplace.adapters.kubelet.podresources.poller import LiveList
from numaplace.core.model.names import DeviceId, Ids, ResourceName
from numaplace.core.placement.call import Resource

Choose = Callable[[Sequence[DeviceId], Sequence[DeviceId], int], Awaitable[Sequence[DeviceId] | None]]
"""Calls a vendor plugin's GetPreferredAllocation with the available ids, the must-include ids and the size.

The available ids must be distinct, and must contain the must-include ids. They are sent in the given order.
The response is not checked, and is ``None`` if the plugin has no preference. Raises ``PeerError`` if the call
fails or exceeds its time limit.
"""


class Served(Protocol):
    """A resource that numaplace serves. The module ``decider`` reads these properties anew for each call.

    ``facts`` has the resource's devices and settings. ``choose`` is ``None`` if the resource has no vendor
    plugin.
    """

    @property
    def facts(self) -> Resource: ...

    @property
    def choose(self) -> Choose | None: ...


@dataclass(frozen=True, slots=True)
class CallStart:
    """The time at which a call began, and a function that waits for the PodResources List requested then.

    ``live_list`` is ``None`` if no List was requested. ``is_only_resource`` says that none is needed, because
    the pod's turn shows that it requests no other devices.
    """

    at_seconds: float
    live_list: LiveList | None
    is_only_resource: bool = False


@dataclass(frozen=True, slots=True)
class IncomingCall:
    """The kubelet's request for one container, with the served resource and the start of the call.

    ``available`` is as the kubelet sent it, so it also contains the must-include ids.
    """

    resource: ResourceName
    available: Ids
    must_include: Sequence[DeviceId]
    size: int
    served: Served
    start: CallStart
