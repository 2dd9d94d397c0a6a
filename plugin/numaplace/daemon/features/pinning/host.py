"""Reads the host's properties that pinning depends on, so that changes to them can be noticed.

To *pin* a container is to set its CPUs and memory nodes, which numaplace does as an NRI plugin. The
properties are the CPUs, the memory, the limits of the pods' cgroup, and the CPUs that the kubelet reserves.
"""

from dataclasses import dataclass, replace
from functools import partial

from numaplace.adapters.host.cpu_topology import read_cpu_topology
from numaplace.adapters.host.files import collecting_read_errors
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.host.machine import Machine, read_machine
from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.config.placement import allocation_settings
from numaplace.config.schema import Config, NriMode
from numaplace.core.model.names import MEMORY
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.follow import Host
from numaplace.daemon.features.pinning.specs import hugepages_in
from numaplace.util.threads import in_thread


@dataclass(frozen=True, slots=True)
class HostState:
    """The machine, and the kubelet's CPU reservation if ``nri.reservedCPUs`` is empty."""

    machine: Machine
    reserved_cpus: str = ""
    reserved_millicores: int = 0


async def read_host(config: Config, kubelet: KubeletSettings | None, last: HostState | None) -> HostState:
    """Return the present state. Parts that cannot be read now stay as in ``last``."""
    machine, complete = await in_thread(partial(_read, config), name="CPUs and memory")
    state = HostState(machine) if last is None else replace(last, machine=machine) if complete else last
    if kubelet is None or config.nri.reserved_cpus or config.nri.mode is not NriMode.EXCLUSIVE:
        return state
    return HostState(state.machine, kubelet.reserved_cpus, kubelet.reserved_millicores)


def _read(config: Config) -> tuple[Machine, bool]:
    with collecting_read_errors() as trouble:
        machine = read_machine(config.host.sysfs, config.host.procfs, memory=config.nri.uses_memory)
    return machine, not trouble


async def read_allocator(config: Config, state: HostState) -> Allocator:
    """Return the allocator of CPUs and memory for ``nri.mode: exclusive``.

    Raises ``InputError`` if the settings are invalid for this node.
    """
    host, settings = config.host, allocation_settings(config)
    cpus = await in_thread(partial(read_cpu_topology, host.sysfs, procfs=host.procfs), name="CPU topology")
    if state.reserved_cpus:
        settings = replace(settings, reserved_cpus=parse_cpulist(state.reserved_cpus))
    return state.machine.allocator(cpus, settings, reserved_millicores=state.reserved_millicores)


def host_of(machine: Machine) -> Host:
    """Return the CPUs and memory that ``nri.mode: follow`` can use."""
    limits = machine.limits
    cpus = {node: online - limits.excluded for node, online in machine.topology.cpus.items()}
    hugepages = {node: hugepages_in(amounts) for node, amounts in machine.memory.items()}
    return Host(
        {node: usable for node, usable in cpus.items() if usable},
        {
            node: max(amounts[MEMORY] - sum(hugepages[node].values()), 0)
            for node, amounts in machine.memory.items()
        },
        limits.isolated,
        limits.gpu_memory_nodes,
        hugepages,
    )
