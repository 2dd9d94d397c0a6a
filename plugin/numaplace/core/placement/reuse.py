"""An init container's devices, which the kubelet passes on to the pod's next containers without a call.

So the init container's call is the only chance to choose them well for those *heirs*. For example, an init
container requests 8 VFs, and the main container 8 VFs and 8 GPUs. The VFs are chosen beside 8 GPUs, instead
of being packed on one port. At the call for the GPUs, the main container counts as holding these VFs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from numaplace.core.model.mask import union_of
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pod import Container, ContainerKind
from numaplace.core.placement.call import DeviceRequest, NodeFacts
from numaplace.core.placement.team import with_team
from numaplace.core.placement.upcoming import with_allocated


def with_reusing_containers(request: DeviceRequest, node: NodeFacts) -> DeviceRequest:
    """Return an init container's request as if it also requested its heirs' other devices."""
    reusing = list(_reusing_containers(request))
    if not reusing:
        return request
    needed: Counter[ResourceName] = Counter()
    for container in reusing:
        needed.update({name: n for name, n in container.limits.items() if name in node.located})
    del needed[request.resource]
    as_reusing = replace(
        request, requester=replace(request.requester, container=reusing[0].name, pending=needed)
    )
    team = with_team(as_reusing, node).requester
    larger = Counter(request.requester.pending) | Counter(team.pending)
    if (most := max(container.limits[request.resource] for container in reusing)) > request.size:
        # That heir adds devices to these, so their NUMA nodes need room for all of them.
        larger[request.resource] = most
    return replace(
        request, requester=replace(request.requester, allocated=team.allocated, pending=dict(larger))
    )


def with_reused(request: DeviceRequest, node: NodeFacts) -> DeviceRequest:
    """Return the request as if its container already held the other devices that it will reuse."""
    for name, ids in request.requester.reusable.items():
        needed = request.requester.pending.get(name)
        if needed and needed == len(ids):
            request = with_allocated(request, name, tuple(ids), node)
        elif needed:
            # Only their NUMA nodes count here. ``predicted_offer`` has the devices.
            mask = union_of(node.masks(name).get(device, 0) for device in ids)
            mask |= request.requester.allocated_mask
            request = replace(request, requester=replace(request.requester, allocated_mask=mask))
    return request


def _reusing_containers(request: DeviceRequest) -> Iterator[Container]:
    """Yield the lasting containers that take over the call's devices; none unless an init container calls."""
    pod, remaining = request.requester.pod, 0
    for container in pod.in_order if pod else ():
        amount = container.limits.get(request.resource, 0)
        if container.kind is ContainerKind.INIT:
            if container.name == request.requester.container:
                remaining = request.size
        elif amount and remaining > 0:
            yield container
            remaining -= amount
