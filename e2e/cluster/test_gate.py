"""The binding gate with the default scheduler and real kubelets. README.md lists the variables for sizes."""

from __future__ import annotations

import json
import os
import random
import signal
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cluster.api import Api, Json
from cluster.gated import CPUS_EACH, MARKER, NUMA_NODES, PODS, VFS_EACH, GatedCluster, gated_cluster
from harness.daemon import run_command
from harness.hardware import VF


def _setting(name: str, default: str) -> str:
    return os.environ.get(f"NUMAPLACE_E2E_GATE_{name}", default)


NODES, MIXED = int(_setting("NODES", "2")), int(_setting("PODS", "24"))
FROZEN, DEPLOYED = int(_setting("FROZEN", "20")), int(_setting("DEPLOYED", "0"))
POLICY, STRATEGY = _setting("POLICY", "single-numa-node"), _setting("STRATEGY", "least-allocated")
WEBHOOK_SECONDS = 3

pytestmark = pytest.mark.timeout(600 + 5 * MIXED)
rejecting = pytest.mark.skipif(POLICY == "best-effort", reason="this policy rejects no pod")


@pytest.fixture(scope="module")
def running() -> Iterator[GatedCluster]:
    scratch = Path(os.environ["NUMAPLACE_CLUSTER_SCRATCH"])
    with gated_cluster(scratch, nodes=NODES, policy=POLICY, strategy=STRATEGY) as one:
        yield one


@pytest.fixture
def cluster(running: GatedCluster) -> Iterator[GatedCluster]:
    if not running.replicas:
        running.start_gate(nomination=False)
    yield running
    running.clear()


def _denial(pod: Json) -> str:
    messages = (one.get("message", "") for one in pod["status"].get("conditions", ()))
    return next((one for one in messages if "numaplace gate: " in one), "")


def _by_the_kep(steps: list[Json], directory: Path) -> dict[str, list[int]]:
    """Return each pod's NUMA nodes on a simulated kubelet that implements KEP-6007."""
    numa = range(NUMA_NODES)
    scenario = {
        "node": {
            "numaNodes": [
                {"id": n, "cpus": f"{n * CPUS_EACH}-{(n + 1) * CPUS_EACH - 1}", "memory": "8Gi"} for n in numa
            ],
            "devices": [{"resource": VF, "numa": n, "count": VFS_EACH} for n in numa],
        },
        "kubelet": {
            "topologyManagerPolicy": POLICY,
            "cpuManagerPolicy": "static",
            "memoryManagerPolicy": "Static",
            "reservedSystemCPUs": "0",
            "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1124Mi"}}],
        },
        "placement": {"strategy": STRATEGY, "enforcement": "kubelet"},
        "steps": steps,
    }
    file = directory / "scenario.json"
    file.write_text(json.dumps(scenario))
    played = json.loads(run_command("simulate", str(file), "-o", "json"))["steps"]
    return {one["pod"]: one["containers"][0]["affinity"] for one in played if "pod" in one}


