"""The resources that the kubelet's managers allocate from NUMA nodes for a pod or a container."""

from numaplace.core.managers.cpu.static import exclusive_cpus, pod_exclusive_cpus
from numaplace.core.managers.memory.requests import container_requests, is_placed, pod_requests
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.model.pod import Container, Pod


def amounts_of(pod: Pod, container: Container | None) -> dict[ResourceName, int]:
    """Return the devices, exclusive CPUs and bytes of memory that a container requests.

    If ``container`` is ``None``, return the most that the whole pod needs at one time. CPUs, memory and
    hugepages are counted as under the managers' static policies. Amounts of 0 are left out.
    """
    limits = pod.effective_limits if container is None else container.limits
    amounts = {name: amount for name, amount in limits.items() if is_device(name)}
    if is_placed(pod, container):
        amounts[CPU] = pod_exclusive_cpus(pod) if container is None else exclusive_cpus(pod, container)
        amounts |= pod_requests(pod) if container is None else container_requests(container)
    return {name: amount for name, amount in amounts.items() if amount > 0}


def is_device(resource: ResourceName) -> bool:
    """Return whether the name stands for devices.

    That is true for an extended resource, such as ``nvidia.com/gpu``, and for a DRA driver, such as
    ``gpu.nvidia.com``.
    """
    return "/" in resource or "." in resource
