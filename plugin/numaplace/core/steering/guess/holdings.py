"""Infers which devices the container under admission holds during Allocate, and which it may still request.

Allocate does not name the container. The container holds the devices of this call (the *grant*), and perhaps
those of an earlier call for the same pod (``core.state.admission``). Each of these possibilities is called a
*holding*. Steering publishes some free devices without topology (``core.steering``). This *withheld set* must
be safe whichever holding is the true one.

The container's NUMA affinity is already fixed, and its other devices are allocated right after the response.
So the NUMA nodes of that affinity keep their true topology for the resources that the container may still
request.

The container under admission may be an init container, whose devices and CPUs a later container reuses. The
later container is admitted only on the NUMA nodes of these devices and CPUs (``generateDeviceTopologyHints``,
``generateCPUTopologyHints``). So those NUMA nodes also keep their topology for the resources that the later
container requests.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace
from functools import cached_property

from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import ContainerUse, PodUse, ids_by_resource
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import Withheld
from numaplace.core.prediction.request import Request, is_compute
from numaplace.core.prediction.state import ManagersState
from numaplace.core.state.admission import has_cpus_or_memory, has_resource, last_allocated_index
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.guess.next_states import next_states


@dataclass(frozen=True)
class PossibleHoldings:
    """Devices that the container under admission may hold by now, counted by resource and NUMA mask.

    ``mask`` is the union of their NUMA nodes. A ``unit`` below is the request of one container, or of one pod
    under the scope ``pod`` (``Request.units``).
    """

    devices: Mapping[ResourceName, Mapping[int, int]]
    mask: int

    @cached_property
    def held(self) -> Mapping[ResourceName, int]:
        return {resource: sum(counts.values()) for resource, counts in self.devices.items()}

    def may_be(self, unit: Request) -> bool:
        """Return whether the unit requests exactly these amounts, and so may be under admission."""
        total = unit.total
        return all(total.get(resource, 0) == count for resource, count in self.held.items())

    def may_be_handed_on_to(self, unit: Request) -> bool:
        """Return whether the unit could reuse these devices after an init container that holds them."""
        return any(unit.total.get(resource, 0) for resource in self.devices)


def possible_holdings(
    snapshot: Snapshot, possible_pods: Iterable[PodUse], resource: ResourceName, ids: Iterable[DeviceId]
) -> tuple[PossibleHoldings, ...]:
    """Return the possible holdings after a grant of ``ids``, likeliest first. There is at least one.

    The snapshot must already count the grant. ``possible_pods`` are the pods that may have requested the
    resource (``AdmissionLog.admission_for``), as PodResources listed them before the grant.
    """
    granted = {resource: _by_mask(snapshot, resource, frozenset(ids))}
    mask = 0
    for one in granted[resource]:
        mask |= one
    found = [PossibleHoldings(granted, mask)]
    for pod in possible_pods:
        container = _container_in_progress(pod, resource)
        if container is not None:
            held = _counted(snapshot, container)
            found.insert(0, PossibleHoldings({**held, **granted}, mask | snapshot.container_mask(container)))
    return tuple(one for number, one in enumerate(found) if one not in found[:number])


def _container_in_progress(pod: PodUse, resource: ResourceName) -> ContainerUse | None:
    """Return the pod's last container with any resources, if the grant may be for that container."""
    last = last_allocated_index(pod)
    if last < 0 or has_cpus_or_memory(pod.containers[last]) or has_resource(pod.containers[last], resource):
        return None
    return pod.containers[last]


def _counted(snapshot: Snapshot, container: ContainerUse) -> dict[ResourceName, Mapping[int, int]]:
    held = ids_by_resource(container.devices)
    return {resource: _by_mask(snapshot, resource, ids) for resource, ids in held.items()}


def _by_mask(snapshot: Snapshot, resource: ResourceName, ids: AbstractSet[DeviceId]) -> Mapping[int, int]:
    known = snapshot.devices(resource)
    return Counter(known[one].mask if one in known else 0 for one in ids)


