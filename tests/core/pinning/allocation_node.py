"""A node on which numaplace allocates CPUs and memory, and pods for it."""

from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.model.device import Device
from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.allocator import Allocator, allocator_for
from numaplace.core.pinning.devices import ResourceDevices
from numaplace.core.placement.settings import PlacementSettings

GPU = "nvidia.com/gpu"
GI = 1024**3
PER_NODE = 8


def allocator(
    nodes: int = 2, *, memory: int | tuple[int, ...] = 32, per_node=PER_NODE, **settings
) -> Allocator:
    """Nodes of ``per_node`` CPUs (cores of 2) and ``memory`` GiB, which may be given for each node."""
    sizes = memory if isinstance(memory, tuple) else (memory,) * nodes
    cpus = {node: frozenset(range(node * per_node, (node + 1) * per_node)) for node in range(nodes)}
    details = {cpu: CpuDetail(node, node, cpu // 2 * 2, node) for node, own in cpus.items() for cpu in own}
    return allocator_for(
        NumaTopology(tuple(range(nodes)), cpus),
        CpuTopology.of(details),
        memory=machine_memory({node: {MEMORY: gib * GI} for node, gib in enumerate(sizes)}, {}),
        settings=PlacementSettings(**{"reserved_cpus": frozenset({0}), "shared_min": 1, **settings}),
    )


def gpus(*in_use: str, nodes: int = 2, count: int = 4):
    ids = [(f"gpu-{node}-{number}", node) for node in range(nodes) for number in range(count)]
    return {GPU: ResourceDevices({id_: Device(id_, (node,)) for id_, node in ids}, frozenset(in_use))}


def container(name: str = "main", *, cpu: float = 2, memory: float = 1, gpu: int = 0) -> Container:
    amounts = {CPU: int(1000 * cpu), MEMORY: int(memory * GI)} | ({GPU: gpu} if gpu else {})
    return Container(name, amounts, amounts)


def pod(name: str, *containers: Container, **amounts) -> Pod:
    return Pod(name, "default", name, containers or (container(**amounts),))
