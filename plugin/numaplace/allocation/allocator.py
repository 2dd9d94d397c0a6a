"""The fixed inputs of CPU and memory allocation: hardware, reservations and settings.

The managers are the kubelet's, reimplemented (``managers.cpu``, ``managers.memory``), with the kubelet's own
option names. Two things differ, so that no container is ever left without CPUs: reserved CPUs may be none,
and on each NUMA node ``shared_min`` CPUs always stay in the shared pool.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.decision.settings import PlacementSettings
from numaplace.engine.options import PLACEMENT_POLICIES
from numaplace.engine.policy import policy_for
from numaplace.errors import InputError
from numaplace.managers.cpu.assignment import take_by_topology_packed
from numaplace.managers.cpu.bits import cpus_of
from numaplace.managers.cpu.options import check_cpu_options, parse_cpu_options
from numaplace.managers.cpu.static import StaticCpuPolicy
from numaplace.managers.cpu.topology import CpuTopology
from numaplace.managers.memory.hints import capacity_of
from numaplace.managers.memory.machine import MachineMemory
from numaplace.managers.memory.policies import MemoryPolicy, NoneMemoryPolicy
from numaplace.managers.memory.static import StaticMemoryPolicy
from numaplace.model.names import MEMORY, Amounts, ResourceName
from numaplace.model.topology import NumaTopology

NO_MEMORY = MachineMemory({})

MEMORY_KEPT = 0.05
"""The share of each NUMA node's memory that is not given to containers: the kernel needs some."""


def kept_memory(sizes: Mapping[int, Amounts]) -> dict[int, dict[ResourceName, int]]:
    """Return each NUMA node's reserved memory in bytes, by type."""
    return {node: {MEMORY: int(amounts[MEMORY] * MEMORY_KEPT)} for node, amounts in sizes.items()}


@dataclass(frozen=True, slots=True)
class Allocator:
    """Make it with ``allocator_for``. ``kept_bits``: CPUs of the shared pool that are never given away."""

    topology: NumaTopology
    settings: PlacementSettings
    cpu: StaticCpuPolicy
    memory: MemoryPolicy
    kept_bits: int

    @property
    def shared_bits(self) -> int:
        """The CPUs of the shared pool while no container has exclusive ones."""
        return self.cpu.initial_state().default_bits

    @property
    def kept_cpus(self) -> frozenset[int]:
        return cpus_of(self.kept_bits)

    @property
    def always_shared_bits(self) -> int:
        """The CPUs that are in the shared pool whatever containers have; never none."""
        return self.kept_bits | self.shared_bits & self.cpu.reserved_bits


def allocator_for(
    topology: NumaTopology,
    cpus: CpuTopology,
    *,
    memory: MachineMemory = NO_MEMORY,
    settings: PlacementSettings,
) -> Allocator:
    """Return the allocator of a node. Without ``memory`` no container is bound to NUMA nodes' memory.

    Raises ``InputError`` (``OptionError`` for CPU options) with what is allowed: more NUMA nodes than
    ``max-allowable-numa-nodes``, unknown options, reserved CPUs that the machine lacks.
    """
    if settings.policy not in PLACEMENT_POLICIES:
        allowed = ", ".join(PLACEMENT_POLICIES)
        raise InputError(f"unknown placement policy {settings.policy.value!r} (allowed: {allowed})")
    policy_for(settings.policy, topology=topology, options=settings.options)
    options = parse_cpu_options(settings.cpu_options, alpha=True, beta=True)
    check_cpu_options(options, cpus, topology_manager_policy=settings.policy)
    reserved = settings.reserved_cpus
    policy = StaticCpuPolicy.reserving(cpus, options, count=len(reserved), reserved_cpus=reserved)
    return Allocator(
        topology=topology,
        settings=settings,
        cpu=policy,
        memory=StaticMemoryPolicy(memory, capacity_of(memory)) if memory.nodes else NoneMemoryPolicy(memory),
        kept_bits=_kept(policy, settings.shared_min),
    )


def _kept(policy: StaticCpuPolicy, shared_min: int) -> int:
    """Return the CPUs to keep in the shared pool beside the reserved ones that are in it.

    Siblings of reserved CPUs first, then the lowest. With ``full-pcpus-only`` whole cores: a core of which
    one CPU is kept could not be given away anyhow.
    """
    shared = policy.initial_state().default_bits
    kept = 0
    for bits in policy.topology.numa.values():
        kept |= _keep(policy, bits & shared, count=shared_min)
    if not kept and not shared & policy.reserved_bits:
        kept = _keep(policy, shared, count=1)
    return kept


def _keep(policy: StaticCpuPolicy, shared: int, *, count: int) -> int:
    free = shared & ~policy.reserved_bits
    missing = min(count - (shared & policy.reserved_bits).bit_count(), free.bit_count())
    if missing <= 0:
        return 0
    kept = take_by_topology_packed(policy.topology, free, wanted=missing)
    if policy.options.full_pcpus_only:
        kept = policy.topology.bits_of_cores_of(kept) & free
    return kept
