"""The chart's daemon, which requests no CPU, beside a job that uses every core.

The twin is the same node before the installation. Its device plugin requests no CPU either. The job is
Burstable, and each pod has a cgroup. Each test runs with the weights of both cgroup versions; a machine with
v2 has only its own. Other programs on the machine reduce the daemon's share further.
"""

import json
import os
import statistics
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

import pytest
import yaml
from cluster.fresh import GPU_OPERATOR, IMAGE_REPOSITORY, Fresh
from cluster.manual import add_values, wait_until_attached
from cluster.shell import REPOSITORY
from cluster.testsite import NodeSite
from harness.cpu_weights import IS_V2, shares, weight
from harness.flows import run_one_by_one, wait_for
from harness.hardware import NVIDIA
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace import __version__
from numaplace.core.model.names import MARKER
from numaplace.doctor.cpu_shares import MOUNT_VALUES

HELM = "helm upgrade --install numaplace charts/numaplace -n numaplace -f values.yaml"
SMALL = {"cpu": 1, "memory": "64Mi"}
COUNT = 4

pytestmark = pytest.mark.timeout(1800)


@dataclass(frozen=True, slots=True)
class Busy:
    """The node under test. The gate runs on ``other``."""

    node: NodeSite
    other: NodeSite
    is_v1: bool

    @property
    def job_millicores(self) -> int:
        """For each core. On v1, a smaller request has v2's ratio to a pod that requests nothing."""
        return 1000 if IS_V2 or self.is_v1 else shares(0) * weight(1000)


@pytest.fixture(scope="module", params=["v2"] if IS_V2 else ["v2", "v1"])
def busy(request: pytest.FixtureRequest, fresh_session: Fresh) -> Iterator[Busy]:
    """v1 takes the node with the older kubelet, under which the daemon may raise its shares."""
    is_v1, site = request.param == "v1", fresh_session.site
    node, other = (site.other, site.node) if is_v1 else (site.node, site.other)
    # A kubelet that creates this cgroup writes the simulated CPUs into it, which the kernel refuses.
    script = f". {REPOSITORY}/e2e/cluster/cgroups.sh && enter_new_group /sys/fs/cgroup kubepods"
    subprocess.run(fresh_session.large[node.name].space.command("bash", "-c", script), check=True)
    with node.kubelet_with({"cgroupsPerQOS": True}):
        yield Busy(node, other, is_v1)


@contextmanager
def saturated(fresh: Fresh, busy: Busy) -> Iterator[None]:
    node, cores = busy.node, sorted(os.sched_getaffinity(0))
    job = Pod.of(unique("job"), {})
    manifest = job.manifest()
    manifest["spec"] |= {"nodeName": node.name, "terminationGracePeriodSeconds": 0}
    loops = "".join(f"taskset --cpu-list {core} sh -c 'while :; do :; done' & " for core in cores)
    manifest["spec"]["containers"][0] |= {
        "image": f"{IMAGE_REPOSITORY}:{__version__}",
        "command": ["sh", "-c", f"{loops}wait"],
        "resources": {"requests": {"cpu": f"{busy.job_millicores * len(cores)}m"}},
    }
    fresh.site.api.create("/api/v1/namespaces/default/pods", manifest)
    try:
        wait_for(node, [job], limit_seconds=60)
        yield
        assert node.running(job.name)
    finally:
        fresh.shell(f"kubectl delete pod {job.name}")


