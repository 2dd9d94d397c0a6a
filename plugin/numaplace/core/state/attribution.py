"""Uses pod specs to identify the container for which the kubelet calls the device plugin.

``core.state.admission`` supplies the candidate pods from the PodResources List. A candidate remains if it has
a container that is still to be admitted and requests this number of devices. Several candidates may remain.
If their containers all request the same resources, at least those requests are known.

Specs may be slightly older or newer than the List. A pod without a spec remains a candidate. If no candidate
matches, the specs are ignored. A pod that was just recreated is matched with its predecessor's spec.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.names import Amounts, Ids, PodKey, ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, PodUse, ids_by_resource
from numaplace.core.state.admission import (
    UnderAdmission,
    has_cpus_or_memory,
    has_resource,
    last_allocated_index,
    may_request,
)


@dataclass(frozen=True, slots=True)
class Specs:
    """The specs of the node's pods that have not terminated, from the kubelet or the API server.

    Terminated pods are also absent from the List (see ``core.state.ended_pods``). So if a List entry has the
    name of a terminated pod, the entry belongs to a new pod.
    """

    pods: Mapping[PodKey, Pod] = frozendict()
    initialized: Collection[PodKey] = ()
    """The pods with init containers whose app containers are known to have started."""
    lists: int = field(default=0, compare=False)
    """How many times the watch has fetched the full list of pods from the API server.

    A full list does not show the order in which the pods were bound. The pods that the watch has added to
    ``pods`` since the latest full list are in that order.
    """
    dropped: int = field(default=0, compare=False)
    """The number of pods that are left out because they are too large."""


NO_SPECS = Specs()


@dataclass(frozen=True, slots=True)
class Attribution:
    """The pod and container for which the kubelet makes a call, as far as the List and the specs show them.

    ``pod``, ``container`` and ``request`` are ``None`` if they are not known.
    """

    admission: UnderAdmission
    """The List entries of the remaining candidates."""
    pod: Pod | None = None
    container: str | None = None
    request: Amounts | None = None
    """All devices, exclusive CPUs and memory that the container requests (``amounts_of``)."""
    pending: Amounts = frozendict()
    """The part of ``request`` that is still to be allocated after this call.

    It omits the call's own resource, and the resources that the container already has.
    """
    likely_container: str = ""
    """The container that will probably keep the devices.

    It is the first matching sidecar or app container, or else the first matching init container.
    """

    @property
    def pod_key(self) -> PodKey | None:
        """The pod's namespace and name. They can be known from the List alone, without the spec ``pod``."""
        listed = self.admission.pod
        return listed.key if listed else None

    def with_claimed(self, claimed: Collection[DeviceBlock]) -> Attribution:
        """Count devices from DRA claims as requested and allocated.

        The claimed resources are removed from ``pending``, because a claim may provide an extended resource
        that the container requests.
        """
        amounts = {name: len(ids) for name, ids in ids_by_resource(claimed).items()}
        return replace(
            self,
            request=None if self.request is None else {**self.request, **amounts},
            pending={name: amount for name, amount in self.pending.items() if name not in amounts},
        )


@dataclass(frozen=True, slots=True)
class _Match:
    """A container for which the kubelet may be calling. ``use`` is its List entry, if it has one."""

    pod: Pod
    container: Container
    use: ContainerUse | None

    @property
    def allocated(self) -> frozenset[ResourceName]:
        return frozenset(block.resource for block in self.use.devices) if self.use else frozenset()


