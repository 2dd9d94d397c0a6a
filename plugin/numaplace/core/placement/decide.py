"""Decide one GetPreferredAllocation from values alone.

Calls to vendors' plugins are yielded, so the daemon awaits them and the simulator makes them directly.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass, replace
from functools import partial

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.device import Device
from numaplace.core.model.located import NOT_LOCATED
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import NO_IDS, Ids, IdsByResource, Strategy
from numaplace.core.model.pci import DeviceKind
from numaplace.core.placement.call import DeviceRequest, NodeFacts, Resource
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.partners import role_of
from numaplace.core.placement.place import PlacementContext, place
from numaplace.core.placement.reasons import Placement, PlacementOutcome
from numaplace.core.placement.reuse import with_heirs, with_reused
from numaplace.core.placement.team import with_team
from numaplace.core.placement.upcoming import (
    beside,
    on_nodes,
    own_leader,
    predicted_offer,
    upcoming_request,
    vendors_leader,
)
from numaplace.core.placement.vendor import Response, Steps, numaplace_first, vendor_first


@dataclass(frozen=True, slots=True)
class Advance:
    """A placement made before the kubelet has called for it."""

    request: DeviceRequest
    placement: Placement

    def answers(self, request: DeviceRequest) -> bool:
        def key(of: DeviceRequest) -> object:
            pod, container = of.requester.pod, of.requester.container
            return pod and pod.uid, container, of.resource, of.offered, of.must_include, of.size

        return request.requester.pod is not None and key(request) == key(self.request)

    def stands_for(self, predicted: DeviceRequest) -> bool:
        """Return whether to keep it. A resource of one NUMA node does not reveal the kubelet's affinity."""
        if self.request.affinity and not predicted.affinity:
            predicted = replace(
                predicted, offered=self.request.offered, must_include=self.request.must_include
            )
        return self.answers(predicted)


@dataclass(frozen=True, slots=True)
class Decided:
    """The response with its reasons. Pass ``advance`` to the next ``decide``."""

    placement: Placement
    advance: Advance | None = None


def decide(
    request: DeviceRequest, node: NodeFacts, advance: Advance | None = None
) -> Generator[PreferredCall, Response, Decided]:
    """Choose ``request.size`` of the offered devices. Any request gets a placement.

    The kubelet asks for a container's resources in random order. If the devices that this resource has to
    follow are still to come, they are chosen first: by the vendor's plugin, if it chooses them.
    """
    if advance is not None and advance.answers(request):
        return Decided(advance.placement)
    request = with_reused(with_heirs(with_team(request, node), node), node)
    leading = upcoming_request(request, node, vendors_leader(request, node))
    if leading and _is_one_containers(leading):
        if advance is None or not advance.stands_for(leading):
            advance = Advance(leading, (yield from _choose(leading, node)))
        request = beside(request, leading.resource, advance.placement.ids, node)
    return Decided((yield from _choose(request, node)), advance)


def _is_one_containers(request: DeviceRequest) -> bool:
    """Return false for the sum of several containers' requests.

    The kubelet would never send that size, which may crash a vendor's plugin that could serve the pod.
    """
    pod = request.requester.pod
    return pod is None or any(one.limits.get(request.resource) == request.size for one in pod.in_order)


def _choose(request: DeviceRequest, node: NodeFacts) -> Steps:
    resource = node.resources[request.resource]
    index, held = resource.index, request.requester.held
    if leading := upcoming_request(request, node, own_leader(request, node)):
        # At their own call, they are matched with these devices, and so end up as well placed.
        planned = _place(leading, node, _planned_as(leading, node, resource), held=held).ids
        held = {**held, leading.resource: held.get(leading.resource, NO_IDS).union(planned)}
    placement = _place(request, node, resource, held=held)
    if placement.outcome is PlacementOutcome.ALL or not (resource.leads or resource.has_preference):
        return placement
    offered = request.offered
    if request.within:
        # As the Topology Manager does under the same policy.
        aligned = on_nodes(offered, request.within, index.mask)
        offered = aligned.union(placement.ids).difference(request.must_include)
    call = PreferredCall(request.resource, tuple(offered), request.must_include, request.size)
    if not resource.leads:
        return (yield from numaplace_first(placement, call, index))
    hives = node.located.get(request.resource, NOT_LOCATED).hives
    return (yield from vendor_first(placement, call, index, resource.sharing, hives=hives))


def _planned_as(leading: DeviceRequest, node: NodeFacts, follower: Resource) -> Resource:
    """Return an upcoming resource. If it is another plugin's, or a guess, the follower's strategy counts."""
    served = node.resources.get(leading.resource)
    if served is None:
        masks = node.masks(leading.resource)
        return Resource(index_devices(Device(one, nodes_of(masks[one])) for one in masks), follower.settings)
    return Resource(served.index, follower.settings) if leading.requester.requested is None else served


def _with_nics_first(request: DeviceRequest, switch_ports: Ids) -> DeviceRequest:
    """Leave only as many ports that manage NVSwitches in the offer as the request cannot do without."""
    nics = request.offered - switch_ports
    missing = max(request.size - len(request.must_include) - len(nics), 0)
    return replace(
        request, offered=nics.union(sorted(request.offered & switch_ports)[:missing]), fitting=None
    )


def _place(request: DeviceRequest, node: NodeFacts, served: Resource, *, held: IdsByResource) -> Placement:
    requester, settings, index = request.requester, served.settings, served.index
    options, own = (
        settings.options_for(request.requester.pod),
        node.located.get(request.resource, NOT_LOCATED),
    )
    role = role_of(
        request.resource,
        closeness=settings.closeness,
        located=node.located,
        held=held,
        wanted=requester.rest,
        offer=partial(predicted_offer, request, node),
        snapshot=node.snapshot,
        spares=requester.requested is not None and options.strategy is not Strategy.NONE,
    )
    if own.kind is DeviceKind.NIC and own.port_of and not index.grouped:
        # A vendor's plugin does not say which VFs share a PF.
        index = replace(index, group=own.port_of, grouped=True)
    if own.switch_ports:
        request = _with_nics_first(request, own.switch_ports)
    context = PlacementContext(
        index=index,
        topology=node.topology,
        snapshot=node.snapshot,
        options=options,
        own=own,
        role=role,
        freed_at=node.freed_at(request.resource),
        links_first=served.leads,
        interrupt=node.interrupt,
    )
    heirs_size = requester.rest.get(request.resource, 0)
    if heirs_size > request.size and own.kind is DeviceKind.GPU and own.sharing.whole:
        # A larger container must reuse these GPUs (``reuse``), so they are a part of its best set. On their
        # own, they would fill a gap, such as a GPU whose linked neighbor is in use.
        heirs_gpus = place(replace(request, size=heirs_size, fitting=None), context).ids
        request = replace(
            request, offered=frozenset(heirs_gpus).difference(request.must_include), fitting=None
        )
    return place(request, context)
