"""Builds the policies of the kubelet's Topology, CPU and memory managers from a scenario's settings."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from numaplace.core.managers.admission import Merge, merge_of
from numaplace.core.managers.cpu.policy import CpuPolicy, NoneCpuPolicy
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.managers.memory.policies import MEMORY_POLICIES, MemoryPolicy
from numaplace.core.managers.memory.reserved import reserved_memory
from numaplace.core.managers.node_fit import NodeFit
from numaplace.core.model.names import MEMORY, ResourceName, Strategy
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.allocator import Allocator, allocator_for, assignable_memory
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions
from numaplace.core.topology_manager.policy import policy_for
from numaplace.simulate.scenario.records import Enforcement, Machine, Scenario, ScenarioKubelet
from numaplace.simulate.simulator.machine import (
    cpu_topology,
    node_fit,
    numa_topology,
    reserved_memory_bytes,
)
from numaplace.util.errors import InputError, ScenarioError


@dataclass(frozen=True, slots=True)
class Managers:
    """The policies of one node. ``merge`` is None under the Topology Manager's policy ``none``.

    ``allocator`` is set if numaplace assigns CPUs and memory through NRI. The kubelet's managers then do
    nothing, and ``cpu``, ``memory`` and ``options`` are numaplace's.
    """

    topology: NumaTopology
    options: PolicyOptions
    merge: Merge | None
    cpu: CpuPolicy
    memory: MemoryPolicy
    fit: NodeFit
    allocator: Allocator | None = None


def managers_for(scenario: Scenario) -> Managers:
    """Return the policies. If a real kubelet would not start, raise ``ScenarioError`` with all reasons."""
    settings, machine = scenario.kubelet, scenario.machine
    topology = numa_topology(machine)
    if scenario.enforcement is Enforcement.NRI:
        return _pinning(scenario, topology)
    problems = _Problems(settings)
    options = problems.attempt("topologyManagerPolicyOptions", settings.policy_options, PolicyOptions())
    if scenario.enforcement is Enforcement.KUBELET:
        if options.strategy is not Strategy.NONE:
            problems.found.append(
                f"{scenario.enforcement_place}: placement.enforcement: the strategy is already set in the "
                "kubelet's topologyManagerPolicyOptions: remove it there, or set enforcement: off"
            )
        options = replace(options, strategy=scenario.placement.strategy, weights=scenario.placement.weights)
    merge = problems.attempt("topologyManagerPolicy", lambda: _merge(settings, topology, options), None)
    no_cpus: CpuPolicy = NoneCpuPolicy()
    cpu = problems.attempt("cpuManagerPolicy", lambda: _cpu(settings, machine), no_cpus)
    memory = problems.attempt("memoryManagerPolicy", lambda: _memory(settings, machine), None)
    if problems.found or memory is None:
        raise ScenarioError(tuple(problems.found))
    return Managers(topology, options, merge, cpu, memory, node_fit(settings, machine))


def _pinning(scenario: Scenario, topology: NumaTopology) -> Managers:
    """Return the policies with which numaplace itself assigns CPUs and memory through NRI.

    Raises ``ScenarioError`` if any of the kubelet's managers is enabled too.
    """
    settings, machine, placement = scenario.kubelet, scenario.machine, scenario.placement
    place = f"{scenario.enforcement_place}: placement.enforcement"
    enabled = {
        "topologyManagerPolicy": settings.policy is not PolicyName.NONE,
        "cpuManagerPolicy": settings.cpu_policy != "none",
        "memoryManagerPolicy": settings.memory_policy != "None",
    }
    if any(enabled.values()):
        names = ", ".join(name for name, given in enabled.items() if given)
        raise ScenarioError((f"{place}: nri is for kubelets that pin and align nothing: remove {names}",))
    sizes = {node.id: node.sizes for node in machine.numa_nodes}
    try:
        allocator = allocator_for(
            topology,
            cpu_topology(machine),
            memory=assignable_memory(sizes, placement),
            settings=replace(placement, reserved_cpus=placement.reserved_cpus or settings.reservation.cpus),
            reserved_millicores=settings.reservation.millicores,
        )
    except InputError as error:
        raise ScenarioError(tuple(f"{place}: nri: {line}" for line in str(error).splitlines())) from error
    fit = node_fit(settings, machine)
    return Managers(topology, placement.options, None, allocator.cpu, allocator.memory, fit, allocator)


def _check_reserved(reserved: Mapping[int, Mapping[ResourceName, int]], machine: Machine) -> None:
    """Reject a reservation above a NUMA node's memory.

    The kubelet's unsigned numbers would wrap around, and it would see nearly unlimited memory.
    """
    for node in machine.numa_nodes:
        in_hugepages = sum(size for type_, size in node.sizes.items() if type_ != MEMORY)
        for type_, kept in reserved[node.id].items():
            size_bytes = node.sizes.get(type_, 0) - (in_hugepages if type_ == MEMORY else 0)
            if kept > size_bytes:
                raise InputError(
                    f"reservedMemory of NUMA node {node.id}: {type_}: the node has {size_bytes} bytes"
                )


class _Problems:
    def __init__(self, settings: ScenarioKubelet) -> None:
        self.found: list[str] = []
        self._places = settings.places

    def attempt[T](self, key: str, make: Callable[[], T], default: T) -> T:
        try:
            return make()
        except InputError as error:
            place = self._places.get(key, "")
            prefix = f"{place}: kubelet.{key}: " if place else "kubelet: "
            self.found.extend(prefix + line for line in str(error).splitlines())
            return default


def _merge(settings: ScenarioKubelet, topology: NumaTopology, options: PolicyOptions) -> Merge | None:
    return merge_of(policy_for(settings.policy, topology=topology, options=options), topology, options)


def _cpu(settings: ScenarioKubelet, machine: Machine) -> CpuPolicy:
    if settings.cpu_policy == "none" and not settings.cpu_options:
        return NoneCpuPolicy()
    return settings.reservation.cpu_policy(settings, cpu_topology(machine))


def _memory(settings: ScenarioKubelet, machine: Machine) -> MemoryPolicy | None:
    sizes = {node.id: node.sizes for node in machine.numa_nodes}
    reserved: dict[int, dict[ResourceName, int]] = {}
    if settings.memory_policy != "None":
        reservation = reserved_memory_bytes(settings, machine)
        reserved = reserved_memory(
            settings.reservation.numa_memory, nodes=machine.ids, reservation=reservation
        )
        _check_reserved(reserved, machine)
    return MEMORY_POLICIES[settings.memory_policy](machine_memory(sizes, reserved), settings.minor)