def states_to_come(
    node: KubeletModel,
    state: ManagersState,
    found: Sequence[PossibleHoldings],
    *,
    requests: Sequence[Request],
) -> tuple[ManagersState, ...]:
    """Return the states that the next admission may find, the likeliest first.

    ``state`` must already count the grant. If the container matches none of ``requests``, we do not know what
    else it will take. Its NUMA nodes are then marked as ``ManagersState.unsettled``. If its NUMA nodes are
    unknown, all NUMA nodes are marked. The result ends with the states in which the admission has failed and
    the container's devices have been released.
    """
    states: list[ManagersState] = []
    for holdings in found:
        if holdings.mask:
            after = next_states(node, state, holdings.held, mask=holdings.mask, requests=requests)
            states.extend(one for one in after if one not in states)
    unsettled = 0
    if not states:
        unsettled = _unsettled(node, found)
        states.append(replace(state, unsettled=unsettled))
    undone = (replace(_state_after_failure(state, holdings), unsettled=unsettled) for holdings in found)
    states.extend(one for one in undone if one not in states)
    return tuple(states)


def _state_after_failure(state: ManagersState, holdings: PossibleHoldings) -> ManagersState:
    devices = dict(state.devices)
    for resource, counts in holdings.devices.items():
        devices[resource] = tuple(
            group._replace(allocated=max(0, group.allocated - counts[group.mask]))
            if group.mask in counts
            else group
            for group in devices.get(resource, ())
        )
    return replace(state, devices=devices)


def _unsettled(node: KubeletModel, found: Sequence[PossibleHoldings]) -> int:
    mask = 0
    for holdings in found:
        mask |= holdings.mask or node.topology.mask
    return mask


def kept_nodes(
    node: KubeletModel,
    found: Sequence[PossibleHoldings],
    *,
    requests: Sequence[Request],
    withheld: Withheld,
    certain: bool,
    later: Mapping[ResourceName, int] | None = None,
) -> dict[ResourceName, int]:
    """Return, by resource, the NUMA nodes that must keep their topology because the pod may still need them.

    ``requests`` are the requests that the container under admission may have. ``certain`` says that it can
    have no other request. If ``certain`` is false, each resource that the container does not hold yet keeps
    its topology on the container's NUMA nodes. That rule does not apply to NUMA nodes that are already
    ``withheld``, because the kubelet computed the container's affinity without them.

    ``later`` has the limits of the containers that would reuse these devices if this is an init container
    (``Attribution.later``). If it is ``None``, any of the ``requests`` may follow.
    """
    kept: dict[ResourceName, int] = {}
    units = [unit for request in requests for unit in request.units(node.scope)]
    for holdings in found:
        held = holdings.held
        missing = {
            resource
            for unit in units
            if holdings.may_be(unit)
            for resource in unit.total
            if not is_compute(resource) and resource not in held
        }
        missing |= (
            _needed_by_next_container(holdings, units) if later is None else _still_needed(holdings, later)
        )
        for resource in node.steerable:
            if resource in missing:
                kept[resource] = kept.get(resource, 0) | holdings.mask
            elif not certain and resource not in held:
                published = holdings.mask & ~withheld.get(resource, 0)
                kept[resource] = kept.get(resource, 0) | published
    return {resource: mask for resource, mask in kept.items() if mask}


def _still_needed(holdings: PossibleHoldings, requested: Mapping[ResourceName, int]) -> set[ResourceName]:
    held = holdings.held
    return {resource for resource, amount in requested.items() if amount > held.get(resource, 0)}


def _needed_by_next_container(holdings: PossibleHoldings, units: Sequence[Request]) -> set[ResourceName]:
    """Return the resources that the next container may request, after an unknown pod's init container.

    If the container holds a number of devices that none of the ``units`` requests, it must be an init
    container. The resource of these devices is then always in the result.
    """
    held = holdings.held
    of_init_container = {
        resource
        for resource, count in held.items()
        if all(unit.total.get(resource, 0) != count for unit in units)
    }
    reusing = [unit for unit in units if holdings.may_be_handed_on_to(unit)]
    return of_init_container.union(*(_still_needed(holdings, unit.total) for unit in reusing))


def may_have_more_containers(node: KubeletModel, possible_pods: Iterable[PodUse]) -> bool:
    """Return whether further containers of the pod may be admitted with the same NUMA affinity.

    Under the scope ``pod``, one affinity is fixed for all containers. Until they all have their devices,
    every device that they may get must keep its topology. PodResources does not list init containers. They
    need not be counted, because later containers reuse their devices.

    ``possible_pods`` are the pods that may have caused the call. If there are none, the pod is unknown, and
    may have more containers.
    """
    entries = tuple(possible_pods)
    return node.scope is Scope.POD and (not entries or any(len(pod.containers) > 1 for pod in entries))