def attribute(admission: UnderAdmission, resource: ResourceName, size: int, *, specs: Specs) -> Attribution:
    """Find the container of a GetPreferredAllocation call for ``size`` devices."""
    unknown: list[PodUse] = []
    matches: list[tuple[PodUse, _Match]] = []
    for use in admission.possible:
        spec = specs.pods.get(use.key)
        if spec is None or not _agrees_with_spec(use, spec):
            unknown.append(use)
        else:
            matches.extend((use, match) for match in _matches(use, spec, resource, size))
    possible = {id(use): use for use in (*unknown, *(use for use, _ in matches))}
    if not possible:
        return Attribution(admission)
    admission = UnderAdmission(tuple(possible.values()))
    if unknown:
        return Attribution(admission)
    found = [match for _, match in matches]
    # Containers are admitted in order, and an init container's devices pass to the next one.
    likely_container = min(found, key=lambda match: match.container.kind is ContainerKind.INIT).container.name
    is_next = found[0].use is not None or found[0].container.kind is ContainerKind.INIT
    if admission.pod is not None and is_next:
        # The call is for the first matching container. It cannot be for a later container with the same
        # number of devices. If the later container reuses an init container's devices, it gets no call at
        # all. Otherwise its call comes only after the List shows the devices of the first container.
        del found[1:]
    requests = [amounts_of(match.pod, match.container) for match in found]
    request = requests[0] if all(one == requests[0] for one in requests) else None
    allocated = found[0].allocated if len(found) == 1 else frozenset((resource,))
    return Attribution(
        admission,
        pod=found[0].pod if admission.pod is not None else None,
        container=found[0].container.name if len(found) == 1 else None,
        request=request,
        pending={
            name: amount for name, amount in (request or {}).items() if name not in allocated | {resource}
        },
        likely_container=likely_container,
    )


def attributed_container(attribution: Attribution) -> ContainerUse | None:
    """Return the container's List entry, or ``None`` if the container is not known.

    A container that is known but not listed, such as an init container, gets an empty entry.
    """
    pod, name = attribution.admission.pod, attribution.container
    if pod is None or name is None:
        return None
    return next((one for one in pod.containers if one.name == name), ContainerUse(name))


def may_still_request(use: PodUse, resources: Collection[ResourceName], *, specs: Specs) -> bool:
    """Return whether the kubelet may still call for one of these resources for a container of the pod."""
    spec = specs.pods.get(use.key)
    if spec is None or not _agrees_with_spec(use, spec):
        return any(may_request(use, resource) for resource in resources)
    return any(True for resource in resources for _ in _matches(use, spec, resource, None))


def may_hold_unlisted(use: PodUse, resource: ResourceName, *, besides: Ids, specs: Specs) -> bool:
    """Return whether the pod may have devices that are neither in its List entry nor in ``besides``."""
    spec = specs.pods.get(use.key)
    if spec is None or not _agrees_with_spec(use, spec):
        return True
    listed = ids_by_resource(block for container in use.containers for block in container.devices)
    return spec.effective_limits.get(resource, 0) > len(besides.union(listed.get(resource, ())))


def _agrees_with_spec(use: PodUse, spec: Pod) -> bool:
    """Return whether the spec has all listed containers. Otherwise it belongs to another pod of that name."""
    return {one.name for one in use.containers} <= {one.name for one in spec.in_order}


def _matches(use: PodUse, spec: Pod, resource: ResourceName, size: int | None) -> Iterator[_Match]:
    """Yield the pod's containers that request ``size`` devices of the resource, and may not have them yet.

    ``None`` stands for any size. Once a container has a resource, all earlier containers have finished
    admission, so they are skipped. The List does not show whether an init container has finished. So an init
    container is yielded until a later container has a resource.
    """
    listed = {one.name: one for one in use.containers}
    last = last_allocated_index(use)
    last_name = use.containers[last].name if last >= 0 else None
    is_reached = last_name is None
    for container in spec.in_order:
        is_reached = is_reached or container.name == last_name
        requested = container.limits.get(resource, 0)
        if not is_reached or not requested or size not in (None, requested):
            continue
        entry = listed.get(container.name)
        if entry is None or not (has_cpus_or_memory(entry) or has_resource(entry, resource)):
            yield _Match(spec, container, entry)
