"""Finds the init containers that make steering unsafe when the binding gate is not in use.

Such a container either determines the NUMA nodes of its pod's devices, or keeps resources that PodResources
does not show.

To *withhold* topology is to publish free devices without their NUMA nodes, so that the kubelet chooses other
NUMA nodes. That is called *steering*, and a resource is *steerable* if numaplace may do so for its devices.
The *gate* is a webhook that announces each pod. Without it, numaplace does not know which pod comes next
(``core.steering``).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from collections.abc import Set as AbstractSet

from numaplace.core.managers.admission import Scope
from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.names import PodKey, ResourceName, is_memory
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.pod_request import managed_part
from numaplace.core.prediction.request import Request, seen_requests
from numaplace.core.prediction.state import StateUnknown
from numaplace.core.state.attribution import Specs
from numaplace.core.state.snapshot import Snapshot


def tied_in(specs: Mapping[PodKey, Pod], node: KubeletModel) -> StateUnknown | None:
    """Return a reason not to predict, if an init container determines where a pod's devices must be.

    An init container that requests no steerable resource is placed without a call to numaplace. A later
    container reuses the init container's exclusive CPUs and devices, and is admitted only on their NUMA nodes
    (the CPU manager's ``generateCPUTopologyHints``, the device manager's ``generateDeviceTopologyHints``). If
    the later container also requests devices whose topology is withheld on those NUMA nodes, the pod is
    rejected.
    """
    if node.scope is Scope.POD:
        return None
    for key, pod in specs.items():
        for number, container in enumerate(pod.init_containers):
            if container.kind is not ContainerKind.INIT:
                continue
            reusable = _hinted(pod, container, node)
            if not reusable or reusable & node.steerable:
                continue
            for later in pod.in_order[number + 1 :]:
                requested = _hinted(pod, later, node)
                if requested & reusable and requested & node.steerable:
                    what = (
                        f"an init container of pods like {'/'.join(key)} determines where their devices are"
                    )
                    return StateUnknown(what)
    return None


def kept_in(
    snapshot: Snapshot, specs: Specs, node: KubeletModel, *, admitting: Collection[PodKey]
) -> StateUnknown | None:
    """Return a reason not to predict, if a pod's init container keeps resources that are not listed.

    That is the case if the pod's spec needs more of a resource than PodResources shows for the pod.
    """
    for pod in snapshot.pods:
        spec = None if pod.key in admitting else specs.pods.get(pod.key)
        if spec is None or not any(one.kind is ContainerKind.INIT for one in spec.init_containers):
            continue
        listed = next((request.total for request in seen_requests([pod])), {})
        needed = managed_part(Request.of(amounts_of(spec, None)), node).total
        for resource, amount in sorted(needed.items()):
            released = is_memory(resource) and pod.key in specs.initialized
            if not released and resource in snapshot.tallies and amount > listed.get(resource, 0):
                name = "/".join(pod.key)
                return StateUnknown(
                    f"an init container of pod {name} keeps {resource} that PodResources does not show"
                )
    return None


def _hinted(pod: Pod, container: Container, node: KubeletModel) -> AbstractSet[ResourceName]:
    total = managed_part(Request.of(amounts_of(pod, container)), node).total
    return {resource for resource in total if not is_memory(resource)}
