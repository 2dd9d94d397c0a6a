"""The harness can start a pod on this machine. If this fails, the cause is not in numaplace."""

import os

import pytest
from cluster.builds import built
from cluster.kubelet import kubelet
from cluster.large_node import large_node
from harness.pods import Pod, StaticPodFolder
from harness.waiters import until

pytestmark = pytest.mark.skipif(
    "NUMAPLACE_CLUSTER_CRI" not in os.environ, reason="on kind no container runtime stands alone"
)


def test_a_node_starts_a_pod() -> None:
    with large_node("containerd", built("scratch"), number=6) as node:
        # Without a kubelet's DNS settings, the runtime copies the node's /etc/resolv.conf.
        node.cri().run_pod("direct", "direct", guaranteed=True)

        StaticPodFolder(node.space.folder / "manifests").create(Pod.of("first", {"cpu": 1, "memory": "64Mi"}))
        with kubelet(node.space, runtime_socket=node.runtime.socket) as running:
            until(
                lambda: [status.get("phase") for status in running.pods().values()] == ["Running"],
                "the pod to run",
                every_seconds=1,
                detail=running.pods,
            )