@contextmanager
def timed(subject: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    print(f"figure {subject}: {time.monotonic() - began:.1f} s")


def install(fresh: Fresh, busy: Busy, **values: object) -> None:
    fresh.shell("cp docs/examples/values.yaml . && kubectl apply -f docs/examples/namespace.yaml")
    gate = {"replicas": 1, "nodeSelector": {"kubernetes.io/hostname": busy.other.name}}
    add_values(fresh, {"goal": "spread", "gate": gate, **values})
    if busy.is_v1 and not os.environ.get("NUMAPLACE_E2E_SERVERS"):
        # The API server is too new for the chart's own mount, so follow doctor's advice.
        add_values(fresh, yaml.safe_load(MOUNT_VALUES))
    fresh.shell(f"kubectl label node {busy.node.name} numaplace.io/enabled=true")
    fresh.shell(f"{HELM} --wait")


def run_pods(node: NodeSite, subject: str, limits: Mapping[str, str | int]) -> list[str]:
    """Start pods one by one, and return their names. No pod may fail."""
    names, seconds = [unique("pod") for _ in range(COUNT)], []
    for name in names:
        began = time.monotonic()
        run_one_by_one(node, [Pod.of(name, limits)], limit_seconds=180)
        seconds.append(time.monotonic() - began)
    print(f"figure {subject}: {statistics.median(seconds):.1f} s, at most {max(seconds):.1f} s")
    return names


def run_twin(fresh: Fresh, busy: Busy, subject: str, limits: Mapping[str, str | int]) -> None:
    with saturated(fresh, busy):
        run_pods(busy.node, f"{subject} in the twin", limits)
    fresh.shell("kubectl delete pods --all --grace-period=1")


def restarts(fresh: Fresh, busy: Busy) -> int:
    pod = fresh.site.api.get(f"/api/v1/namespaces/numaplace/pods/{busy.node.daemon_pod()}")
    return pod["status"]["containerStatuses"][0]["restartCount"]


def test_pods_and_commands(fresh: Fresh, busy: Busy) -> None:
    fresh.deploy(GPU_OPERATOR)
    run_twin(fresh, busy, "a pod's start", SMALL | {NVIDIA: 1})
    install(fresh, busy)
    wait_until_attached(fresh, GPU_OPERATOR, node=busy.node)
    doctor, fit = "kubectl numaplace doctor --all-nodes -o json", f"kubectl numaplace fit {NVIDIA}=2 -o json"

    def findings() -> set[tuple[str, str]]:
        (report,) = json.loads(fresh.shell(doctor).out).values()
        return {(one["level"], one["code"]) for one in report["findings"] if one["code"] != "cpu-starved"}

    with saturated(fresh, busy):
        pods = run_pods(busy.node, "a pod's start", SMALL | {NVIDIA: 1})
        assert [numa for pod in pods for numa in fresh.numa_nodes(pod)] == [0, 1] * (COUNT // 2)
        with timed("fit"):
            fits = fresh.shell(fit).out
        with timed("doctor"):
            found = findings()
    assert fits == fresh.shell(fit).out
    assert found ^ findings() == set()
    assert restarts(fresh, busy) == 0


@pytest.mark.parametrize("marker", [{}, {MARKER: 1}], ids=["attached", "marked"])
def test_an_upgrade(fresh: Fresh, busy: Busy, marker: Mapping[str, int]) -> None:
    """Pods keep arriving, and must run, until the new daemon has taken over."""
    node = busy.node
    fresh.deploy(GPU_OPERATOR)
    install(fresh, busy)
    wait_until_attached(fresh, GPU_OPERATOR, node=busy.node)
    until(lambda: node.allocatable().get(MARKER), "the marker")
    old, deadline = node.daemon_pod(), time.monotonic() + 900

    def has_taken_over() -> bool:
        return old not in node.daemon_pods() and any(
            one["event"] == "registered" and one["resource"] == NVIDIA for one in node.daemon_log()
        )

    with saturated(fresh, busy), timed("an upgrade"):
        fresh.shell(f"{HELM} --set podAnnotations.changed=yes")
        while not has_taken_over():
            assert time.monotonic() < deadline
            pod = Pod.of(unique("pod"), SMALL | {NVIDIA: 1} | marker)
            run_one_by_one(node, [pod], limit_seconds=180)
            fresh.shell(f"kubectl delete pod --grace-period=1 {pod.name}")
    assert restarts(fresh, busy) == 0


def test_steering(fresh: Fresh, busy: Busy) -> None:
    """With v2's weights, a pod can miss its turn, but must run."""
    node = busy.node
    fresh.deploy(GPU_OPERATOR)
    with node.kubelet_with({"topologyManagerPolicy": "single-numa-node"}):
        fresh.wait_for_devices(NVIDIA)
        run_twin(fresh, busy, "a steered pod's start", SMALL | {NVIDIA: 1})
        install(fresh, busy)
        wait_until_attached(fresh, GPU_OPERATOR, node=busy.node)
        until(lambda: node.allocatable().get(MARKER), "the marker")
        with saturated(fresh, busy):
            pods = run_pods(busy.node, "a steered pod's start", SMALL | {NVIDIA: 1, MARKER: 1})
            homes = [numa for pod in pods for numa in fresh.numa_nodes(pod)]
        print(f"figure NUMA nodes of the steered pods: {homes}")
        assert (len(homes), restarts(fresh, busy)) == (COUNT, 0)
        assert homes == [0, 1] * (COUNT // 2) or not busy.is_v1


def test_nri(fresh: Fresh, busy: Busy) -> None:
    """With v2's weights, a container can start unpinned, but must get its CPUs."""
    node = busy.node
    run_twin(fresh, busy, "a pinned pod's start", SMALL)
    install(fresh, busy, config={"nri": {"mode": "exclusive", "reservedCPUs": "0,8"}})
    (first,) = fresh.run(node, SMALL)
    until(lambda: len(fresh.cpus(first)) == 1, "the daemon to pin")
    fresh.shell(f"kubectl delete pod --grace-period=1 {first}")
    with saturated(fresh, busy):
        pods = run_pods(busy.node, "a pinned pod's start", SMALL)
        until(lambda: all(len(fresh.cpus(pod)) == 1 for pod in pods), "exclusive CPUs", limit_seconds=300)
        assert len({fresh.cpus(pod) for pod in pods}) == COUNT
        at_start = [len(large.first_cpus(id_)) == 1 for large, id_ in map(fresh.container, pods)]
        homes = [numa for pod in pods for numa in fresh.numa_nodes(pod)]
        print(f"figure pinned from their start: {sum(at_start)} of {COUNT}, on NUMA nodes {homes}")
        assert all(at_start) or not busy.is_v1
    assert restarts(fresh, busy) == 0