def test_mixed_pods_land_where_the_kep_puts_them(cluster: GatedCluster, tmp_path: Path) -> None:
    """At most 12 pods run at a time, so each one fits a NUMA node. A third have only CPUs and the marker."""
    chance, worker = random.Random(1), cluster.workers[0]
    steps: list[Json] = []
    landed: dict[str, list[int]] = {}
    live: set[str] = set()
    while len(landed) < MIXED:
        for name in chance.sample(sorted(live), chance.randint(len(live) // 3, len(live) * 2 // 3)):
            cluster.api.delete(f"{PODS}/{name}", grace_seconds=0)
            live.remove(name)
            steps.append({"delete": name})
        cluster.wait(lambda live=live: worker.held().keys() == live, "deleted pods to be gone")
        count = min(chance.choice((1, 4, 8, 12)), 12 - len(live), MIXED - len(landed))
        burst = {
            f"mixed-{number}": {"cpu": chance.randint(1, 3), "memory": f"{chance.randint(1, 4) * 128}Mi"}
            | ({MARKER: 1}, {VF: 1}, {VF: 2})[number % 3]
            for number in range(len(landed), len(landed) + count)
        }
        with ThreadPoolExecutor(len(burst)) as pool:
            list(pool.map(lambda one: cluster.create(*one, node=worker.name), burst.items()))
        live |= burst.keys()
        cluster.wait_running(len(live))
        landed |= worker.numa_nodes()
        for name in filter(burst.__contains__, worker.arrivals()):
            limits = {key: amount for key, amount in burst[name].items() if key != MARKER}
            steps.append({"create": {"name": name, "containers": [{"name": "main", **limits}]}})
    print("bindings:", dict(cluster.metric("bindings_total")), dict(cluster.metric("denials_total")))
    expected = _by_the_kep(steps, tmp_path)
    equal = sum(landed[name] == expected[name] for name in landed)
    print(f"{equal} of {MIXED} pods are where the KEP puts them")
    print(
        *(line for line in worker.daemon.metrics().splitlines() if line.startswith("numaplace_turn")),
        sep="\n",
    )
    assert landed == expected


def test_pods_wait_for_a_daemon_that_restarts(cluster: GatedCluster) -> None:
    worker = cluster.workers[0]
    # The scheduler must not learn that the devices are gone: that would keep the pods back without the gate.
    worker.kubelet.process.signal(signal.SIGSTOP)
    try:
        worker.daemon.kill()
        for number in range(4):
            cluster.create(f"waiting-{number}", {VF: 1}, node=worker.name)
        cluster.wait(
            lambda: all("is restarting" in _denial(one) for one in cluster.pods().values()), "denials"
        )
    finally:
        worker.kubelet.process.signal(signal.SIGCONT)
        worker.daemon.start()
    cluster.wait_running(4)


def test_frozen_replicas_stop_no_scheduling(cluster: GatedCluster) -> None:
    controllers, longest = Api(cluster.plane.kubeconfig("controller-manager")), 0.0

    def bound() -> bool:
        nonlocal longest
        began = time.monotonic()
        controllers.get("/api/v1/namespaces/default")
        longest = max(longest, time.monotonic() - began)
        return len(cluster.api.items(f"{PODS}?fieldSelector=spec.nodeName!=")) == FROZEN

    with cluster.frozen_gate():
        with ThreadPoolExecutor(16) as pool:
            for number in range(FROZEN):
                pool.submit(cluster.create, f"frozen-{number}", {})
            cluster.wait(bound, f"{FROZEN} pods to be bound")
        assert "did not reach the binding gate" in cluster.doctor()
    print(f"the longest request of the controller manager: {longest:.2f} s")
    assert longest < WEBHOOK_SECONDS


@rejecting
def test_a_pod_that_cannot_be_aligned_waits_and_runs_where_it_is_nominated(cluster: GatedCluster) -> None:
    for number in range(NUMA_NODES):
        cluster.create(f"filler-{number}", {VF: 5}, node="n1")
    cluster.wait_running(NUMA_NODES)
    n1 = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]}]}
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": n1}]}
    before = cluster.metric("denials_total")["reject"]
    cluster.deploy("wide", {VF: 4}, replicas=1, affinity={"nodeAffinity": preferred})
    cluster.wait(lambda: cluster.metric("denials_total")["reject"] >= before + 2, "two denials")
    assert cluster.phases() == {"Running": NUMA_NODES, "Pending": 1}
    (denial,) = filter(None, map(_denial, cluster.pods().values()))
    assert "node n1 would reject the pod" in denial
    print(denial)
    # Without a replica, a binding would pass.
    with cluster.plane.scheduler_paused():
        cluster.start_gate(nomination=True)
    cluster.wait_running(NUMA_NODES + 1)
    assert cluster.metric("nominations_total")["nominated"]
    assert len(cluster.workers[0].held()) == NUMA_NODES


@rejecting
@pytest.mark.skipif(not DEPLOYED, reason="set NUMAPLACE_E2E_GATE_DEPLOYED")
@pytest.mark.parametrize("mode", ["nomination", "denial", "no gate"])
def test_deployments_that_fill_the_nodes(cluster: GatedCluster, mode: str) -> None:
    """Compares the modes over a fixed time; only with nomination is every pod that fits expected to run."""
    cluster.start_gate(nomination=mode == "nomination")
    if mode == "no gate":
        cluster.stop_gate()
    sizes = {"a": (1, 0), "b": (1, 1), "c": (2, 0), "d": (1, 1), "e": (3, 1), "f": (2, 3), "g": (5, 0)}
    shares = Counter("aaaaabbbbcccdddeeffg"[number % 20] for number in range(DEPLOYED))
    for name, (cpus, vfs) in sizes.items():
        limits = {"cpu": cpus, "memory": "64Mi", **({VF: vfs} if vfs else {MARKER: 1})}
        cluster.deploy(name, limits, replicas=shares[name])

    def could_run() -> list[str]:
        free = [one for worker in cluster.workers for one in worker.free()]
        pending = [name for name, one in cluster.pods().items() if one["status"]["phase"] == "Pending"]
        return [
            name
            for name in pending
            if any(sizes[name[0]][0] <= c and sizes[name[0]][1] <= v for c, v in free)
        ]

    time.sleep(45)
    if mode == "nomination":
        cluster.wait(lambda: not could_run(), "each pod that fits to run", detail=could_run)
    phases = cluster.phases()
    print(
        f"{mode}: {dict(phases)}, pending pods that fit: {len(could_run())}", cluster.metric("bindings_total")
    )
    assert phases.total() >= DEPLOYED
    assert mode == "no gate" or not phases["Failed"]
