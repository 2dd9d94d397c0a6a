"""The node ``worker-1`` of docs/databases.md and docs/steering.md, with its six running replicas."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from cluster.fresh import Fresh
from cluster.testsite import NodeSite
from docs.stories_page import DATABASES, yaml_block
from harness.pods import Container, Pod
from harness.topology import SimulatedTopology
from harness.waiters import until

EKS = {
    "kubeReserved": {"cpu": "230m", "memory": "1465Mi", "ephemeral-storage": "1Gi"},
    "kubeReservedCgroup": "/runtime",
    "systemReservedCgroup": "/system",
}
"""nodeadm's values for 64 CPUs and 110 pods. The harness has the same eviction threshold for memory."""

REPLICAS = [f"db-{number}" for number in range(6)]
_PODS = "/api/v1/namespaces/default/pods?labelSelector=app%3Ddb"


def machine(hugepages_gib: int = 0) -> SimulatedTopology:
    return SimulatedTopology.uniform(2, cpus_each=32, memory_gib_each=8, hugepages_gib_each=hugepages_gib)


class Replicas:
    """The pods of the StatefulSet ``db``."""

    def __init__(self, fresh: Fresh) -> None:
        self._fresh, self._api = fresh, fresh.site.api

    def wait(self) -> None:
        def phases() -> list[str]:
            return [one["status"]["phase"] for one in self._api.items(_PODS)]

        until(lambda: phases() == ["Running"] * len(REPLICAS), "the pods", limit_seconds=120, detail=phases)

    def balance(self) -> Counter[int]:
        """Count the replicas by the NUMA node of the CPUs that the runtime has given them."""
        return Counter(numa for pod in REPLICAS for numa in self._fresh.numa_nodes(pod))

    def sidecar_cpus(self) -> set[frozenset[int]]:
        return {
            self._fresh.large[pod["spec"]["nodeName"]].cpus(one["containerID"].removeprefix("containerd://"))
            for pod in self._api.items(_PODS)
            for one in pod["status"]["initContainerStatuses"]
        }

    def starts(self) -> dict[str, int]:
        """Return how many pods of each name were scheduled, plus the restarts of the last one's container."""
        events = self._api.items("/api/v1/namespaces/default/events?fieldSelector=reason%3DScheduled")
        scheduled = {one["involvedObject"]["uid"]: one["involvedObject"]["name"] for one in events}
        counts = Counter(name for name in scheduled.values() if name in REPLICAS)
        for pod in self._api.items(_PODS):
            counts[pod["metadata"]["name"]] += pod["status"]["containerStatuses"][0]["restartCount"]
        return dict(counts)


@contextmanager
def page_node(fresh: Fresh, node: NodeSite, *, with_sidecar: bool = False) -> Iterator[Replicas]:
    """Give the node EKS's reservations, and start the replicas. They stay there, as with local volumes."""
    spec = Pod.of("db", yaml_block("limits: {cpu", DATABASES)["limits"]).manifest()["spec"]
    spec["initContainers"] = [Container("backup", sidecar=True).manifest()] if with_sidecar else []
    spec["nodeSelector"] = {"kubernetes.io/hostname": node.name}
    labels = {"app": "db"}
    wanted = {
        "replicas": len(REPLICAS),
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": spec},
    }
    with fresh.kubelets[node.name].running_with(EKS):
        path = "/apis/apps/v1/namespaces/default/statefulsets"
        fresh.site.api.create(path, {"metadata": {"name": "db"}, "spec": wanted})
        replicas = Replicas(fresh)
        replicas.wait()
        yield replicas
        fresh.shell(f"kubectl delete statefulset db --cascade=foreground && kubectl uncordon {node.name}")
