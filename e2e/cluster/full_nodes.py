"""Jobs that request all CPU and memory that a node has left, and the pods that were evicted."""

from collections import Counter
from collections.abc import Mapping

from cluster.api import Json
from cluster.fresh import Fresh
from cluster.testsite import NodeSite
from numaplace.core.model.pod import parse_amounts


def pods_on(fresh: Fresh, node: NodeSite) -> list[Json]:
    return fresh.site.api.items(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{node.name}")


def unrequested(fresh: Fresh, node: NodeSite, *spare: Mapping[str, str | int]) -> dict[str, str]:
    """Return the node's free CPU and memory, without the room for pods with the limits ``spare``."""
    free = Counter(
        parse_amounts(fresh.site.api.get(f"/api/v1/nodes/{node.name}")["status"]["allocatable"].items())
    )
    containers = [one for pod in pods_on(fresh, node) for one in pod["spec"]["containers"]]
    for requests in (*(one["resources"].get("requests", {}) for one in containers), *spare):
        free.subtract(parse_amounts((name, str(amount)) for name, amount in requests.items()))
    return {"cpu": f"{free['cpu']}m", "memory": str(free["memory"])}


def fill(fresh: Fresh, *nodes: NodeSite) -> list[str]:
    """Start a job on each node that requests all CPU and memory that are left, and return their names."""
    return [job for node in nodes for job in fresh.run(node, unrequested(fresh, node))]


def evicted(fresh: Fresh) -> set[str]:
    events = fresh.site.api.items("/api/v1/namespaces/default/events")
    reasons = ("Preempted", "Preempting", "Evicted")
    return {one["involvedObject"]["name"] for one in events if one["reason"] in reasons}
