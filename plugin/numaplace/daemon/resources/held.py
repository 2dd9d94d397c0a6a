"""Finds the devices of a resource that pods hold, also after a restart of the kubelet or of numaplace.

A *List* is a response of the kubelet's PodResources API, with the resources of each pod.
"""

from contextlib import suppress

from numaplace.adapters.kubelet.checkpoint import Checkpoint
from numaplace.core.model.device import Device
from numaplace.core.model.names import NO_IDS, DeviceId, Ids, ResourceName
from numaplace.core.state.node_state import NodeState


class HeldDevices:
    """The ids of one resource's devices that are in use.

    Normally the latest PodResources List shows these ids. But a kubelet that has just started lists no pods
    for a while, although the pods are running. While the List is empty, a device counts as held if it was in
    the last non-empty List, or if it is in the kubelet's checkpoint.
    """

    def __init__(self, resource: ResourceName, checkpoint: Checkpoint | None) -> None:
        self._resource = resource
        self._checkpoint = checkpoint
        self._last_listed: Ids = NO_IDS

    async def now(self, state: NodeState, *, known: Ids) -> Ids:
        """Return the ids that pods hold. Before the first List, all ``known`` ids count as held."""
        observation, used = state.observation, state.in_use(self._resource)
        if observation is not None and observation.pods and used is not None:
            self._last_listed = used
            return used
        in_checkpoint = NO_IDS
        if self._checkpoint is not None:
            with suppress(TimeoutError):
                await self._checkpoint.refresh()
            in_checkpoint = (self._checkpoint.devices or {}).get(self._resource, NO_IDS)
        return self._last_listed | in_checkpoint | (known if used is None else used)


def held_device(resource: ResourceName, id_: DeviceId, state: NodeState) -> Device:
    """Return a placeholder for a device that a pod holds, but that no scan of the host has found.

    Its NUMA nodes come from the PodResources List. If only the checkpoint has the device, its pod may have
    ended. The placeholder is then unhealthy, so that no other pod gets it.
    """
    pods = state.observation.pods if state.observation else ()
    blocks = (block for pod in pods for container in pod.containers for block in container.devices)
    nodes = next((one.nodes for one in blocks if one.resource == resource and id_ in one.ids), None)
    return Device(id_, nodes=nodes or (), healthy=nodes is not None)
