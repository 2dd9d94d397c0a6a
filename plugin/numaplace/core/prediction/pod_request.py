"""Reduces a ``Request`` to the resources that the kubelet places."""

from numaplace.core.managers.amounts import is_device
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.model.names import CPU, is_memory
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.request import Request


def managed_part(request: Request, node: KubeletModel) -> Request:
    """Return the part of the request that the kubelet's managers assign to NUMA nodes.

    Devices always remain. CPUs remain only under the static CPU policy, and memory only under the static
    memory policy. The PodResources List shows the same resources, so the result can be compared with a pod's
    entry there.
    """
    cpus = isinstance(node.cpu, StaticCpuPolicy)
    memory = isinstance(node.memory, StaticMemoryPolicy)
    kept = (
        tuple(
            (name, amount)
            for name, amount in container
            if is_device(name) or (cpus and name == CPU) or (memory and is_memory(name))
        )
        for container in request.containers
    )
    return Request(tuple(filter(None, kept)))
