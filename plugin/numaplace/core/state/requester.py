"""Describes the container for which the kubelet calls GetPreferredAllocation, so that the devices suit it.

The call names neither pod nor container. The daemon infers them (``NodeState.requester``), whereas the
simulator knows them. Each field has a default for the case that nothing is known.

For example, a container requests one GPU, one VF and four exclusive CPUs, and already has its GPU on NUMA
node 1. In the call for the VF, ``allocated`` has that GPU, ``allocated_mask`` is ``0b10``, ``pending`` has
the four CPUs, and ``requested`` has the names of all three resources.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.core.model.names import Amounts, IdsByResource, ResourceName
from numaplace.core.model.pod import Pod


@dataclass(frozen=True, slots=True, kw_only=True)
class Requester:
    """The resources that a container already has, and those that it still needs, at the time of one call."""

    pod: Pod | None = None
    container: str | None = None
    requested: frozenset[ResourceName] | None = None
    """The names of all resources that the container requests; ``None`` if its spec is not known."""
    pending: Amounts = frozendict()
    """The container's other requests, which the kubelet will allocate after this call.

    If the container's spec is not known, they are guessed from earlier containers.
    """
    allocated: IdsByResource = frozendict()
    """The devices that the container already has."""
    allocated_mask: int = 0
    """The NUMA nodes of those devices; 0 if there are none, or they are not known."""
    pod_allocated: Mapping[str, IdsByResource] = frozendict()
    """The devices that each container of the pod already has, by the container's name."""
    reusable: IdsByResource = frozendict()
    """The devices of the pod's init containers, which the kubelet passes on to the next containers."""
    cpu_mask: int = 0
    """The NUMA nodes from which the container will get its exclusive CPUs; 0 if none, or not known."""
    planned_masks: tuple[int, ...] = ()
    """The NUMA masks for the leading devices, if NRI's plan rules out others (``core.pinning.fewest``)."""
