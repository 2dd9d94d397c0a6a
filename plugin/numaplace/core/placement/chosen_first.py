"""Finds the devices of a container that must be chosen before those for which the kubelet calls.

The kubelet calls for a container's resources in random order. But NICs can only be placed near GPUs that are
known, and all devices have to go where a vendor's plugin puts its own. So ``decide`` first answers the
predicted call for those devices (``upcoming``).
"""

from dataclasses import dataclass, replace

from numaplace.core.model.device import Device
from numaplace.core.model.located import NOT_LOCATED, kinds_of
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.core.placement.call import DeviceRequest, NodeFacts, Resource
from numaplace.core.placement.cards import on_same_cards
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.reasons import Placement
from numaplace.core.placement.upcoming import upcoming_request


@dataclass(frozen=True, slots=True)
class SavedChoice:
    """The vendor plugin's choice for a predicted request, kept until the kubelet makes that call.

    The choice must be kept, because the container's other devices have already been placed near it, and a
    second call to the plugin could return other devices.
    """

    request: DeviceRequest
    placement: Placement

    def is_for(self, request: DeviceRequest) -> bool:
        """Return whether the request is the predicted one, for the same container of a known pod."""

        def key(one: DeviceRequest) -> object:
            pod, container = one.requester.pod, one.requester.container
            return pod and pod.uid, container, one.resource, one.available, one.must_include, one.size

        return request.requester.pod is not None and key(request) == key(self.request)

    def is_still_valid_for(self, predicted: DeviceRequest) -> bool:
        """Return whether the placement also suits ``predicted``, a newer prediction of the same request.

        The request is predicted again whenever the kubelet calls for another resource of the container.
        Each prediction infers the Topology Manager's affinity from the kubelet's current call. A call for a
        resource whose devices are all on one NUMA node does not reveal the affinity. If only the earlier
        prediction has an affinity, it is more accurate, so its available and must-include devices are used.
        """
        if self.request.affinity and not predicted.affinity:
            predicted = replace(
                predicted, available=self.request.available, must_include=self.request.must_include
            )
        return self.is_for(predicted)


def upcoming_vendor_request(request: DeviceRequest, node: NodeFacts) -> DeviceRequest | None:
    """Predict the container's request for devices that may end up outside the preferred NUMA nodes.

    That happens, for example, if a vendor plugin overrules numaplace (``Resource.vendor_chooses``). The
    container's other devices then have to follow them. If there are several such resources, GPUs come first.
    The result is ``None`` if the container's spec is not known.
    """
    if request.requester.requested is None:
        return None

    def rank(name: ResourceName) -> tuple[bool, ResourceName]:
        return node.located.get(name, NOT_LOCATED).kind is not DeviceKind.GPU, name

    names = (request.requester.requested | request.requester.pending.keys()) & node.resources.keys()
    first = min((name for name in names if node.resources[name].vendor_chooses), key=rank, default=None)
    predicted = upcoming_request(request, node, first)
    return predicted if predicted and _is_size_of_one_container(predicted) else None


def _is_size_of_one_container(request: DeviceRequest) -> bool:
    """Return false if a predicted size is the sum of several containers' requests.

    The kubelet never requests such a sum. Requesting it might crash a vendor plugin that could serve the
    pod's real requests.
    """
    pod = request.requester.pod
    return pod is None or any(one.limits.get(request.resource) == request.size for one in pod.in_order)


def upcoming_gpu_request(request: DeviceRequest, node: NodeFacts) -> DeviceRequest | None:
    """Predict the container's request for the devices that these have to follow, usually its GPUs."""
    closeness, kinds = node.resources[request.resource].settings.closeness, kinds_of(node.located)
    pending = request.requester.pending.keys()
    upcoming = closeness.partners_of(request.resource, kinds).keys() & pending
    upcoming.update(on_same_cards(request, node, pending))
    first = min((name for name in upcoming if closeness.leads(name, request.resource, kinds)), default=None)
    return upcoming_request(request, node, first)


def resource_to_plan(leading: DeviceRequest, node: NodeFacts, follower: Resource) -> Resource:
    """Return the devices and settings with which to plan a predicted request for leading devices.

    The ``follower`` is the resource whose devices will follow them. Its settings apply if numaplace does not
    serve the leading resource, or if the request is only a guess because the pod's spec is unknown.
    """
    served = node.resources.get(leading.resource)
    if served is None:
        masks = node.masks(leading.resource)
        return Resource(index_devices(Device(one, nodes_of(masks[one])) for one in masks), follower.settings)
    return Resource(served.index, follower.settings) if leading.requester.requested is None else served
