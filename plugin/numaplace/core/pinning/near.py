"""Takes a container's exclusive CPUs from the NUMA nodes of its leading devices.

The *leading* devices are the container's GPUs, or all its devices if it has no GPU. The CPUs are divided
among these devices, and each device's share comes from that device's NUMA node. If those NUMA nodes have too
few free CPUs, the missing CPUs come from the nearest other NUMA nodes of the plan's affinity. numaplace's
port of the kubelet's CPU manager (``core.managers``) then chooses the CPUs within each NUMA node.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.cpu.static import exclusive_cpus
from numaplace.core.managers.kubelet import StatefulProvider
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.devices import PlannedDevices
from numaplace.core.pinning.ledger import Ledger, cpu_state
from numaplace.core.topology_manager.hint import Hint


def free_cpus(allocator: Allocator, ledger: Ledger, pod: Pod) -> dict[int, int]:
    """Count by NUMA node the CPUs that a pod under admission can get.

    The result is empty if the settings do not tell numaplace to take CPUs from the devices' NUMA nodes.
    """
    if not allocator.settings.cpus_follow:
        return {}
    free = usable_cpus(allocator, cpu_state(allocator, ledger.released(pod.uid)).default_bits)
    return {node: (free & bits).bit_count() for node, bits in allocator.cpu.topology.numa.items()}


class NearCpus(StatefulProvider[CpuState]):
    """The CPU manager for ``core.pinning.plan``. It divides a container's CPUs among its leading devices.

    If the pod's ``home`` (see ``plan``) is too small, its NUMA nodes lead a container without devices.
    """

    def __init__(self, allocator: Allocator, devices: PlannedDevices | None, *, home: int) -> None:
        super().__init__(allocator.cpu)
        self._allocator, self._devices, self._home = allocator, devices, home

    def _leaders(self, container: Container, affinity: Hint) -> Counter[int]:
        leaders = self._devices.leaders(container) if self._devices else Counter[int]()
        return leaders or Counter(() if affinity.mask == self._home else nodes_of(self._home))

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        state, cpu, key = self.state, self._allocator.cpu, (pod.uid, container.name)
        wanted, reusable = exclusive_cpus(pod, container), state.reusable(pod.uid)
        available = usable_cpus(self._allocator, cpu.available_bits(state) | reusable)
        can_assign = 0 < wanted <= available.bit_count() and key not in state.assigned_bits
        if not can_assign or not (leaders := self._leaders(container, affinity)):
            super().allocate(pod, container, affinity)
            return
        cpu.check_smt_alignment(state, wanted)
        free = {node: available & bits for node, bits in cpu.topology.numa.items()}
        bits = 0
        shares = divide_cpus(
            self._allocator,
            wanted,
            leaders=leaders,
            free_bits=available,
            contested=self._devices.contested if self._devices else 0,
            within=affinity.mask or 0,
        )
        for node, count in shares.items():
            on_node = replace(state, default_bits=free[node])
            bits |= cpu.choose(on_node, count, 1 << node, reusable=reusable & free[node])
        leave = container.kind is ContainerKind.INIT
        self.state = state.with_assigned(key, bits).with_reuse(pod.uid, bits, leave=leave)


def divide_cpus(
    allocator: Allocator,
    wanted: int,
    *,
    leaders: Mapping[int, int],
    free_bits: int,
    held_bits: int = 0,
    contested: int = 0,
    within: int = 0,
) -> Counter[int]:
    """Return how many of ``wanted`` further CPUs to take from each NUMA node.

    ``free_bits`` must have at least ``wanted`` CPUs. ``leaders`` counts the leading devices by NUMA node.
    ``held_bits`` are the CPUs that the container already has. Each further core is taken from the NUMA node
    on which the container has the fewest CPUs per device so far. For example, a container has a GPU on each
    of two NUMA nodes, and holds 4 CPUs on the first and 2 on the second. Of 6 further CPUs, it gets 2 on the
    first and 4 on the second.

    ``contested`` is the mask of the NUMA nodes that have devices of the same resources as the leading
    devices. Later pods that get those devices will need the CPUs there. So among equally near NUMA nodes, the
    contested ones are used last. The NUMA nodes ``within`` come before all others, however near those are.
    """
    cpu, distance = allocator.cpu, allocator.topology.distance
    numa, core = cpu.topology.numa, cpu.topology.cpus_per_core
    has_core_for_each = wanted + held_bits.bit_count() >= core * len(leaders)
    step = core if cpu.options.full_pcpus_only or has_core_for_each else 1
    free_counts = {node: (free_bits & bits).bit_count() for node, bits in numa.items() if free_bits & bits}
    held = Counter({node: (held_bits & bits).bit_count() for node, bits in numa.items()})
    taken = held.copy()

    def cores_per_device(node: int) -> tuple[float, ...]:
        # A partial core does not count, so a resize completes that core before it uses another NUMA node.
        return taken[node] // step / leaders[node], -leaders[node], node

    def remoteness(node: int) -> tuple[int, ...]:
        # Prefer near NUMA nodes, then those without devices for later pods, then those already in use.
        nearest = min(distance(one, node) for one in leaders)
        return ~within >> node & 1, nearest, contested >> node & 1, -taken[node], -free_counts[node]

    while wanted:
        if local := leaders.keys() & free_counts.keys():
            node = min(local, key=cores_per_device)
        else:
            node = min(free_counts, key=remoteness)
        rest_of_core = step - taken[node] % step
        count = min(rest_of_core, wanted, free_counts[node])
        taken[node] += count
        free_counts[node] -= count
        wanted -= count
        if not free_counts[node]:
            del free_counts[node]
    return taken - held


def usable_cpus(allocator: Allocator, bits: int) -> int:
    """Return the CPUs of ``bits`` that can be assigned. Under ``full-pcpus-only``, only whole cores can."""
    topology = allocator.cpu.topology
    if allocator.cpu.options.full_pcpus_only:
        return bits & ~topology.bits_of_cores_of(topology.all_bits & ~bits)
    return bits
