"""A node with 24 DPDK pods is reset without a drain. Their replacements arrive in one burst."""

from __future__ import annotations

import random
import time
from collections import Counter
from pathlib import Path

import pytest
from cluster.gated import MARKER, PODS, setting
from life.programs import start_scripted

RESETS, REPLICAS = int(setting("RESETS", "3")), 24
POOLS = {f"intel.com/pool_{pool}": {f"vf-{pool}-{n}": n % 2 for n in range(64)} for pool in range(4)}
POOL = "intel.com/pool_0"
DPDK = {"cpu": 2, "memory": "128Mi", POOL: 1}
EVEN = ([12, 12], [13, 11], [11, 13])


class Node:
    """Each of its two NUMA nodes has room for all pods. The daemon attaches to the SR-IOV plugin."""

    def __init__(self, cluster):
        self.cluster, self.worker = cluster, cluster.add_worker(2, cpus_each=64)
        self.directory = Path(self.worker.kubelet.paths["devicePluginDirectory"])
        self.worker.daemon.wait_ready()
        self.worker.reload(resources=[], relay={"attach": True})
        self.start_plugin()

    def start_plugin(self):
        self.plugin = start_scripted(
            "sriov", POOLS, directory=self.directory, folder=self.cluster.plane.folder
        )

    def reset(self):
        """Return when only the kubelet runs again. It rejects the pods, because they lack their devices."""
        for program in (self.worker.kubelet, self.worker.daemon, self.plugin):
            program.kill()
        self.worker.runtime.reset()
        # A real node's resets are days apart, and so make no crash loop.
        (self.directory / "numaplace/attached-crashes").unlink(missing_ok=True)
        self.worker.kubelet.start()

    def start_daemon(self):
        self.worker.daemon.start()
        self.worker.daemon.wait_ready()

    def wait_for_replacements(self):
        self.cluster.wait(lambda: not self.cluster.phases()["Running"], "the kubelet to reject the pods")

    def pods_by_numa_node(self):
        cluster = self.cluster
        cluster.wait(lambda: cluster.phases()["Running"] == REPLICAS, "the pods", detail=cluster.phases)
        homes = Counter(POOLS[POOL][vf] for held in self.worker.held().values() for vf in held.devices[POOL])
        print(f"{homes[0]} + {homes[1]}; {cluster.phases()}; {self.worker.metric('turn_requests_total')}")
        cluster.api.delete(f"{PODS}?fieldSelector=status.phase=Failed")
        return [homes[0], homes[1]]


@pytest.fixture(scope="module")
def node(gated_session):
    made = Node(gated_session)
    yield made
    made.plugin.kill()


def test_the_kubelet_alone_fills_the_first_numa_node(gated, node):
    gated.deploy("unmarked", DPDK, replicas=REPLICAS)
    assert node.pods_by_numa_node() == [REPLICAS, 0]


@pytest.mark.timeout(300 * RESETS)
def test_the_replacements_are_spread_if_the_daemon_starts_first(gated, node):
    chance, ends = random.Random(int(setting("SEED", "1"))), []
    gated.deploy("dpdk", DPDK | {MARKER: 1}, replicas=REPLICAS)
    assert node.pods_by_numa_node() in EVEN
    for _ in range(RESETS):
        node.reset()
        node.start_daemon()
        node.wait_for_replacements()
        time.sleep(chance.uniform(0, 10))
        node.start_plugin()
        ends.append(node.pods_by_numa_node())
    assert all(one in EVEN for one in ends), ends


def test_a_cordon_until_the_daemon_is_ready_lets_a_late_daemon_choose_all_devices(gated, node):
    """The advice of docs/production.md, for pods without the marker, which do not wait for the daemon."""
    gated.deploy("unmarked", DPDK, replicas=REPLICAS)
    node.pods_by_numa_node()
    gated.kubectl("cordon", node.worker.name)
    node.reset()
    node.wait_for_replacements()
    node.start_plugin()
    path = f"/api/v1/nodes/{node.worker.name}"
    gated.wait(lambda: gated.api.get(path)["status"]["allocatable"][POOL] != "0", "the node to offer VFs")
    node.start_daemon()
    gated.kubectl("uncordon", node.worker.name)
    node.pods_by_numa_node()
    assert node.worker.metric("decisions_total").total() == REPLICAS
