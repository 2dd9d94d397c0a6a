"""The inputs of one decision: the kubelet's call, and the node at that time."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from numaplace.core.model.located import NOT_LOCATED, LocatedResources
from numaplace.core.model.names import (
    Chooser,
    DeviceId,
    Ids,
    ResourceName,
)
from numaplace.core.model.sharing import Sharing
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.candidates import Fitting
from numaplace.core.placement.index import DeviceIndex
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.state.requester import Requester
from numaplace.core.state.snapshot import Snapshot
from numaplace.util.deadline import Interrupt, never


@dataclass(frozen=True, slots=True)
class Resource:
    """One served resource. ``has_preference``: a vendor's plugin answers GetPreferredAllocation for it."""

    index: DeviceIndex
    settings: PlacementSettings
    has_preference: bool = False
    sharing: Sharing = NOT_LOCATED.sharing

    @property
    def leads(self) -> bool:
        """Whether its devices may end up anywhere, so that a container's other devices have to follow."""
        return self.settings.chooser is Chooser.VENDOR and bool(self.has_preference or self.sharing.card)


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """The node at the time of a call. ``freed_at`` returns when a resource's free devices became free."""

    topology: NumaTopology
    snapshot: Snapshot | None
    located: LocatedResources
    resources: Mapping[ResourceName, Resource]
    freed_at: Callable[[ResourceName], Mapping[DeviceId, float]]
    interrupt: Interrupt = never

    def masks(self, resource: ResourceName) -> Mapping[DeviceId, int]:
        """Return the NUMA mask of each device, also for a resource that another plugin serves."""
        if resource in self.resources:
            return self.resources[resource].index.mask
        state = None if self.snapshot is None else self.snapshot.device_states.get(resource)
        return {} if state is None else state.table.healthy


@dataclass(frozen=True, slots=True)
class DeviceRequest:
    """The kubelet's call, and the container behind it as far as it is known.

    ``available`` is free of ``must_include``.
    ``within`` is the mask of the NUMA nodes that a strict policy confines it to; 0 for any. ``free_cpus``
    count by NUMA node, if exclusive CPUs follow the devices. ``fitting`` is the result of ``fitting_masks``,
    if the caller has it. A predicted call has the Topology Manager's ``affinity`` of the real one.
    """

    resource: ResourceName
    available: Ids
    must_include: tuple[DeviceId, ...]
    size: int
    requester: Requester = field(default_factory=Requester)
    strict_mask: int = 0
    affinity: int | None = None
    free_cpus: Mapping[int, int] = field(default_factory=dict)
    fitting: Fitting | None = None
