"""What the node has for containers."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

from numaplace.allocation.allocator import (
    NO_MEMORY,
    Allocator,
    allocator_for,
    kept_memory,
)
from numaplace.allocation.follow import Host
from numaplace.config.placement import placement_settings
from numaplace.config.schema import Config
from numaplace.devices.cpu_topology import read_cpu_topology
from numaplace.devices.cpuset import Cpuset, pods_group, read_cpuset
from numaplace.devices.host import parse_cpulist
from numaplace.devices.memory import read_memory
from numaplace.errors import InputError
from numaplace.managers.memory.machine import machine_memory
from numaplace.model.names import MEMORY
from numaplace.model.topology import NumaTopology
from numaplace.threads import in_thread

MOST_NUMA_NODES = 10
"""All sets of NUMA nodes are compared while the runtime waits: with each node the work doubles."""


async def read_allocator(config: Config, topology: NumaTopology, *, reserved_cpus: str) -> Allocator:
    """Return the allocator of this node by the configuration. ``InputError`` where the two do not fit."""
    if len(topology.nodes) > MOST_NUMA_NODES:
        raise InputError(
            f"nri.mode exclusive: {len(topology.nodes)} NUMA nodes are too many; at most {MOST_NUMA_NODES} "
            "are allowed"
        )
    host = config.host
    cpus = await in_thread(partial(read_cpu_topology, host.sysfs, procfs=host.procfs), name="CPU topology")
    if cpus is None:
        raise InputError(f"nri.mode exclusive: the cores of the CPUs cannot be read in {host.sysfs}")
    sizes = await in_thread(partial(read_memory, host.sysfs, topology.nodes), name="memory of NUMA nodes")
    settings = replace(placement_settings(config), reserved_cpus=parse_cpulist(reserved_cpus))
    memory = machine_memory(sizes, kept_memory(sizes)) if settings.pin_memory else NO_MEMORY
    return allocator_for(topology, cpus, memory=memory, settings=settings)


class HostLook:
    """What containers may use, read once for each connection and for each cgroup that has pods.

    ``memory``: whether the memory of containers is to be pinned, too.
    """

    def __init__(self, sysfs: Path, topology: NumaTopology, *, memory: bool) -> None:
        self.sysfs = sysfs
        self._topology = topology
        self._memory = memory
        self._known: dict[str, Host] = {}

    def forget(self) -> None:
        """Read again what may have changed."""
        self._known = {}

    async def of_pod(self, cgroup_parent: str) -> Host:
        group = pods_group(cgroup_parent)
        if group not in self._known:
            self._known[group] = await in_thread(partial(self._read, group), name="cpuset")
        return self._known[group]

    def _read(self, group: str) -> Host:
        nodes = self._topology.nodes
        memory = read_memory(self.sysfs, nodes) if self._memory else {}
        return allowed(
            self._topology,
            {node: amounts[MEMORY] for node, amounts in memory.items()},
            read_cpuset(self.sysfs, group),
        )


def allowed(topology: NumaTopology, memory_bytes: dict[int, int], cpuset: Cpuset) -> Host:
    """Return what the cpuset leaves; all of it where the cpuset is not known."""
    cpus = {node: cpus & cpuset.cpus if cpuset.cpus else cpus for node, cpus in topology.cpus.items() if cpus}
    mems = cpuset.mems or memory_bytes.keys()
    return Host(
        {node: left for node, left in cpus.items() if left},
        {node: size for node, size in memory_bytes.items() if node in mems},
    )
