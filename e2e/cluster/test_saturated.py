"""The chart's daemon, which requests no CPU, beside a job that uses every core.

The twin is the same node before the installation. Its device plugin requests no CPU either. The weights are
those of cgroup v2, also on a machine with v1. There, ``NUMAPLACE_E2E_WEIGHTS=v1`` takes those of v1, with
which the tests give figures until they fail, unless ``NUMAPLACE_E2E_REMEDY=1`` adds the manual's remedy.
Other programs on the machine reduce the daemon's share further.
"""

import json
import os
import statistics
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import pytest
from cluster.fresh import GPU_OPERATOR, IMAGE_REPOSITORY, Fresh
from cluster.manual import add_values, wait_until_attached
from harness.cpu_weights import IS_V2, shares, weight
from harness.flows import run_one_by_one, wait_for
from harness.hardware import NVIDIA
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace import __version__
from numaplace.core.model.names import MARKER

HELM = "helm upgrade --install numaplace charts/numaplace -n numaplace -f values.yaml"
AS_WITH_V2 = not IS_V2 and os.environ.get("NUMAPLACE_E2E_WEIGHTS") != "v1"
JOB_MILLICORES = shares(0) * weight(1000) if AS_WITH_V2 else 1000
"""For each core. With v1, a smaller request has v2's ratio to a container that requests nothing."""
REMEDY = {"resources": {"requests": {"cpu": "250m"}}, "priorityClassName": "system-node-critical"}
SMALL = {"cpu": 1, "memory": "64Mi"}
COUNT = 4 if IS_V2 or AS_WITH_V2 else 2

pytestmark = pytest.mark.timeout(1800)


