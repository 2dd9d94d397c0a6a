"""A typical exporter, which periodically writes NodeResourceTopology objects from PodResources."""

import contextlib
import threading
from collections import Counter
from collections.abc import Iterator, Sequence

from cluster.anycluster import Node
from cluster.api import Api, Json
from harness import podresources
from numaplace.core.state.pods_fingerprint import fingerprint
from numaplace.util.slices import at_once

OBJECTS = "/apis/topology.node.k8s.io/v1alpha2/noderesourcetopologies"
_PLENTY = {"cpu": "64", "memory": str(64 << 30)}


def topology_object(node: Node, *, policy: str) -> Json:
    """Build the object from the kubelet's PodResources, and the real NUMA nodes of the cards."""
    held = {
        device
        for containers in podresources.list_pods(node.pod_resources).values()
        for one in containers.values()
        for ids in one.devices.values()
        for device in ids
    }
    amounts: dict[int, Json] = {}
    for resource, devices in node.hardware.devices.items():
        there, free = Counter(devices.values()), Counter(at for id_, at in devices.items() if id_ not in held)
        for numa, count in there.items():
            amounts.setdefault(numa, {})[resource] = (str(count), str(free[numa]))
    pods = podresources.pod_keys(node.pod_resources)
    attributes = {
        "topologyManagerPolicy": policy,
        "topologyManagerScope": "container",
        "nodeTopologyPodsFingerprint": at_once(fingerprint(pods)),
        "nodeTopologyPodsFingerprintMethod": "all",
    }
    return {
        "apiVersion": "topology.node.k8s.io/v1alpha2",
        "kind": "NodeResourceTopology",
        "metadata": {"name": node.name},
        "attributes": [{"name": name, "value": value} for name, value in attributes.items()],
        "zones": [
            {
                "name": f"node-{numa}",
                "type": "Node",
                "resources": [
                    {"name": name, "capacity": all_, "allocatable": all_, "available": free}
                    for name, (all_, free) in {
                        **{name: (amount, amount) for name, amount in _PLENTY.items()},
                        **found,
                    }.items()
                ],
            }
            for numa, found in sorted(amounts.items())
        ],
    }


@contextlib.contextmanager
def exporting(api: Api, nodes: Sequence[Node], *, policy: str, every_seconds: float) -> Iterator[None]:
    """Write the objects of these nodes now, and then periodically until the block ends.

    They are then deleted. A daemon that starts within minutes of another producer's write would not publish.
    """
    ended = threading.Event()

    def write() -> None:
        for node in nodes:
            api.delete(f"{OBJECTS}/{node.name}")
            api.create(OBJECTS, topology_object(node, policy=policy))

    def run() -> None:
        while not ended.wait(every_seconds):
            for node in nodes:
                api.patch(f"{OBJECTS}/{node.name}", topology_object(node, policy=policy))

    write()
    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
        for node in nodes:
            api.delete(f"{OBJECTS}/{node.name}")
