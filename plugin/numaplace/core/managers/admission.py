"""Admits one pod as the kubelet's Topology Manager does, by calling the device, CPU and memory managers.

Reimplements kubelet v1.37.2 ``cm/topologymanager``: ``scope_container.go``, ``scope_pod.go``,
``scope_none.go``, ``scope.go`` (``allocateAlignedResources``), and ``cm/admission/errors.go``
(``GetPodAdmitResult``). The managers are called in the order in which ``container_manager_linux.go`` adds
them: devices, CPUs, memory.

Feature gate ``PodLevelResourceManagers`` (alpha, off by default in 1.37) is assumed to be off.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from typing import Protocol

from numaplace.core.managers.node_fit import NODE_FULL_MESSAGE
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pod import Container, Pod, PodUid
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.merge import ProvidersHints
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions
from numaplace.core.topology_manager.policy import PolicyResult
from numaplace.core.topology_manager.policy import merge as merge_hints
from numaplace.util.errors import AllocationError

TOPOLOGY_AFFINITY_ERROR = "TopologyAffinityError"
TOPOLOGY_AFFINITY_MESSAGE = "Resources cannot be allocated with Topology locality"
UNEXPECTED_ADMISSION_ERROR = "UnexpectedAdmissionError"
OWN_REASONS = frozenset({"SMTAlignmentError"})
"""The managers' error reasons that appear unchanged in a pod's status.

Other reasons are reported as ``UnexpectedAdmissionError``.
"""

_MANAGER_REASONS = frozenset({TOPOLOGY_AFFINITY_ERROR, UNEXPECTED_ADMISSION_ERROR, *OWN_REASONS})
_SHARED_REASONS = frozenset({"OutOfcpu", "OutOfmemory"})
"""Rejection reasons that do not show which check has rejected the pod.

The node-wide check of requests (``node_fit``) gives them. From kubelet 1.38, the CPU and memory managers give
them too.
"""

REJECTION_REASONS = _MANAGER_REASONS | _SHARED_REASONS
"""The reasons for which ``is_manager_rejection`` can be true."""

NO_AFFINITY = Hint(None, preferred=False)
"""The hint that managers get under policy ``none``, where the Topology Manager computes no affinity."""

Hints = Mapping[ResourceName, Sequence[Hint] | None]


class Scope(StrEnum):
    """``topologyManagerScope``."""

    CONTAINER = "container"
    POD = "pod"


class ResourcePolicy[S](Protocol):
    """The CPU or memory manager's policy. ``S`` is immutable, so a failed ``allocate`` changes nothing."""

    def initial_state(self) -> S: ...

    def container_hints(self, state: S, pod: Pod, container: Container) -> Hints: ...

    def pod_hints(self, state: S, pod: Pod) -> Hints: ...

    def allocate(self, state: S, pod: Pod, container: Container, affinity: Hint) -> S:
        """Return the state with the container's resources allocated, or raise ``AllocationError``."""

    def remove(self, state: S, pod: PodUid, container: str) -> S: ...


class HintProvider(Protocol):
    """A resource manager with its current state; ``allocate`` changes it, or raises ``AllocationError``."""

    def container_hints(self, pod: Pod, container: Container) -> Hints: ...

    def pod_hints(self, pod: Pod) -> Hints: ...

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None: ...


Merge = Callable[[ProvidersHints], PolicyResult]
"""A function that merges the managers' hints, as one Topology Manager policy does on this node."""


def merge_of(policy: PolicyName, topology: NumaTopology, options: PolicyOptions) -> Merge | None:
    """Return the policy's merge on this node; ``None`` for policy ``none``."""
    if policy is PolicyName.NONE:
        return None
    return partial(merge_hints, policy, topology=topology, options=options)


@dataclass(frozen=True, slots=True)
class Decision:
    """What the Topology Manager decided for a container, or for the pod (``container`` is empty)."""

    container: str
    hints: ProvidersHints
    result: PolicyResult


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a pod's admission, with the kubelet's reason and message if the pod is rejected.

    ``affinities`` holds the hint that each container was allocated with, in the order of admission. If an
    allocation fails, the failed container is the last entry, and ``error`` is the manager's exception.
    """

    admitted: bool
    reason: str = ""
    message: str = ""
    decisions: tuple[Decision, ...] = ()
    affinities: Mapping[str, Hint] = frozendict()
    error: AllocationError | None = field(default=None, compare=False)


def is_manager_rejection(reason: str, message: str) -> bool:
    """Return whether a pod's status shows a rejection by the Topology Manager or a resource manager."""
    if reason in _SHARED_REASONS:
        return bool(message) and NODE_FULL_MESSAGE not in message
    return reason in _MANAGER_REASONS


def admit(
    pod: Pod, providers: Sequence[HintProvider], *, merge: Merge | None, scope: Scope = Scope.CONTAINER
) -> Outcome:
    """Admit a pod. ``merge`` is ``None`` under policy ``none``: no hints are collected then."""
    decisions: list[Decision] = []
    affinities: dict[str, Hint] = {}

    def rejected(reason: str, message: str, error: AllocationError | None = None) -> Outcome:
        return Outcome(
            admitted=False,
            reason=reason,
            message=message,
            decisions=tuple(decisions),
            affinities=affinities,
            error=error,
        )

    affinity = NO_AFFINITY
    if merge is not None and scope is Scope.POD:
        decision = _decide("", [one.pod_hints(pod) for one in providers], merge)
        decisions.append(decision)
        if not decision.result.admit:
            return rejected(TOPOLOGY_AFFINITY_ERROR, TOPOLOGY_AFFINITY_MESSAGE)
        affinity = decision.result.hint
    for container in pod.in_order:
        if merge is not None and scope is Scope.CONTAINER:
            hints = [one.container_hints(pod, container) for one in providers]
            decision = _decide(container.name, hints, merge)
            decisions.append(decision)
            if not decision.result.admit:
                return rejected(TOPOLOGY_AFFINITY_ERROR, TOPOLOGY_AFFINITY_MESSAGE)
            affinity = decision.result.hint
        affinities[container.name] = affinity
        try:
            for provider in providers:
                provider.allocate(pod, container, affinity)
        except AllocationError as error:
            if error.out_of:
                return rejected(f"OutOf{error.out_of}", str(error), error)
            if error.reason in OWN_REASONS:
                return rejected(error.reason, str(error), error)
            message = f"Allocate failed due to {error}, which is unexpected"
            return rejected(UNEXPECTED_ADMISSION_ERROR, message, error)
    return Outcome(admitted=True, decisions=tuple(decisions), affinities=affinities)


def _decide(container: str, hints: Sequence[Hints], merge: Merge) -> Decision:
    return Decision(container, hints, merge(hints))
