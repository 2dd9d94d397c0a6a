"""The emulator's input (node, pods, faults) and output (admissions, calls)."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from numaplace.core.managers.admission import Scope
from numaplace.core.model.device import ContainerEdits
from numaplace.core.model.names import DeviceId, PodKey, ResourceName
from numaplace.core.model.pod import ContainerKind
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions

KubeletMethod = Literal["List", "Get", "GetAllocatableResources", "ListPods"]
"""Calls of the PodResources API, and of the Pods API."""


@dataclass(frozen=True, slots=True)
class EmulatedNode:
    """The emulated machine, and the settings of its kubelet.

    The amounts of memory and hugepages are keyed by NUMA node id. ``reserved_cpus`` are not allocatable.

    ``memory_bytes`` includes the hugepages, as a NUMA node's ``MemTotal`` does.

    ``static_cpus`` and ``static_memory`` stand for the kubelet's CPU manager policy ``static`` and memory
    manager policy ``Static``. Without them, PodResources shows no CPUs and no memory. If there is a
    ``topology_policy``, the Topology Manager decides each container's NUMA affinity. Otherwise the caller of
    ``KubeletEmulator.admit`` may pass the affinity.
    """

    topology: NumaTopology
    memory_bytes: Mapping[int, int] = frozendict()
    hugepages_bytes: Mapping[ResourceName, Mapping[int, int]] = frozendict()
    reserved_cpus: frozenset[int] = frozenset()
    static_cpus: bool = True
    static_memory: bool = True
    topology_policy: PolicyName | None = None
    scope: Scope = Scope.CONTAINER
    options: PolicyOptions = field(default_factory=PolicyOptions)


@dataclass(frozen=True, slots=True)
class ContainerSpec:
    """One container. ``cpus`` is the number of exclusive CPUs that it requests.

    An init container with the ``restart_policy`` "Always" is a sidecar.
    """

    name: str
    devices: Mapping[ResourceName, int] = frozendict()
    cpus: int = 0
    memory_bytes: int = 0
    hugepages_bytes: Mapping[ResourceName, int] = frozendict()
    restart_policy: Literal["", "Always"] = ""


@dataclass(frozen=True, slots=True)
class PodSpec:
    """One pod. Init containers, sidecars among them, are admitted before the containers.

    Set ``uid`` if the pod also exists at an API server, and so has a UID already. If ``uid`` is empty, the
    emulator generates a UID. ``controller_kind`` is the kind of the pod's controller, if it has one.
    """

    namespace: str
    name: str
    containers: tuple[ContainerSpec, ...]
    init_containers: tuple[ContainerSpec, ...] = ()
    annotations: Mapping[str, str] = frozendict()
    uid: str = ""
    controller_kind: str = ""

    @property
    def key(self) -> PodKey:
        return (self.namespace, self.name)

    @property
    def in_admission_order(self) -> tuple[tuple[ContainerSpec, ContainerKind], ...]:
        """All containers with their kinds, in the order in which the kubelet admits them."""
        init = tuple(
            (one, ContainerKind.SIDECAR if one.restart_policy == "Always" else ContainerKind.INIT)
            for one in self.init_containers
        )
        return init + tuple((one, ContainerKind.APP) for one in self.containers)


@dataclass(frozen=True, slots=True)
class RateLimit:
    """A token bucket over all PodResources calls of the node."""

    per_second: float
    burst: int


KUBELET_RATE_LIMIT = RateLimit(per_second=100, burst=10)
"""The rate limit of every released kubelet.

The emulator has no rate limit by default, so that runs can be repeated.
"""


@dataclass(frozen=True, slots=True)
class Faults:
    """How the PodResources and Pods APIs misbehave.

    Both mappings have the name of a method as their key. ``errors`` has the name of the gRPC status code with
    which the method fails, and ``delays_seconds`` has the delay before its response.
    """

    errors: Mapping[KubeletMethod, str] = frozendict()
    delays_seconds: Mapping[KubeletMethod, float] = frozendict()
    rate_limit: RateLimit | None = None


@dataclass(frozen=True, slots=True)
class Limits:
    """How long the emulator waits for a plugin's socket at Register, and for the response to a call.

    A real kubelet also waits 10 s for the socket. It has no timeout for responses. The emulator does have a
    timeout, so that a test cannot hang.
    """

    dial_seconds: float = 10.0
    call_seconds: float = 30.0


NO_FAULTS = Faults()
DEFAULT_LIMITS = Limits()


@dataclass(frozen=True, slots=True)
class Call:
    """One call to a plugin during an admission.

    For GetPreferredAllocation, ``available``, ``must_include`` and ``size`` are those of the request, with
    the ids sorted. ``answer`` has the ids of the response, in its order.

    For Allocate, ``answer`` has the sorted ids that the kubelet chose, and ``size`` their number.
    ``available`` and ``must_include`` are empty.

    ``error`` is the name of the gRPC status code if the call failed. ``seconds`` is how long the kubelet
    waited.
    """

    method: Literal["GetPreferredAllocation", "Allocate"]
    pod: PodKey
    container: str
    resource: ResourceName
    available: tuple[DeviceId, ...] = ()
    must_include: tuple[DeviceId, ...] = ()
    size: int = 0
    answer: tuple[DeviceId, ...] = ()
    error: str = ""
    seconds: float = field(default=0.0, compare=False)


@dataclass(frozen=True, slots=True)
class AdmissionResult:
    """The outcome of one pod's admission. ``uid`` is the pod's UID.

    ``containers`` holds the sorted device ids by container and resource. ``edits`` holds the Allocate
    responses, also by container and resource. Init containers are included. ``reason`` and ``message`` are
    empty if the pod was admitted. For a rejected pod, the result shows what its containers had received
    before the rejection.
    """

    admitted: bool
    uid: str = ""
    reason: str = ""
    message: str = ""
    calls: tuple[Call, ...] = ()
    containers: Mapping[str, Mapping[ResourceName, tuple[DeviceId, ...]]] = frozendict()
    edits: Mapping[str, Mapping[ResourceName, ContainerEdits]] = frozendict()
    cpus: Mapping[str, frozenset[int]] = frozendict()
    memory: Mapping[str, tuple[MemoryBlock, ...]] = frozendict()


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A connected plugin. ``primary`` is true if the kubelet calls this plugin for the resource."""

    resource: ResourceName
    socket_path: str
    preferred_allocation: bool
    primary: bool


@dataclass(frozen=True, slots=True)
class Registration:
    """A Register call. If it was rejected, ``problem`` says why."""

    resource: ResourceName
    endpoint: str
    version: str
    problem: str = ""
