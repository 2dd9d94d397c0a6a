"""Finds the devices that the kubelet's checkpoint names for pods that have ended.

The kubelet removes an ended pod from its checkpoint only at the next admission, before it computes any hint
(``UpdateAllocatedDevices``). ``unlisted_devices`` covers the pods that a List has shown. After a reboot,
however, the kubelet rejects the node's pods before the daemon has listed them. Their devices would look like
those of init containers, and the first replacement could not be steered.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from numaplace.core.model.names import IdsByResource, PodKey
from numaplace.core.model.podresources import DeviceBlock, ids_by_resource
from numaplace.core.state.attribution import Specs


def released_devices(
    checkpoint: Mapping[tuple[str, str], Sequence[DeviceBlock]], active: Specs, *, listed: Collection[PodKey]
) -> IdsByResource:
    """Return no devices unless the API server's ``active`` pods are exactly the kubelet's ``listed`` ones.

    ``checkpoint`` has the devices by pod UID and container name. A static pod has another UID at the API
    server, so an entry also stays if any active pod has an init container of that name.
    """
    if active.dropped or active.pods.keys() != set(listed):
        return {}
    uids = {pod.uid for pod in active.pods.values()}
    init_containers = {one.name for pod in active.pods.values() for one in pod.init_containers}
    released = ids_by_resource(
        block
        for (uid, container), blocks in checkpoint.items()
        if uid not in uids and container not in init_containers
        for block in blocks
    )
    return {resource: frozenset(ids) for resource, ids in released.items()}
