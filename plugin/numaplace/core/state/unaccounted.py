"""Finds pods that are bound to the node, but whose exclusive resources PodResources does not fully list yet.

A scheduler must keep its reservation for such a pod until the NodeResourceTopology zones include it.
"""

from numaplace.core.managers.cpu.static import exclusive_cpus
from numaplace.core.model.names import is_extended_resource, is_memory
from numaplace.core.model.pod import ContainerKind, Pod, QosClass
from numaplace.core.model.podresources import Allocatable, ContainerUse, PodUse, ids_by_resource
from numaplace.core.state.attribution import Specs
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.pods_fingerprint import has_exclusive_resources


def is_unaccounted(state: NodeState, specs: Specs) -> bool:
    """Return whether a bound pod has exclusive resources that PodResources does not list yet.

    ``specs`` has the pod specs from the API server. If a pod's entry in the PodResources List has stopped
    changing (``core.state.stability``), the pod counts as fully listed, even if its spec requests more.
    """
    listed = state.listed
    if listed.observation is None:
        return True
    incoming = state.logs.announced.incoming_pods(specs, listed)
    if any(has_exclusive_resources(pod) or pod.wants_exclusive for pod in incoming):
        return True
    allocatable = listed.observation.allocatable
    return any(
        not _has_all(listed.entries[key][-1], spec, allocatable)
        for key in state.changing_pods
        if key in listed.entries and (spec := specs.pods.get(key)) is not None
    )


def _has_all(use: PodUse, spec: Pod, allocatable: Allocatable) -> bool:
    """Return whether the List entry ``use`` shows all resources that each container requests.

    Init containers are skipped, because PodResources does not list them.
    """
    listed = {one.name: one for one in use.containers}
    devices = {block.resource for block in allocatable.devices}
    for container in spec.in_order:
        if container.kind is ContainerKind.INIT:
            continue
        entry = listed.get(container.name, ContainerUse(container.name))
        ids = ids_by_resource(entry.devices)
        if any(
            len(ids.get(name, ())) < amount
            for name, amount in container.limits.items()
            if is_extended_resource(name) and name in devices
        ):
            return False
        if allocatable.cpus and len(entry.cpus | use.cpus) < exclusive_cpus(spec, container):
            return False
        wants_memory = spec.qos is QosClass.GUARANTEED and any(map(is_memory, container.requests))
        if allocatable.memory and wants_memory and not (entry.memory or use.memory):
            return False
    return True
