"""The data types for the results of a simulated scenario.

To *steer* is to publish some devices without their NUMA nodes, so that the kubelet chooses other NUMA nodes
(``core.steering``).
"""

from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.core.managers.admission import Decision
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import DeviceId, PodKey, ResourceName
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.placement.pairs import Pair
from numaplace.core.placement.reasons import Placement
from numaplace.core.prediction.harm import Prediction
from numaplace.core.steering.decision import SteeringDecision
from numaplace.core.topology_manager.compare import Rule
from numaplace.core.topology_manager.hint import Hint
from numaplace.simulate.simulator.ranking import Ranking


@dataclass(frozen=True, slots=True)
class HeldDevices:
    """Devices of one resource in natural order, and the NUMA nodes of each."""

    ids: tuple[DeviceId, ...]
    nodes_of_each: tuple[tuple[int, ...], ...]

    @property
    def nodes(self) -> tuple[int, ...]:
        return tuple(sorted({*nodes for nodes in self.nodes_of_each}))


@dataclass(frozen=True, slots=True)
class ContainerResult:
    """A container's allocations right after its pod's admission. They are empty if the pod was rejected.

    ``affinity`` is the Topology Manager's mask, or ``None`` for no preference. ``structural`` is the mask
    that would be chosen if no allocation strategy scored the NUMA nodes. ``rule`` is the comparison rule by
    which the chosen hint won. ``candidates`` are the merged hints that were compared, in the order of their
    masks. Under the Topology Manager's policy ``none``, these fields describe how numaplace chose the
    devices. They come from the container's first GetPreferredAllocation call in which a rule decided.

    ``pairs`` are the container's pairs of devices, such as a GPU and a NIC, whichever component chose them.
    Devices without a known PCI path form no pairs. ``lacking`` names the resources that the container did not
    get, if numaplace assigns CPUs and memory. ``variables`` are its ``NUMAPLACE_GPU_*`` variables.
    ``with_preference`` are the resources whose vendor plugins choose devices even without numaplace.
    ``unbound_memory`` is true if it has ``memory`` that is only counted (``nri.memory: prefer``).
    ``shared_cpus`` are the CPUs on which it starts under ``nri.mode: exclusive``, if it has no ``cpus``.
    """

    name: str
    affinity: int | None = None
    preferred: bool = False
    structural: int | None = None
    rule: Rule | None = None
    candidates: tuple[Hint, ...] = ()
    cpus: frozenset[int] = frozenset()
    cpu_nodes: tuple[int, ...] = ()
    shared_cpus: frozenset[int] = frozenset()
    memory: tuple[MemoryBlock, ...] = ()
    unbound_memory: bool = False
    devices: Mapping[ResourceName, HeldDevices] = frozendict()
    placements: Mapping[ResourceName, Placement] = frozendict()
    pairs: tuple[Pair, ...] = ()
    lacking: tuple[str, ...] = ()
    variables: Mapping[str, str] = frozendict()
    with_preference: frozenset[ResourceName] = frozenset()

    @property
    def numa_nodes(self) -> tuple[int, ...]:
        """The NUMA nodes of its CPUs, memory and devices, which may differ from its ``affinity``.

        A device can belong to several NUMA nodes. If the container's other resources are on some of these
        NUMA nodes, the device adds no further NUMA node. Otherwise all of the device's NUMA nodes count.
        """
        each = [*held.nodes_of_each for held in self.devices.values()]
        touched = {*self.cpu_nodes, *(nodes[0] for nodes in each if len(nodes) == 1)}
        touched.update(node for block in self.memory if block.size_bytes for node in block.nodes)
        home = touched or set(() if self.affinity is None else nodes_of(self.affinity))
        for nodes in each:
            touched = touched | (home.intersection(nodes) or set(nodes))
        return tuple(sorted(touched))

    def had_no_choice(self, resource: ResourceName) -> bool:
        """Return whether the Topology Manager left numaplace one set of NUMA nodes for the resource."""
        return self.affinity is not None and self.placements[resource].choice.rule is Rule.ONLY_CANDIDATE


@dataclass(frozen=True, slots=True)
class Steered:
    """The steering decision that was published before one decision of the Topology Manager.

    The Topology Manager's decision is for ``container``, or for the whole pod if ``container`` is empty.
    ``resources`` are the requested resources. ``stock`` is the result that the kubelet would reach without
    steering, or ``None`` if steering hides no topology of these resources. ``unsteerable`` says why steering
    can never act on this request, and is empty if it can. ``ranking`` is ``None`` if numaplace applies no
    strategy to the request, or if no requested resource has a hint.
    """

    container: str
    decision: SteeringDecision
    resources: tuple[ResourceName, ...] = ()
    stock: Prediction | None = None
    unsteerable: str = ""
    ranking: Ranking | None = None


@dataclass(frozen=True, slots=True)
class Moved:
    """Running ``containers`` whose shared CPUs a step has changed to ``cpus``."""

    cpus: frozenset[int]
    containers: tuple[tuple[PodKey, str], ...]


@dataclass(frozen=True, slots=True)
class Created:
    """A pod was created, and was either admitted or rejected with the kubelet's reason.

    ``steering`` has the published steering decisions in their order. It is empty without steering.
    """

    step: int
    pod: str
    admitted: bool
    reason: str
    message: str
    containers: tuple[ContainerResult, ...]
    decisions: tuple[Decision, ...] = ()
    steering: tuple[Steered, ...] = ()
    moved: tuple[Moved, ...] = ()


@dataclass(frozen=True, slots=True)
class Deleted:
    """A pod was deleted. ``held`` is false if the pod had been rejected, and so held no resources."""

    step: int
    pod: str
    held: bool
    moved: tuple[Moved, ...] = ()


@dataclass(frozen=True, slots=True)
class HealthChanged:
    """Devices turned unhealthy or healthy."""

    step: int
    resource: ResourceName
    ids: tuple[DeviceId, ...]
    healthy: bool


StepResult = Created | Deleted | HealthChanged


@dataclass(frozen=True, slots=True)
class NodeUse:
    """One NUMA node: allocatable and allocated CPUs, bytes and devices by resource.

    A device with two NUMA nodes counts on both. CPUs and memory appear only if their manager assigns them.
    """

    id: int
    allocatable: Mapping[ResourceName, int]
    allocated: Mapping[ResourceName, int]

    def free(self, resource: ResourceName) -> int:
        """Return the free amount. It can be negative while containers hold unhealthy devices."""
        return self.allocatable.get(resource, 0) - self.allocated.get(resource, 0)
