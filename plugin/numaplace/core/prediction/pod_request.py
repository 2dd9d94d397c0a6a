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

    Under the scope ``pod``, a pod with init containers becomes a single request for the most that it needs at
    one time. Otherwise each container keeps its own request.
    """
    if scope is Scope.POD and pod.init_containers:
        return _without_empty(Request.of(amounts_of(pod, None)))
    return _without_empty(Request.of(*(amounts_of(pod, container) for container in pod.in_order)))


def managed_part(request: Request, node: KubeletModel) -> Request:
    """Return the request without its CPUs and memory, unless a static manager of the node pins them.

    After that, a pod's spec gives the same request as its entry in the PodResources List.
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
