"""What a pod requests, when the runtime creates its containers: by its spec, or by their cgroup settings."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from numaplace.managers import pod as requested
from numaplace.managers.device_manager import PodUid
from numaplace.model.names import CPU, MEMORY, Amounts, IdsByResource
from numaplace.nri.values import Container, Pod, Resources
from numaplace.state.attribution import Specs

SHARES_PER_CPU = 1024
FEWEST_SHARES = 2
"""The kubelet's for a container that requests no CPU."""
_MEANT_FOR_API_SERVER = "api"
_SOURCE = "kubernetes.io/config.source"
_OTHER_CLASSES = ("burstable", "besteffort")


def spec_of(pod: Pod, container: Container, specs: Specs) -> requested.Pod:
    """Return the pod's spec with the UID by which the runtime knows it.

    Without one, it is a pod of this container alone, with what its cgroup gets. That is exact for CPUs and
    memory: the kubelet derives one from the other.
    """
    uid = PodUid(pod.uid)
    known = specs.pods.get((pod.namespace, pod.name))
    # A static pod has another UID at the API server.
    is_same = known is not None and (
        known.uid == uid or pod.annotations.get(_SOURCE, _MEANT_FOR_API_SERVER) != _MEANT_FOR_API_SERVER
    )
    if known is not None and is_same and any(one.name == container.name for one in known.in_order):
        return replace(known, uid=uid)
    amounts = amounts_of(container.resources)
    is_guaranteed = (
        MEMORY in amounts
        and not any(word in pod.cgroup_parent for word in _OTHER_CLASSES)
        and _limit_of(container.resources) in (0, amounts[CPU])
    )
    return requested.Pod(
        uid,
        pod.namespace,
        pod.name,
        containers=(requested.Container(container.name, amounts, amounts if is_guaranteed else {}),),
        annotations=requested.our_annotations(pod.annotations),
    )


def amounts_of(resources: Resources) -> Amounts:
    """Return the CPU request in thousandths and the memory limit in bytes, where there is one."""
    amounts = {CPU: resources.cpu_shares * 1000 // SHARES_PER_CPU}
    return amounts | ({MEMORY: resources.memory_limit_bytes} if resources.memory_limit_bytes else {})


def _limit_of(resources: Resources) -> int:
    """Return the CPU limit in thousandths; 0 where there is none, or where the kubelet sets no quota."""
    return max(resources.cpu_quota, 0) * 1000 // (resources.cpu_period or 1)


def with_devices(spec: requested.Pod, held: Mapping[str, IdsByResource]) -> requested.Pod:
    """Return the pod with the devices that its containers have among their requests, if they are missing."""

    def complete(one: requested.Container) -> requested.Container:
        has = {resource: len(ids) for resource, ids in held.get(one.name, {}).items()}
        return replace(one, limits={**has, **one.limits})

    return replace(
        spec,
        containers=tuple(map(complete, spec.containers)),
        init_containers=tuple(map(complete, spec.init_containers)),
    )
