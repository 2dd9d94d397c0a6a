"""Pods with GPUs on emulated nodes, for the suites about waiting for alignment."""

import contextlib
from collections.abc import Collection, Iterator, Sequence

from cluster.emulated_nodes import EACH, POOL, EmulatedNodes, emulated_nodes
from cluster.fit_chart import policies
from cluster.gated import PODS, GatedCluster
from harness.hardware import NVIDIA
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.core.topology_manager.options import PolicyName

LABEL = "numaplace.io/wait-for-alignment"


def volumes_of(claim: str) -> list[object]:
    return [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]


class GpuPool:
    """Nodes with 4 + 4 GPUs and the goal ``pack``. ``fillers`` have one GPU each, by node and NUMA node."""

    def __init__(self, cluster: GatedCluster, nodes: EmulatedNodes) -> None:
        self.cluster, self.nodes = cluster, nodes
        self.fillers: dict[tuple[str, int], list[str]] = {}

    def create(self, gpus: int, wait: str = "", **spec: object) -> str:
        pod = Pod.of(name := unique(f"gpus{gpus}"), {NVIDIA: gpus}).manifest()
        pod["metadata"]["labels"] = {LABEL: wait} if wait else {}
        pod["spec"] |= {"nodeSelector": POOL, **spec}
        self.cluster.api.create(PODS, pod)
        return name

    def create_claim(self, name: str) -> str:
        """Create a volume claim that the scheduler binds when it has chosen a node, and return its name."""
        api, size = self.cluster.api, {"storage": "1Gi"}
        late = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        api.create("/apis/storage.k8s.io/v1/storageclasses", {"metadata": {"name": name}, **late})
        shared = {"accessModes": ["ReadWriteOnce"], "storageClassName": name}
        named, volumes = {"metadata": {"name": name}}, "/api/v1/persistentvolumes"
        api.create(volumes, named | {"spec": shared | {"capacity": size, "hostPath": {"path": "/none"}}})
        self.cluster.wait(lambda: api.get(f"{volumes}/{name}")["status"]["phase"] == "Available", "a volume")
        claims = "/api/v1/namespaces/default/persistentvolumeclaims"
        api.create(claims, named | {"spec": shared | {"resources": {"requests": size}}})
        return name

    def leave_free(self, layout: Sequence[tuple[int, int]]) -> None:
        """Replace all pods by fillers, and leave as many GPUs free as ``layout`` says for each NUMA node.

        Nodes beyond the layout are full.
        """
        nodes = self.nodes
        self.clear(but={pod for pods in self.fillers.values() for pod in pods})
        added = []
        for node in nodes.kubelets:
            held = sum(len(self.fillers.setdefault((node, numa), [])) for numa in (0, 1))
            added += [self.create(1, nodeName=node) for _ in range(2 * EACH[NVIDIA] - held)]
        self.wait_placed(added)
        for pod in added:
            ((numa, _),) = nodes.placed[pod].held
            self.fillers[nodes.placed[pod].node, numa].append(pod)
        for node, free in zip(nodes.kubelets, layout, strict=False):
            for numa, count in enumerate(free):
                self.free(node, numa, count)
        nodes.wait_for_labels()

    def clear(self, *, but: Collection[str] = ()) -> None:
        """Delete all pods except ``but``. Pending pods go first, or they would take the freed GPUs."""
        self.nodes.delete(sorted(self.cluster.pods().keys() - but, key=lambda pod: pod in self.nodes.bound))

    def free(self, node: str, numa: int, count: int = 1) -> None:
        self.nodes.delete([self.fillers[node, numa].pop() for _ in range(count)])

    def wait_placed(self, pods: Collection[str]) -> None:
        def pending() -> list[object]:
            return [one["status"] for one in self.cluster.pods().values() if "nodeName" not in one["spec"]]

        placed = self.nodes.placed
        until(lambda: all(pod in placed for pod in pods), "the pods", limit_seconds=120, detail=pending)

    def split(self, pods: Collection[str]) -> int:
        return sum(self.nodes.placed[pod].split for pod in pods)


@contextlib.contextmanager
def gpu_pool(cluster: GatedCluster, count: int, policy: PolicyName = PolicyName.NONE) -> Iterator[GpuPool]:
    if not cluster.replicas:
        cluster.start_gate()
    with (
        emulated_nodes(cluster, count, resource=NVIDIA, policy=policy, goal="pack") as nodes,
        policies(cluster, "pack"),
    ):
        nodes.set_labels(on=True)
        yield (pool := GpuPool(cluster, nodes))
        pool.clear()
