"""A pod that has ended does not count for the next pod, although kubelets before 1.34 still list it."""

from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from harness.apiserver import fake_cluster
from harness.backend import Tools
from harness.equipped import EquippedNode, equipped_node
from harness.hardware import declare
from harness.kubelet import NODE_NAME, KubeletOptions, kubelet_minor
from harness.landing import land
from harness.logs import LogKeeper
from harness.pods import Container, Pod, unique
from harness.steering import count, wait_listed
from harness.turns import gated, turn_request
from harness.waiters import until

VF = "example.com/vf"
DEVICES = {f"vf-{node}-{number}": node for node in range(2) for number in range(4)}
LARGE = {"cpu": 15, "memory": "2Gi"}
"""All CPUs of NUMA node 0 that are not reserved."""
SMALL = {VF: 1, "cpu": 2, "memory": "1Gi"}


def node_of(
    policy: str, tools: Tools, scratch: Path, logs: LogKeeper, **gates: bool
) -> AbstractContextManager[EquippedNode]:
    # Only an admission releases an ended pod's CPUs, so the result does not depend on timing.
    extra = {"cpuManagerReconcilePeriod": "1h", "featureGates": gates}
    options = KubeletOptions(policy, static_cpu_manager=True, static_memory_manager=True, extra=extra)
    equip = partial(declare, devices={VF: DEVICES})
    return equipped_node(tools, scratch, numa_nodes=2, options=options, logs=logs, cpus_each=16, equip=equip)


@pytest.fixture(scope="module")
def site(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    """A kubelet of any version that lists ended pods."""
    gates = {"KubeletPodResourcesListUseActivePods": False} if kubelet_minor(tools.kubelet) >= 34 else {}
    with node_of("none", tools, scratch, logs, **gates) as site:
        yield site


def wait_ended(site: EquippedNode, pod: Pod) -> None:
    """Wait until the kubelet would report the end to an API server. Its own page shows the phase earlier."""
    line = f'"SyncTerminatedPod exit" pod="default/{pod.name}-{NODE_NAME}"'
    until(lambda: line in site.node.kubelet.log.read_text(errors="replace"), "the pod to end")


def test_devices_follow_the_cpus_that_a_succeeded_job_had(site: EquippedNode, tmp_path: Path) -> None:
    job = Pod(unique("job"), (Container(limits=LARGE | {VF: 4}, ends=True),), restart_policy="Never")
    following = Pod.of(unique("next"), SMALL)
    with (
        fake_cluster(tmp_path) as cluster,
        site.daemon("least-allocated", steering={}, cluster=cluster) as daemon,
    ):
        until(lambda: count(daemon, "cluster_watch_connected") == 1, "the watch", detail=daemon.tail)
        site.node.create(job)
        wait_ended(site, job)
        cluster.mirror(site.node.kubelet)
        cluster.announce(following)
        wait_listed(daemon)
        (found,) = land(site, [following])
    assert found.devices == found.cpus == {0}


def test_without_an_api_server_a_failed_pod_is_known_by_its_devices(site: EquippedNode) -> None:
    job = replace(Pod.of(unique("job"), LARGE | {VF: 1}), restart_policy="Never")
    with site.daemon("least-allocated", steering={}) as daemon:
        # Kubelet 1.31 shows no change of the last pod that it admitted.
        first, _ = land(site, [job, Pod.of(unique("other"), {})])
        assert first.devices == first.cpus == {0}
        wait_listed(daemon)
        site.node.crash(job.name)
        wait_ended(site, job)
        wait_listed(daemon)
        (found,) = land(site, [Pod.of(unique("next"), SMALL)])
    assert found.devices == {0}


def test_steering_returns_to_the_numa_node_of_a_failed_pod(
    tools: Tools, scratch: Path, logs: LogKeeper
) -> None:
    job = replace(Pod.of(unique("job"), LARGE | {"cpu": 8}), restart_policy="Never")
    following = Pod.of(unique("next"), SMALL)
    with node_of("single-numa-node", tools, scratch, logs) as site, gated(site, "least-allocated") as gate:
        assert gate.land([job])[0].nodes == (0,)
        assert gate.daemon.post("/turn", turn_request(following, check=True))["numaNodes"] == [1]
        site.node.crash(job.name)
        wait_ended(site, job)
        gate.report()
        wait_listed(gate.daemon)
        assert gate.land([following])[0].nodes == (0,)
