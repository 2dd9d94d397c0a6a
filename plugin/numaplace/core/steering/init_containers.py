"""Finds an init container that decides the NUMA node of its pod, and that cannot be steered.

*Steering* influences the kubelet's choice of NUMA nodes through the topology of numaplace's devices
(``core.steering``). Under the scope ``container``, the Topology Manager places each init container
separately. A later container reuses the init container's exclusive CPUs and devices, so it must be on the
same NUMA node (``generateCPUTopologyHints``, ``generateDeviceTopologyHints``).

A container without real devices can be steered only if it requests the *marker*, a placeholder device.
An init container is not given the marker, unless it is a sidecar. So the kubelet puts an init container
without real devices on the lowest-numbered NUMA node that has room, and the later container follows.
"""

from collections.abc import Collection

from numaplace.core.managers.admission import Scope
from numaplace.core.managers.amounts import amounts_of
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.prediction.model import KubeletModel


def deciding_init_container(
    node: KubeletModel, pod: Pod, *, devices: Collection[ResourceName]
) -> Container | None:
    """Return the first init container that decides the pod's NUMA node and cannot be steered.

    ``devices`` names the device resources that have NUMA nodes.
    """
    if node.scope is Scope.POD:
        return None
    reusable = {*devices, CPU} if isinstance(node.cpu, StaticCpuPolicy) else set(devices)
    containers = pod.in_order
    for position, container in enumerate(containers):
        if container.kind is not ContainerKind.INIT:
            continue
        requested = amounts_of(pod, container).keys()
        if not requested.isdisjoint(node.steerable):
            continue
        later = (one for one in containers[position + 1 :] if one.kind is not ContainerKind.INIT)
        if any(requested & reusable & amounts_of(pod, one).keys() for one in later):
            return container
    return None