@contextmanager
def saturated(fresh: Fresh) -> Iterator[None]:
    node, cores = fresh.site.node, sorted(os.sched_getaffinity(0))
    job = Pod.of(unique("job"), {})
    manifest = job.manifest()
    manifest["spec"] |= {"nodeName": node.name, "terminationGracePeriodSeconds": 0}
    loops = "".join(f"taskset --cpu-list {core} sh -c 'while :; do :; done' & " for core in cores)
    manifest["spec"]["containers"][0] |= {
        "image": f"{IMAGE_REPOSITORY}:{__version__}",
        "command": ["sh", "-c", f"{loops}wait"],
        "resources": {"requests": {"cpu": f"{JOB_MILLICORES * len(cores)}m"}},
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


def install(fresh: Fresh, **values: object) -> None:
    """The gate runs on the other node."""
    fresh.shell("cp docs/examples/values.yaml . && kubectl apply -f docs/examples/namespace.yaml")
    gate = {"replicas": 1, "nodeSelector": {"kubernetes.io/hostname": fresh.site.other.name}}
    add_values(fresh, {"goal": "spread", "gate": gate, **values})
    if os.environ.get("NUMAPLACE_E2E_REMEDY"):
        add_values(fresh, REMEDY)
    fresh.shell(f"kubectl label node {fresh.site.node.name} numaplace.io/enabled=true")
    fresh.shell(f"{HELM} --wait")


def run_pods(fresh: Fresh, subject: str, limits: Mapping[str, str | int]) -> list[str]:
    """Start pods one by one, and return their names. No pod may fail."""
    names, seconds = [unique("pod") for _ in range(COUNT)], []
    for name in names:
        began = time.monotonic()
        run_one_by_one(fresh.site.node, [Pod.of(name, limits)], limit_seconds=180)
        seconds.append(time.monotonic() - began)
    print(f"figure {subject}: {statistics.median(seconds):.1f} s, at most {max(seconds):.1f} s")
    return names


def run_twin(fresh: Fresh, subject: str, limits: Mapping[str, str | int]) -> None:
    with saturated(fresh):
        run_pods(fresh, f"{subject} in the twin", limits)
    fresh.shell("kubectl delete pods --all --grace-period=1")


def restarts(fresh: Fresh) -> int:
    pod = fresh.site.api.get(f"/api/v1/namespaces/numaplace/pods/{fresh.site.node.daemon_pod()}")
    return pod["status"]["containerStatuses"][0]["restartCount"]


def test_pods_and_commands(fresh: Fresh) -> None:
    fresh.deploy(GPU_OPERATOR)
    run_twin(fresh, "a pod's start", SMALL | {NVIDIA: 1})
    install(fresh)
    wait_until_attached(fresh, GPU_OPERATOR)
    doctor, fit = "kubectl numaplace doctor --all-nodes -o json", f"kubectl numaplace fit {NVIDIA}=2 -o json"

    def findings() -> set[tuple[str, str]]:
        (report,) = json.loads(fresh.shell(doctor).out).values()
        return {(one["level"], one["code"]) for one in report["findings"] if one["code"] != "cpu-starved"}

    with saturated(fresh):
        pods = run_pods(fresh, "a pod's start", SMALL | {NVIDIA: 1})
        assert [numa for pod in pods for numa in fresh.numa_nodes(pod)] == [0, 1] * (COUNT // 2)
        with timed("fit"):
            fits = fresh.shell(fit).out
        with timed("doctor"):
            found = findings()
    assert fits == fresh.shell(fit).out
    assert found ^ findings() == set()
    assert restarts(fresh) == 0


@pytest.mark.parametrize("marker", [{}, {MARKER: 1}], ids=["attached", "marked"])
def test_an_upgrade(fresh: Fresh, marker: Mapping[str, int]) -> None:
    """Pods keep arriving, and must run, until the new daemon has taken over."""
    node = fresh.site.node
    fresh.deploy(GPU_OPERATOR)
    install(fresh)
    wait_until_attached(fresh, GPU_OPERATOR)
    until(lambda: node.allocatable().get(MARKER), "the marker")
    old, deadline = node.daemon_pod(), time.monotonic() + 900

    def has_taken_over() -> bool:
        return old not in node.daemon_pods() and any(
            one["event"] == "registered" and one["resource"] == NVIDIA for one in node.daemon_log()
        )

    with saturated(fresh), timed("an upgrade"):
        fresh.shell(f"{HELM} --set podAnnotations.changed=yes")
        while not has_taken_over():
            assert time.monotonic() < deadline
            pod = Pod.of(unique("pod"), SMALL | {NVIDIA: 1} | marker)
            run_one_by_one(node, [pod], limit_seconds=180)
            fresh.shell(f"kubectl delete pod --grace-period=1 {pod.name}")
    assert restarts(fresh) == 0


def test_steering(fresh: Fresh) -> None:
    """A pod can miss its turn, but must run."""
    node = fresh.site.node
    fresh.deploy(GPU_OPERATOR)
    with node.kubelet_with({"topologyManagerPolicy": "single-numa-node"}):
        fresh.wait_for_devices(NVIDIA)
        run_twin(fresh, "a steered pod's start", SMALL | {NVIDIA: 1})
        install(fresh)
        wait_until_attached(fresh, GPU_OPERATOR)
        until(lambda: node.allocatable().get(MARKER), "the marker")
        with saturated(fresh):
            pods = run_pods(fresh, "a steered pod's start", SMALL | {NVIDIA: 1, MARKER: 1})
            homes = [numa for pod in pods for numa in fresh.numa_nodes(pod)]
        print(f"figure NUMA nodes of the steered pods: {homes}")
        assert (len(homes), restarts(fresh)) == (COUNT, 0)


def test_nri(fresh: Fresh) -> None:
    """A container can start unpinned, but must get its CPUs."""
    node = fresh.site.node
    run_twin(fresh, "a pinned pod's start", SMALL)
    install(fresh, config={"nri": {"mode": "exclusive", "reservedCPUs": "0,8"}})
    (first,) = fresh.run(node, SMALL)
    until(lambda: len(fresh.cpus(first)) == 1, "the daemon to pin")
    fresh.shell(f"kubectl delete pod --grace-period=1 {first}")
    with saturated(fresh):
        pods = run_pods(fresh, "a pinned pod's start", SMALL)
        until(lambda: all(len(fresh.cpus(pod)) == 1 for pod in pods), "exclusive CPUs", limit_seconds=300)
        assert len({fresh.cpus(pod) for pod in pods}) == COUNT
        at_start = [len(large.first_cpus(id_)) == 1 for large, id_ in map(fresh.container, pods)]
        homes = [numa for pod in pods for numa in fresh.numa_nodes(pod)]
        print(f"figure pinned from their start: {sum(at_start)} of {COUNT}, on NUMA nodes {homes}")
    assert restarts(fresh) == 0
