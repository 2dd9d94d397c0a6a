"""What the parts of a resource work with."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Set
from dataclasses import dataclass
from typing import Protocol

from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.checkpoint import Checkpoint
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import DeviceBlock
from numaplace.core.placement.settings import PlacementSettings
from numaplace.daemon.node_state import NodeStateHolder
from numaplace.daemon.preference.decider import Decider
from numaplace.daemon.resources.front import KubeletFacts
from numaplace.daemon.resources.other_plugin import OtherPlugins
from numaplace.metrics.metrics import Metrics
from numaplace.util.logs import EventLog


class ResourceSteering(Protocol):
    """What a service reports to steering (``daemon.features.steering.controller``)."""

    @property
    def acts(self) -> bool:
        """Whether Allocate's answer has to wait for ``deliver_next``; ``granted`` will do if not."""

    def preference_requested(self, resource: ResourceName) -> bool:
        """Note a GetPreferredAllocation call; return whether its decision needs a live List."""

    def preferred(self, resource: ResourceName, ids: Collection[DeviceId]) -> None: ...

    def granted(self, resource: ResourceName, ids: Collection[DeviceId]) -> None: ...

    async def deliver_next(
        self, resource: ResourceName, ids: Collection[DeviceId], *, since_seconds: float
    ) -> None: ...

    def lost_alignment(self, resource: ResourceName) -> bool: ...

    def reset(self) -> None: ...

    def kubelet_lost(self) -> None: ...


class Variables(Protocol):
    """Tells containers their placement (``daemon.features.variables``)."""

    async def added_to(
        self, allocation: Awaitable[pb.AllocateResponse], call: DeviceBlock
    ) -> pb.AllocateResponse:
        """Return the reply with variables, before the grant is noted. Raises only the errors of the reply."""


@dataclass(frozen=True, slots=True)
class ResourceContext:
    """Shared by all resources of a node. ``clock`` is monotonic, in seconds.

    ``external`` returns the resources that another process supplies: their ids may be any. ``checkpoint`` is
    the kubelet's. ``on_accepted`` is called after each registration that the kubelet has accepted.
    ``before_first`` is awaited before the first registration.
    """

    node_state: NodeStateHolder
    decider: Decider
    steering: ResourceSteering
    others: OtherPlugins
    directories: DirectoryWatch
    metrics: Metrics
    log: EventLog
    clock: Callable[[], float]
    external: Callable[[], Set[ResourceName]] = frozenset
    checkpoint: Checkpoint | None = None
    on_accepted: Callable[[], None] = lambda: None
    before_first: Callable[[], Awaitable[None]] | None = None
    variables: Variables | None = None
    kubelet: KubeletFacts | None = None


@dataclass(frozen=True, slots=True)
class ResourceSettings:
    """What a reload may change while a resource is served."""

    decision: PlacementSettings
    rescan_interval_seconds: float
    exclude_topology: bool = False
