"""Convert the runtime's containers to pod specs, from the known spec or from their cgroup settings."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from numaplace.allocation.annotation import ANNOTATION
from numaplace.allocation.devices import Devices, ResourceDevices
from numaplace.allocation.restore import RunningContainer
from numaplace.devices.host import parse_cpulist
from numaplace.managers import pod as requested
from numaplace.managers.cpu.state import ContainerKey
from numaplace.managers.cpu.static import exclusive_cpus
from numaplace.managers.device_manager import PodUid
from numaplace.model.names import CPU, MEMORY, NO_IDS, Amounts, IdsByResource
from numaplace.nri.values import Container, Pod, Resources
from numaplace.state.attribution import Specs
from numaplace.state.node_state import NodeState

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


@dataclass(frozen=True, slots=True)
class Running:
    """A container, with the cpuset that it has now; empty for none."""

    pod: Pod
    name: str
    cpus: str
    mems: str

    @property
    def key(self) -> ContainerKey:
        return (PodUid(self.pod.uid), self.name)


def as_found(spec: requested.Pod, running: Running, container: Container) -> RunningContainer:
    """Return an already running container with its allocation annotation."""
    [found] = [one for one in spec.in_order if one.name == container.name]
    return RunningContainer(
        running.key,
        parse_cpulist(running.cpus),
        container.annotations.get(ANNOTATION, ""),
        exclusive_cpus(spec, found),
    )


def as_given(spec: requested.Pod, container: Container) -> requested.Pod:
    """Update the known spec, which may be stale, with the container's current resources."""
    [known] = [one for one in spec.in_order if one.name == container.name]
    shares = known.requests.get(CPU, 0) * SHARES_PER_CPU // 1000
    # Thousandths cannot be told from shares exactly.
    if container.resources.cpu_shares in (0, max(shares, FEWEST_SHARES)):
        return spec
    return resized_spec(spec, container, container.resources)


def resized_spec(spec: requested.Pod, container: Container, changes: Resources) -> requested.Pod:
    """Update the known spec, which may be stale, with the resources of a resize."""
    was = container.resources
    amounts = amounts_of(
        replace(
            was,
            cpu_shares=changes.cpu_shares or was.cpu_shares,
            memory_limit_bytes=changes.memory_limit_bytes or was.memory_limit_bytes,
        )
    )

    def changed(one: requested.Container) -> requested.Container:
        if one.name != container.name:
            return one
        limits = {name: amounts.get(name, amount) for name, amount in one.limits.items()}
        return replace(one, requests={**one.requests, **amounts}, limits=limits)

    return replace(
        spec,
        containers=tuple(map(changed, spec.containers)),
        init_containers=tuple(map(changed, spec.init_containers)),
    )


def devices_for(spec: requested.Pod, state: NodeState) -> Devices:
    """Return the devices of the resources that a pod requests."""
    wanted = {name for one in spec.in_order for name in one.limits}
    return {
        resource: ResourceDevices(devices, state.in_use(resource) or NO_IDS)
        for resource, devices in state.devices.items()
        if resource in wanted
    }
