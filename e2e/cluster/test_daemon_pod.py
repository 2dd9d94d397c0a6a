"""The daemon's pod with the chart's defaults: frozen, started on busy cores, and upgraded on a full node."""

from __future__ import annotations

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml
from cluster.api import Json
from cluster.fresh import GPU_OPERATOR, IMAGE_REPOSITORY, Fresh
from cluster.manual import wait_until_attached
from cluster.releases import released_chart
from harness.cpu_weights import millicores
from harness.flows import wait_for
from harness.hardware import NVIDIA
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace import __version__
from numaplace.daemon.watchdog.program import KILLED

PODS = "/api/v1/namespaces/default/pods"
CHART = "charts/numaplace"
HELM = "helm upgrade --install numaplace {chart} -n numaplace -f values.yaml"
APPLY = "helm template numaplace {chart} -n numaplace -f values.yaml | kubectl apply -f -"

RECOVERY_SECONDS = 15
BLOCK_ON_SIGUSR1 = """
import signal, threading

def block_the_loop(*_):
    threading.Event().wait()

signal.signal(signal.SIGUSR1, block_the_loop)
"""
"""A ``sitecustomize`` module. Python runs signal handlers in the main thread, which is the event loop's."""

pytestmark = pytest.mark.timeout(900)


def prepare(fresh: Fresh) -> None:
    fresh.shell("kubectl create namespace numaplace")
    fresh.shell(f"kubectl label node {fresh.site.node.name} numaplace.io/enabled=true")


def roll_out(fresh: Fresh, command: str, *, chart: str = CHART, **more: object) -> None:
    """Install or upgrade, and wait until a new pod is the only daemon. The gate runs on the other node."""
    node, before = fresh.site.node, set(fresh.site.node.daemon_pods())
    values = {
        "goal": "pack",
        "image": {"repository": IMAGE_REPOSITORY, "tag": __version__},
        "gate": {"replicas": 1, "nodeSelector": {"kubernetes.io/hostname": fresh.site.other.name}},
        "podAnnotations": {"rollout": unique("number")},
    }
    (fresh.checkout / "values.yaml").write_text(yaml.safe_dump(values | more))
    fresh.shell(command.format(chart=chart))
    fresh.site.kubectl("rollout", "status", "ds/numaplace", limit_seconds=600)
    until(lambda: before.isdisjoint(node.daemon_pods()), "the previous daemon to be gone")


def bind(fresh: Fresh, pod: Pod) -> Pod:
    """Create the pod on the node, so that neither the scheduler nor the gate changes the order of pods."""
    manifest = pod.manifest()
    manifest["spec"]["nodeName"] = fresh.site.node.name
    fresh.site.api.create(PODS, manifest)
    return pod


def freeze(fresh: Fresh, signal: str) -> Json:
    """Signal the daemon, create three pods, and check the recovery; return the watchdog's log line."""
    api, node = fresh.site.api, fresh.site.node
    wait_until_attached(fresh, GPU_OPERATOR)
    container = node.daemon_container()
    with ThreadPoolExecutor(1) as pool:
        # The kubelet may remove a container's log soon after its exit.
        log = pool.submit(fresh.site.kubectl, "logs", "--follow", node.daemon_pod())
        node.signal_daemon(signal)
        began = time.monotonic()
        first, *waiting = (
            bind(fresh, Pod.of(unique("pod"), limits)) for limits in ({NVIDIA: 1}, {}, {NVIDIA: 1})
        )
        until(
            lambda: all("startTime" in api.get(f"{PODS}/{pod.name}")["status"] for pod in waiting),
            "the kubelet to start the waiting pods",
            every_seconds=0.2,
        )
        seconds = time.monotonic() - began
    wait_for(node, waiting, limit_seconds=60)
    print(f"SIG{signal}: pods started after {seconds:.1f} s, and ran after {time.monotonic() - began:.1f} s")
    assert seconds <= RECOVERY_SECONDS
    assert node.rejected(first.name).reason == "UnexpectedAdmissionError"
    until(lambda: node.daemon_container() != container, "the next container", limit_seconds=90)
    (line,) = (json.loads(one) for one in log.result().splitlines() if KILLED in one)
    return line


