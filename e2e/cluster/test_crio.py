"""A real kubelet with CRI-O: CPUs, memory and devices of a container are on one NUMA node.

The node has 16 simulated CPUs (large_node.py). Its pods are static ones.
"""

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from cluster.kubelet import POD_RESOURCES, Kubelet, kubelet
from cluster.large_node import ALL, TOPOLOGY, LargeNode, is_connected, large_node
from harness import podresources
from harness.daemon import Daemon
from harness.hardware import VF
from harness.podresources import Held
from harness.pods import Pod, StaticPodFolder, unique
from harness.waiters import until

pytestmark = pytest.mark.skipif(
    "NUMAPLACE_CLUSTER_CRI" not in os.environ, reason="on kind no container runtime stands alone"
)

HOMES = {one.id: frozenset(one.cpus) for one in TOPOLOGY.nodes}


class Node:
    """The node with its kubelet, and the pods on it."""

    def __init__(self, large: LargeNode, kubelet: Kubelet) -> None:
        self.large = large
        self.kubelet = kubelet
        self.cri = large.cri()
        self._pods = StaticPodFolder(large.space.folder / "manifests")

    def run(self, prefix: str, limits: Mapping[str, str | int]) -> str:
        """Run a pod; return the id of its container."""
        pod = Pod.of(unique(prefix), limits)
        self._pods.create(pod)
        return until(lambda: self.container(pod.name), f"pod {pod.name} to run")

    def container(self, pod: str) -> str | None:
        return self.cri.running().get((f"{pod}-{self.large.space.spec.name}", "main"))

    def held(self, container: str) -> Held:
        [pod] = [name for (name, _), id_ in self.cri.running().items() if id_ == container]
        return podresources.list_pods(self.large.space.outside(POD_RESOURCES))[pod]["main"]

    def home(self, container: str) -> int:
        """Return the NUMA node of a container's VFs."""
        [found] = {self.large.hardware.node_of[one] for one in self.held(container).devices[VF]}
        return found

    def seen(self, container: str) -> tuple[set[int], int, str]:
        """Return the NUMA nodes of a container's CPUs, their number, and the NUMA nodes of its memory."""
        cpus = self.large.cpus(container)
        return (
            {home for home, has in HOMES.items() if has & cpus},
            len(cpus),
            self.large.memory_nodes(container),
        )

    def clear(self) -> None:
        for manifest in self._pods.path.glob("*.json"):
            manifest.unlink()
        until(lambda: not self.cri.running(), "all pods to end", detail=self.cri.running)

    @contextlib.contextmanager
    def daemon(self, mode: str) -> Iterator[Daemon]:
        """Run numaplace until the block ends, with memory pinned; no pod is left then."""
        daemon = self.large.daemon(self.kubelet.paths, nri={"mode": mode, "memory": True})
        try:
            daemon.start()
            until(lambda: self._is_served(daemon), "devices and runtime", detail=daemon.tail)
            yield daemon
            self.clear()
        finally:
            daemon.kill()

    def _is_served(self, daemon: Daemon) -> bool:
        known = podresources.allocatable_devices(self.large.space.outside(POD_RESOURCES))
        return len(known.get(VF, ())) == self.large.hardware.count(VF) and is_connected(daemon)


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    scratch = Path(os.environ["NUMAPLACE_CLUSTER_SCRATCH"])
    with (
        large_node("cri-o", scratch, number=5) as large,
        kubelet(large.space, runtime_socket=large.runtime.socket) as running,
    ):
        yield Node(large, running)


def test_cpus_and_memory_are_on_the_numa_node_of_the_devices(node: Node) -> None:
    """The kubelet pins nothing. A restart of CRI-O changes nothing."""
    large = node.large
    with node.daemon("exclusive") as daemon:
        pinned = [node.run("pinned", {VF: 1, "cpu": 3, "memory": "64Mi"}) for _ in range(3)]
        plain = node.run("plain", {"cpu": "100m"})
        homes = [node.home(one) for one in pinned]
        assert set(homes) == HOMES.keys()
        expected = [({home}, 3, str(home)) for home in homes]
        assert [node.seen(one) for one in pinned] == expected
        cpus = [large.cpus(one) for one in pinned]
        assert sum(map(len, cpus)) == len(frozenset().union(*cpus))
        assert large.cpus(plain) == ALL.difference(*cpus)

        large.runtime.end()
        large.runtime.start()
        until(lambda: not is_connected(daemon), "the end of the connection")
        node.cri.connect()
        until(lambda: is_connected(daemon), "a new connection", detail=daemon.tail)
        last = node.run("last", {VF: 1, "cpu": 2, "memory": "64Mi"})
        home = node.home(last)
        assert node.seen(last) == ({home}, 2, str(home))
        assert [large.cpus(one) for one in pinned] == cpus
        assert large.cpus(plain) == ALL.difference(*cpus, large.cpus(last))


def test_memory_follows_the_cpus_that_the_kubelet_gives(node: Node) -> None:
    """Its static CPU manager sets them at the creation, and again every second."""
    static = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0", "cpuManagerReconcilePeriod": "1s"}
    with node.kubelet.running_with(static), node.daemon("follow") as daemon:
        # The kubelet packs: with two equal ones the second would get the rest of the first one's NUMA node.
        sizes = (5, 8)
        pinned = [node.run("given", {VF: 1, "cpu": size, "memory": "64Mi"}) for size in sizes]
        shares = node.run("shares", {VF: 1, "cpu": "100m", "memory": "64Mi"})
        for one, size in zip(pinned, sizes, strict=True):
            cpus = node.held(one).cpus
            [home] = {home for home, has in HOMES.items() if has & cpus}
            assert node.large.cpus(one) == cpus
            assert node.seen(one) == ({home}, size, str(home))
            assert node.home(one) == home
        assert node.large.memory_nodes(shares) == ""
        print(daemon.page("/nri")["containers"])
