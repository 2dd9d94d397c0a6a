"""Finds free devices that the kubelet's checkpoint still assigns to pods that have ended.

The kubelet removes an ended pod from its checkpoint only at the next admission, before it computes any hint
(``UpdateAllocatedDevices``). ``unlisted_devices`` recognizes such devices if a PodResources List has shown
their pod. After a reboot, however, the kubelet rejects the node's pods before the daemon has listed them.
Their devices are then in the checkpoint but in no List, just like the devices of init containers. Without
this module, they would count as in use. numaplace would then be unable to influence the kubelet's choice of
NUMA nodes for the first replacement pod (``core.steering``).
"""

from collections.abc import Collection, Mapping, Sequence

from numaplace.core.model.names import IdsByResource, PodKey
from numaplace.core.model.podresources import DeviceBlock, ids_by_resource
from numaplace.core.state.attribution import Specs


def released_devices(
    checkpoint: Mapping[tuple[str, str], Sequence[DeviceBlock]], active: Specs, *, listed: Collection[PodKey]
) -> IdsByResource:
    """Return the checkpoint's devices that belong to no ``active`` pod of the API server.

    ``active`` has the pods that the API server reports as active, and ``listed`` those in the PodResources
    List. The result is empty unless both name the same pods. ``checkpoint`` has the devices by pod UID and
    container name.

    The UID of a static pod in the checkpoint differs from its UID at the API server. So a checkpoint entry
    with an unknown UID may still belong to an active pod. Such an entry counts as in use if its container has
    the same name as an init container of any active pod.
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
