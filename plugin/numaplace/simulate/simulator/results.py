"""The results of a run, as values."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from numaplace.core.managers.admission import Decision
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.placement.pairs import Pair
from numaplace.core.placement.reasons import Placement
from numaplace.core.prediction.harm import Prediction
from numaplace.core.steering.decision import SteeringDecision
from numaplace.core.topology_manager.compare import Rule
from numaplace.core.topology_manager.hint import Hint


@dataclass(frozen=True, slots=True)
class HeldDevices:
    """Devices of one resource in natural order, and the NUMA nodes of each."""

    ids: tuple[DeviceId, ...]
    nodes_of_each: tuple[tuple[int, ...], ...]

    @property
    def nodes(self) -> tuple[int, ...]:
        return tuple(sorted({node for nodes in self.nodes_of_each for node in nodes}))


@dataclass(frozen=True, slots=True)
class ContainerResult:
    """What one container got, right after its pod's admission; nothing in a refused pod.

    ``affinity`` is the Topology Manager's mask, None for no preference. ``structural`` is the mask without
    scores, ``rule`` what decided, ``candidates`` the merged hints that competed, by rising mask; under the
    Topology Manager's policy ``none`` they are the plugin's first placement, if it made one. ``pairs`` are
    those of its devices whose place on the PCI bus is known, whoever has chosen them. ``lacking`` says what
    the container runs without, where numaplace gives CPUs and memory. ``variables`` are its
    ``NUMAPLACE_GPU_*`` variables. The vendors' plugins of the resources ``with_preference`` choose devices
    also without numaplace.
    """

    name: str
    affinity: int | None = None
    preferred: bool = False
    structural: int | None = None
    rule: Rule | None = None
    candidates: tuple[Hint, ...] = ()
    cpus: frozenset[int] = frozenset()
    cpu_nodes: tuple[int, ...] = ()
    memory: tuple[MemoryBlock, ...] = ()
    devices: Mapping[ResourceName, HeldDevices] = field(default_factory=dict)
    placements: Mapping[ResourceName, Placement] = field(default_factory=dict)
    pairs: tuple[Pair, ...] = ()
    lacking: tuple[str, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict)
    with_preference: frozenset[ResourceName] = frozenset()

    @property
    def numa_nodes(self) -> tuple[int, ...]:
        """Where its CPUs, memory and devices are, which need not be where it was aligned to.

        A device that is near several NUMA nodes is wherever the rest is, if that is one of them.
        """
        each = [nodes for held in self.devices.values() for nodes in held.nodes_of_each]
        touched = {*self.cpu_nodes, *(nodes[0] for nodes in each if len(nodes) == 1)}
        touched.update(node for block in self.memory if block.size_bytes for node in block.nodes)
        home = touched or set(() if self.affinity is None else nodes_of(self.affinity))
        for nodes in each:
            touched = touched | (home.intersection(nodes) or set(nodes))
        return tuple(sorted(touched))


@dataclass(frozen=True, slots=True)
class Steered:
    """What the plugin published before a decision of the Topology Manager.

    The decision is for ``container``, or for the whole pod (empty), which asks for ``resources``. ``stock``
    is what a kubelet does that sees all topology; None if nothing of these resources is withheld.
    """

    container: str
    decision: SteeringDecision
    resources: tuple[ResourceName, ...] = ()
    stock: Prediction | None = None


@dataclass(frozen=True, slots=True)
class Created:
    """A pod was created: admitted, or refused with the kubelet's reason.

    ``steering`` are the sets that were published, in their order; empty without steering.
    """

    step: int
    pod: str
    admitted: bool
    reason: str
    message: str
    containers: tuple[ContainerResult, ...]
    decisions: tuple[Decision, ...] = ()
    steering: tuple[Steered, ...] = ()


@dataclass(frozen=True, slots=True)
class Deleted:
    """A pod was deleted; ``held`` is false for one that had been refused."""

    step: int
    pod: str
    held: bool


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

    A device of two NUMA nodes counts on both. CPU and memory are there if their manager allocates.
    """

    id: int
    allocatable: Mapping[ResourceName, int]
    allocated: Mapping[ResourceName, int]

    def free(self, resource: ResourceName) -> int:
        """Return what is left; negative while unhealthy devices are held."""
        return self.allocatable.get(resource, 0) - self.allocated.get(resource, 0)
