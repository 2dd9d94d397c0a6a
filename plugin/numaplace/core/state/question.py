"""The context of a GetPreferredAllocation call: the node's state and the probable requester."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from numaplace.core.model.names import IdsByResource, PodKey, ResourceName
from numaplace.core.model.podresources import ContainerUse, ids_by_resource
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.admission import UnderAdmission
from numaplace.core.state.attribution import Attribution
from numaplace.core.state.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class Requester:
    """The probable requester, and the mask of its container's NUMA nodes (0: unknown).

    ``container`` has the resources that it already holds; ``None`` if there are none, or they are unknown.
    """

    attribution: Attribution
    held: int = 0
    container: ContainerUse | None = None

    @property
    def devices(self) -> IdsByResource:
        """The devices that the container holds."""
        return _devices_of(self.container) if self.container else {}

    @property
    def pod_devices(self) -> Mapping[str, IdsByResource]:
        """The devices of the pod's listed containers, by name."""
        pod = self.attribution.admission.pod
        return {one.name: _devices_of(one) for one in pod.containers} if pod else {}

    @property
    def pod(self) -> PodKey | None:
        pod = self.attribution.admission.pod
        return pod.key if pod else None


def _devices_of(container: ContainerUse) -> IdsByResource:
    return {resource: frozenset(ids) for resource, ids in ids_by_resource(container.devices).items()}


NOBODY = Requester(Attribution(UnderAdmission()))


@dataclass(frozen=True, slots=True)
class Question:
    """The context of one call. ``requester`` is ``None`` if the List may be too old to contain the pod.

    ``rest`` has the other resources that the container still needs. It is a guess if the request is unknown.
    """

    topology: NumaTopology
    snapshot: Snapshot | None = None
    requester: Requester | None = None
    rest: Mapping[ResourceName, int] = field(default_factory=dict)
