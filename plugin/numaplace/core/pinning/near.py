"""Exclusive CPUs and memory follow a container's leading devices.

Each device gets its share of the CPUs on its own NUMA node, and the rest comes from the nearest NUMA nodes.
The kubelet's managers take the CPUs within each NUMA node, and the memory of the CPUs' NUMA nodes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.cpu.static import exclusive_cpus
from numaplace.core.managers.kubelet import StatefulProvider
from numaplace.core.managers.memory.hints import best_hint
from numaplace.core.managers.memory.static import MemoryState
from numaplace.core.model.mask import is_subset, mask_of
from numaplace.core.model.names import MEMORY
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.devices import PlannedDevices
from numaplace.core.pinning.ledger import Ledger, cpu_state
from numaplace.core.topology_manager.hint import Hint


def free_cpus(allocator: Allocator, ledger: Ledger, pod: Pod) -> dict[int, int]:
    """Count by NUMA node the CPUs that a pod under admission can get; empty unless they follow devices."""
    if not allocator.settings.cpus_follow:
        return {}
    free = _usable(allocator, cpu_state(allocator, ledger.released(pod.uid)).default_bits)
    return {node: (free & bits).bit_count() for node, bits in allocator.cpu.topology.numa.items()}


class NearCpus(StatefulProvider[CpuState]):
    """The CPU manager of a plan."""

    def __init__(self, allocator: Allocator, devices: PlannedDevices) -> None:
        super().__init__(allocator.cpu)
        self._allocator, self._devices = allocator, devices

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        state, cpu, key = self.state, self._allocator.cpu, (pod.uid, container.name)
        wanted, reusable = exclusive_cpus(pod, container), state.reusable(pod.uid)
        available = _usable(self._allocator, cpu.available_bits(state) | reusable)
        is_open = 0 < wanted <= available.bit_count() and key not in state.assigned_bits
        if not is_open or not (leaders := self._devices.leaders(container)):
            super().allocate(pod, container, affinity)
            return
        cpu.check_smt_alignment(state, wanted)
        free = {node: available & bits for node, bits in cpu.topology.numa.items()}
        bits = 0
        for node, count in self._shares(wanted, leaders, free).items():
            there = replace(state, default_bits=free[node])
            bits |= cpu.choose(there, count, 1 << node, reusable=reusable & free[node])
        leave = container.kind is ContainerKind.INIT
        self.state = state.with_assigned(key, bits).with_reuse(pod.uid, bits, leave=leave)

    def _shares(self, wanted: int, leaders: Mapping[int, int], free: Mapping[int, int]) -> Counter[int]:
        """Divide the CPUs among NUMA nodes, core by core. ``free`` are sets of CPUs."""
        cpu, distance = self._allocator.cpu, self._allocator.topology.distance
        core = cpu.topology.cpus_per_core
        step = core if cpu.options.full_pcpus_only or wanted >= core * len(leaders) else 1
        left = {node: bits.bit_count() for node, bits in free.items() if bits}
        taken: Counter[int] = Counter()

        def remoteness(node: int) -> tuple[int, ...]:
            # Few NUMA nodes, and first those whose CPUs no device of a later pod needs.
            nearest = min(distance(one, node) for one in leaders)
            return nearest, self._devices.contested >> node & 1, -taken[node], -left[node]

        while wanted:
            if local := leaders.keys() & left.keys():
                node = min(local, key=lambda node: (taken[node] / leaders[node], -leaders[node], node))
            else:
                node = min(left, key=remoteness)
            count = min(step, wanted, left[node])
            taken[node] += count
            left[node] -= count
            wanted -= count
            if not left[node]:
                del left[node]
        return taken


class NearMemory(StatefulProvider[MemoryState]):
    """The memory manager of a plan: memory goes with the exclusive CPUs, else with the leading devices."""

    def __init__(
        self, allocator: Allocator, devices: PlannedDevices, cpus: StatefulProvider[CpuState]
    ) -> None:
        super().__init__(allocator.memory)
        self._numa, self._devices, self._cpus = allocator.cpu.topology.numa, devices, cpus

    def allocate(self, pod: Pod, container: Container, affinity: Hint) -> None:
        if self.state.machine.nodes and (leaders := self._devices.leaders(container)):
            cpus = self._cpus.state.assigned_bits.get((pod.uid, container.name), 0)
            mask = mask_of(node for node, bits in self._numa.items() if bits & cpus) or mask_of(leaders)
            if mask != affinity.mask or not affinity.preferred:
                # NUMA nodes whose memory another container spans can only be used together.
                hints = self.container_hints(pod, container).get(MEMORY) or ()
                wider = best_hint([hint for hint in hints if is_subset(mask, hint.mask or 0)])
                affinity = Hint(wider.mask if wider else mask, preferred=False)
        super().allocate(pod, container, affinity)


def _usable(allocator: Allocator, bits: int) -> int:
    """Return the CPUs that can be assigned: under ``full-pcpus-only``, those of whole cores."""
    topology = allocator.cpu.topology
    if allocator.cpu.options.full_pcpus_only:
        return bits & ~topology.bits_of_cores_of(topology.all_bits & ~bits)
    return bits
