"""A kubelet without managers: the daemon's pod tells containerd on which CPUs containers run (NRI).

Each NUMA node has one CPU, so none can be exclusive: e2e/guest shows that.
"""

from collections.abc import Iterator

import pytest
from cluster.testsite import NodeSite, Site
from harness.flows import run_one_by_one
from harness.hardware import NVIDIA, VF
from harness.pods import Container, Pod, unique
from harness.waiters import until


@pytest.fixture
def following(site: Site) -> Iterator[NodeSite]:
    """The first node: the machine has its CPUs."""
    site.configure("least-allocated", over={"config": {"nri": {"mode": "follow"}}})
    yield site.node
    site.both.clear()
    site.configure("most-allocated")


def test_containers_run_beside_their_devices(following: NodeSite) -> None:
    node = following
    until(lambda: _connected(node) == 1, "containerd to be connected", detail=node.daemon_log)
    pods = [Pod.of(unique("beside"), {VF: 1, NVIDIA: 1}) for _ in range(2)]
    plain = Pod.of(unique("plain"), {"cpu": "10m"})
    run_one_by_one(node, [*pods, plain], limit_seconds=60)
    placed = node.placement()
    homes = {pod.name: next(iter(placed.nodes(pod.name))) for pod in pods}
    assert set(homes.values()) == {0, 1}
    for name, home in homes.items():
        assert node.given(name, "main").cpus == str(home)
        event = until(lambda name=name: node.event(name, "NUMAPinned"), "the Event", detail=node.daemon_log)
        print(event["message"])
        assert f"runs on CPUs {home} (NUMA {home}), beside its devices" in event["message"]
    assert node.given(plain.name, "main").cpus == "0-1"
    shown = node.execute("numaplace", "inspect")
    assert all(name in shown.partition("PINNED POD")[2] for name in homes)


def test_init_containers_run_beside_their_devices(following: NodeSite) -> None:
    """The kubelet lists none of what they have; it goes over to the pod's container."""
    node = following
    until(lambda: _connected(node) == 1, "containerd to be connected", detail=node.daemon_log)
    load, proxy = Container("load", {VF: 1}, ends=True), Container("proxy", {NVIDIA: 1}, sidecar=True)
    pod = Pod(unique("staged"), (Container(limits={VF: 1}),), init_containers=(load, proxy))
    run_one_by_one(node, [pod], limit_seconds=60)
    held = node.held()[pod.name]
    for name, holder in (("load", "main"), ("proxy", "proxy"), ("main", "main")):
        [home] = {node.hardware.node_of[one] for ids in held[holder].devices.values() for one in ids}
        assert node.given(pod.name, name).cpus == str(home), name


def _connected(node: NodeSite) -> float:
    return node.metrics(node.metrics_url()).get("numaplace_nri_connected", 0)
