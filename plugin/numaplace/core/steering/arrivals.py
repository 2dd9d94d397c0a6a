"""Determines whether a pod needs NUMA-aligned resources, and whether the kubelet has allocated them all.

The *marker* is a placeholder device. A pod without real devices requests it, so that numaplace can influence
which NUMA node the pod gets (``core.steering``).
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from functools import reduce
from operator import and_

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.mask import mask_of
from numaplace.core.model.names import MARKER, DeviceId, PodKey, ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.podresources import amounts_in
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.pod_request import managed_part
from numaplace.core.prediction.request import Request, is_compute
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.topology_manager.options import PolicyName


def is_aligned(pod: Pod, node: KubeletModel, snapshot: Snapshot) -> bool:
    """Return whether the kubelet allocates devices, markers, exclusive CPUs or NUMA memory to the pod."""
    return bool(pod.effective_limits.get(MARKER) or _managed(pod, pod.in_order, node, snapshot))


def is_admitted(pod: Pod, node: KubeletModel, snapshot: Snapshot) -> bool:
    """Return whether PodResources shows all resources that the pod's app containers and sidecars request."""
    listed = [use for use in snapshot.pods if use.key == pod.key]
    long_running = (one for one in pod.in_order if one.kind is not ContainerKind.INIT)
    held = sum((amounts_in(one) for use in listed[:1] for one in use.containers), Counter[ResourceName]())
    return bool(listed) and held >= _managed(pod, long_running, node, snapshot)


def holders(snapshot: Snapshot | None) -> frozenset[PodKey]:
    return frozenset(use.key for use in (snapshot.pods if snapshot else ()) if use.holds_resources)


def split_pod(node: KubeletModel, snapshot: Snapshot) -> PodKey | None:
    """Return a pod that violates ``single-numa-node``, because a container is on several NUMA nodes.

    The result is ``None`` if there is no such pod, or if the node has another policy.
    """
    if node.policy is not PolicyName.SINGLE_NUMA_NODE:
        return None
    for pod in snapshot.pods:
        for container in pod.containers:
            # PodResources lists a device once for each of its NUMA nodes.
            devices: defaultdict[tuple[ResourceName, DeviceId], int] = defaultdict(int)
            for block in container.devices:
                for id_ in block.ids:
                    devices[block.resource, id_] |= mask_of(block.nodes)
            masks = [mask for mask in devices.values() if mask]
            masks += [
                1 << numa for numa, cpus in node.topology.cpus.items() if not cpus.isdisjoint(container.cpus)
            ]
            if not reduce(and_, masks, -1):
                return pod.key
    return None


def _managed(
    pod: Pod, containers: Iterable[Container], node: KubeletModel, snapshot: Snapshot
) -> Counter[ResourceName]:
    total = managed_part(Request.of(*(amounts_of(pod, one) for one in containers)), node).total
    return Counter(
        {name: n for name, n in total.items() if is_compute(name) or name in snapshot.device_states}
    )