def test_a_frozen_daemon_fails_only_the_pod_under_admission(fresh: Fresh) -> None:
    node = fresh.site.node
    fresh.deploy(GPU_OPERATOR)
    prepare(fresh)
    fault = {"metadata": {"name": "fault"}, "data": {"sitecustomize.py": BLOCK_ON_SIGUSR1}}
    fresh.site.api.create("/api/v1/namespaces/numaplace/configmaps", fault)
    roll_out(
        fresh,
        HELM,
        extraVolumes=[{"name": "fault", "configMap": {"name": "fault"}}],
        extraVolumeMounts=[{"name": "fault", "mountPath": "/fault"}],
        extraEnv=[{"name": "PYTHONPATH", "value": "/fault"}],
    )
    (resident,) = fresh.run(node, {NVIDIA: 1})
    resident_container = fresh.container(resident)
    assert freeze(fresh, "STOP")["stopped"]
    assert "block_the_loop" in freeze(fresh, "USR1")["stacks"]
    assert fresh.container(resident) == resident_container


def test_the_daemon_starts_on_saturated_cores(fresh: Fresh) -> None:
    api, node = fresh.site.api, fresh.site.node
    fresh.deploy(GPU_OPERATOR)
    prepare(fresh)
    # As a job that requests and uses every core. The daemon's container competes with it by CPU weight.
    cores = sorted(os.sched_getaffinity(0))
    allocatable = millicores(api.get(f"/api/v1/nodes/{node.name}")["status"]["allocatable"]["cpu"])
    job = Pod.of(unique("job"), {})
    manifest = job.manifest()
    manifest["spec"] |= {"nodeName": node.name, "terminationGracePeriodSeconds": 0}
    loops = "".join(f"taskset --cpu-list {core} sh -c 'while :; do :; done' & " for core in cores)
    manifest["spec"]["containers"][0] |= {
        "image": f"{IMAGE_REPOSITORY}:{__version__}",
        "command": ["sh", "-c", f"{loops}wait"],
        "resources": {"requests": {"cpu": f"{min(1000 * len(cores), allocatable - 100)}m"}},
    }
    api.create(PODS, manifest)
    wait_for(node, [job], limit_seconds=60)

    def restarts() -> int:
        pod = api.get(f"/api/v1/namespaces/numaplace/pods/{node.daemon_pod()}")
        return pod["status"]["containerStatuses"][0]["restartCount"]

    began = time.monotonic()
    roll_out(fresh, HELM)
    ready_seconds = time.monotonic() - began
    # The daemon loads its client for the API server after it is ready, under the liveness probe.
    until(
        lambda: any(one["event"] == "registered" and one["resource"] == NVIDIA for one in node.daemon_log()),
        "the daemon to attach",
        limit_seconds=600,
        every_seconds=2,
    )
    print(f"ready after {ready_seconds:.0f} s, and attached after {time.monotonic() - began:.0f} s")
    fresh.run(node, {NVIDIA: 1})
    assert restarts() == 0
    assert node.running(job.name)


def fill(fresh: Fresh) -> str:
    """Start a job that leaves exactly the CPU request of a second daemon like the running one."""
    api, node = fresh.site.api, fresh.site.node
    (daemon,) = api.items(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{node.name}")
    request = millicores(daemon["spec"]["containers"][0]["resources"]["requests"]["cpu"])
    allocatable = millicores(api.get(f"/api/v1/nodes/{node.name}")["status"]["allocatable"]["cpu"])
    return fresh.run(node, {"cpu": f"{allocatable - 2 * request}m"})[0]


def is_evicted(fresh: Fresh, pod: str) -> bool:
    return not (fresh.site.api.exists(f"{PODS}/{pod}") and fresh.site.node.running(pod))


@pytest.mark.parametrize("command", [HELM, APPLY], ids=["helm", "kubectl-apply"])
def test_an_upgrade_needs_no_more_room_than_a_released_chart(fresh: Fresh, command: str) -> None:
    prepare(fresh)
    try:
        roll_out(fresh, command, chart=str(released_chart("0.4.0", fresh.checkout)))
        job = fill(fresh)
        roll_out(fresh, command)
        assert not is_evicted(fresh, job)

        # The node was full: a larger request preempts the job.
        larger = {"requests": {"cpu": "500m"}}
        roll_out(fresh, command, resources=larger)
        assert is_evicted(fresh, job)

        # With an unchanged request, an upgrade that stops the old daemon first needs no room.
        jobs = [fill(fresh), *fresh.run(fresh.site.node, larger["requests"])]
        roll_out(fresh, command, resources=larger, updateStrategy={"rollingUpdate": {"maxUnavailable": 1}})
        assert not any(is_evicted(fresh, one) for one in jobs)
    finally:
        if command == APPLY:
            fresh.shell(APPLY.format(chart=CHART).replace("apply", "delete --ignore-not-found"))
