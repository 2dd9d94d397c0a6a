"""What pods request, from the real kubelet's Pods API alone: static pods, no API server."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.equipped import EquippedNode
from harness.kubelet import NODE_NAME
from harness.landing import land
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.static_cpus import NODES, VF, node_with_static_cpus, vf_pods
from harness.waiters import until

GPU = "example.com/gpu"
DEVICES = {
    resource: {f"{resource[12:]}-{node}-{number}": node for node in range(NODES) for number in range(count)}
    for resource, count in {VF: 8, GPU: 2}.items()
}


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    with node_with_static_cpus(tools, scratch, logs, DEVICES) as site:
        if not site.node.kubelet.pods_socket.exists():
            pytest.skip("this kubelet has no Pods API: it is on by default from 1.37")
        yield site


def test_the_whole_request_is_known_while_a_pod_is_admitted(site: EquippedNode) -> None:
    """The first pod of its kind, and its first resource: nothing else could tell."""
    limits = {VF: 1, GPU: 1, "cpu": 2, "memory": "1Gi"}
    with site.daemon("least-allocated", pods_api=True) as daemon:
        pod = Pod.of(unique("both"), limits)
        (landed,) = land(site, [pod])
        assert landed.admitted, landed.refusal
        lines = partial(daemon.decisions, f"{pod.name}-{NODE_NAME}")
        until(lambda: len(lines()) == 2, "both decisions in the log", detail=daemon.tail)
    known = {VF: 1, GPU: 1, "cpu": 2, "memory": 1 << 30}
    assert [line["request"] for line in lines()] == [known, known]
    assert len(landed.devices) == 1


def test_devices_are_where_the_cpus_are_without_an_api_server(site: EquippedNode) -> None:
    with site.daemon("least-allocated", pods_api=True, steering={}) as daemon:
        found = [land(site, [pod])[0] for pod in vf_pods()]
        assert all(one.admitted and one.devices and one.cpus for one in found), daemon.tail()
    assert all(one.devices <= one.cpus for one in found), found
