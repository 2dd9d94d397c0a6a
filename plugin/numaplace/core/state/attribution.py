"""Uses pod specs to identify the container for which the kubelet calls the device plugin.

``core.state.admission`` supplies the candidate pods. A candidate remains if it has a container that is still
to be admitted and requests this number of devices. If several remain and all make the same request, the
request is known although the pod is not.

Specs may be slightly older or newer than the List. A pod without a spec remains a candidate. If no candidate
matches, the specs are ignored. A pod that was just recreated is matched with its predecessor's spec.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import reduce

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

    Terminated pods are also absent from List (``ended_pods``), so an entry with such a name is a new pod.
    ``initialized`` are the pods with init containers whose app containers are known to have started.
    ``lists`` counts the API server's lists. Pods that came after the last are in the order of their bindings.
    ``dropped`` counts the pods that are left out for their size.
    """

    pods: Mapping[PodKey, Pod] = field(default_factory=dict)
    initialized: Collection[PodKey] = ()
    lists: int = field(default=0, compare=False)
    dropped: int = field(default=0, compare=False)


NO_SPECS = Specs()
_NOTHING: Amounts = {}


@dataclass(frozen=True, slots=True)
class Attribution:
    """The container behind a call. ``pod``, ``container`` and ``request`` are ``None`` if unknown.

    ``request`` is the container's ``amounts_of``. ``rest`` omits the resources that it already holds, and the
    resource of the call. If it may be an init container, ``later`` has the largest limits of the following
    containers (``None``: unknown). ``likely`` names the container that will probably keep the devices.
    """

    admission: UnderAdmission
    pod: Pod | None = None
    container: str | None = None
    request: Amounts | None = None
    pending: Amounts = field(default_factory=dict)
    later: Amounts | None = None
    likely_container: str = ""

    @property
    def pod_key(self) -> PodKey | None:
        """The pod's namespace and name. They can be known from the List alone, without the spec ``pod``."""
        listed = self.admission.pod
        return listed.key if listed else None

    def with_claimed(self, claimed: Collection[DeviceBlock]) -> Attribution:
        """Count claimed devices as requested and held. An extended resource may be served by a claim."""
        amounts = {name: len(ids) for name, ids in ids_by_resource(claimed).items()}
        return replace(
            self,
            request=None if self.request is None else {**self.request, **amounts},
            pending={name: amount for name, amount in self.pending.items() if name not in amounts},
        )


@dataclass(frozen=True, slots=True)
class _Match:
    pod: Pod
    container: Container
    use: ContainerUse | None

    @property
    def allocated(self) -> frozenset[ResourceName]:
        return frozenset(block.resource for block in self.use.devices) if self.use else frozenset()

    @property
    def later(self) -> Amounts:
        """What is requested by containers that have to take over what this init container holds."""
        in_order = self.pod.in_order
        return reduce(
            _larger, (one.limits for one in in_order[in_order.index(self.container) + 1 :]), _NOTHING
        )


def attribute(
    admission: UnderAdmission,
    resource: ResourceName,
    size: int,
    *,
    specs: Specs,
    is_preference: bool = False,
) -> Attribution:
    """``is_preference``: the call is GetPreferredAllocation, which the kubelet skips for reused devices."""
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
    if is_preference and admission.pod is not None and is_next:
        # Later containers of this size call once it is listed with its devices, or reuse an init container's.
        del found[1:]
    requests = [amounts_of(match.pod, match.container) for match in found]
    request = requests[0] if all(one == requests[0] for one in requests) else None
    # What comes after a pod's first init container includes what comes after the others.
    first_init = {
        match.pod.key: match for match in reversed(found) if match.container.kind is ContainerKind.INIT
    }
    allocated = found[0].allocated if len(found) == 1 else frozenset((resource,))
    return Attribution(
        admission,
        pod=found[0].pod if admission.pod is not None else None,
        container=found[0].container.name if len(found) == 1 else None,
        request=request,
        pending={
            name: amount for name, amount in (request or {}).items() if name not in allocated | {resource}
        },
        later=reduce(_larger, (match.later for match in first_init.values()), _NOTHING),
        likely_container=likely_container,
    )


def _larger(a: Amounts, b: Amounts) -> Amounts:
    return {name: max(a.get(name, 0), b.get(name, 0)) for name in {**a, **b}}


def attributed_container(attribution: Attribution) -> ContainerUse | None:
    """Return the known container as listed, without devices if it is not; ``None`` if it is not known."""
    pod, name = attribution.admission.pod, attribution.container
    if pod is None or name is None:
        return None
    return next((one for one in pod.containers if one.name == name), ContainerUse(name))


def may_still_request(use: PodUse, resources: Collection[ResourceName], *, specs: Specs) -> bool:
    spec = specs.pods.get(use.key)
    if spec is None or not _agrees_with_spec(use, spec):
        return any(may_request(use, resource) for resource in resources)
    return any(True for resource in resources for _ in _matches(use, spec, resource, None))


def may_hold_unlisted(use: PodUse, resource: ResourceName, *, besides: Ids, specs: Specs) -> bool:
    """Return whether the pod requests more devices than its List entry and ``besides`` account for."""
    spec = specs.pods.get(use.key)
    if spec is None or not _agrees_with_spec(use, spec):
        return True
    listed = ids_by_resource(block for container in use.containers for block in container.devices)
    return spec.effective_limits.get(resource, 0) > len(besides.union(listed.get(resource, ())))


def _agrees_with_spec(use: PodUse, spec: Pod) -> bool:
    return {one.name for one in use.containers} <= {one.name for one in spec.in_order}


def _matches(use: PodUse, spec: Pod, resource: ResourceName, size: int | None) -> Iterator[_Match]:
    """Yield the containers that can have sent the request: none before one that holds something, none done.

    ``size`` is how many they request; ``None``: any number.

    Init containers are not listed, so a done one cannot be distinguished from one to come.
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
