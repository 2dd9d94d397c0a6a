"""Devices beside the CPUs under Topology Manager policy none: the real CPU manager chooses as foretold."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness.apiserver import fake_cluster
from harness.backend import Tools
from harness.equipped import EquippedNode
from harness.landing import Landing, land
from harness.logs import LogKeeper
from harness.report import Report
from harness.static_cpus import NODES, SIZES, VF, node_with_static_cpus, vf_pods
from harness.steering import count
from harness.waiters import until

VFS_EACH = 8
DEVICES = {f"vf-{node}-{number}": node for node in range(NODES) for number in range(VFS_EACH)}


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    with node_with_static_cpus(tools, scratch, logs, {VF: DEVICES}) as site:
        yield site


def land_known(site: EquippedNode, folder: Path, **settings: Any) -> list[Landing]:
    """Run the pods one by one, each known to the API server before, and return where they are."""
    pods = vf_pods()
    folder.mkdir()
    with (
        fake_cluster(folder) as cluster,
        site.daemon("least-allocated", steering={}, cluster=cluster, settings=settings) as daemon,
    ):
        until(lambda: count(daemon, "cluster_watch_connected") == 1, "the watch", detail=daemon.tail)
        for pod in pods:
            cluster.announce(pod)
        found = [land(site, [pod])[0] for pod in pods]
    assert all(one.admitted and one.devices and one.cpus for one in found)
    return found


def test_devices_are_where_the_cpus_are(site: EquippedNode, tmp_path: Path, report: Report) -> None:
    beside = land_known(site, tmp_path / "beside")
    apart = land_known(site, tmp_path / "apart", followCPUs=False)
    together, alone = (sum(one.devices <= one.cpus for one in found) for found in (beside, apart))
    report.lines.append(f"VF beside the CPUs of its container: {together} of {len(SIZES)}, else {alone}")
    assert [one.cpus for one in beside] == [one.cpus for one in apart], "the kubelet's choice is its own"
    assert all(one.devices <= one.cpus for one in beside), beside
    assert {tuple(one.devices) for one in apart} == {(node,) for node in range(NODES)}
