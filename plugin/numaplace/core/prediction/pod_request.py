"""Converts a pod's spec into a ``Request``."""

from __future__ import annotations

from numaplace.core.managers.admission import Scope
from numaplace.core.managers.amounts import amounts_of, is_device
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.model.names import CPU, is_memory
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.request import Request


def request_of(pod: Pod, scope: Scope) -> Request:
    """Return what a pod requests, as the Topology Manager counts it under the scope.

    Under the scope ``pod``, a pod with init containers becomes a single request. That request has the largest
    amount of each resource that the pod needs at any one time. In all other cases, each container keeps its
    own request.
    """
    if scope is Scope.POD and pod.init_containers:
        return _without_empty(Request.of(amounts_of(pod, None)))
    return _without_empty(Request.of(*(amounts_of(pod, container) for container in pod.in_order)))


def managed_part(request: Request, node: KubeletModel) -> Request:
    """Return the part of the request that the kubelet's managers assign to NUMA nodes.

    Devices always remain. CPUs remain only under the static CPU policy, and memory only under the static
    memory policy. The PodResources List shows the same resources, so the result can be compared with a pod's
    entry there.
    """
    cpus = isinstance(node.cpu, StaticCpuPolicy)
    memory = isinstance(node.memory, StaticMemoryPolicy)
    return _without_empty(
        Request.of(
            *(
                {
                    name: amount
                    for name, amount in container
                    if is_device(name) or (cpus and name == CPU) or (memory and is_memory(name))
                }
                for container in request.containers
            )
        )
    )


def _without_empty(request: Request) -> Request:
    return Request(tuple(filter(None, request.containers)))
