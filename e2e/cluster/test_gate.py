"""The binding gate with the default scheduler and real kubelets. README.md lists the variables for sizes."""

import random
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster.api import Api
from cluster.gated import MARKER, NUMA_NODES, PODS, POLICY, GatedCluster, denial_of, setting
from cluster.kep_history import History
from harness.hardware import VF
from harness.pods import Pod

MIXED, FROZEN, DEPLOYED = (
    int(setting("PODS", "24")),
    int(setting("FROZEN", "20")),
    int(setting("DEPLOYED", "0")),
)
WEBHOOK_SECONDS = 3

pytestmark = pytest.mark.timeout(600 + 5 * MIXED)
rejecting = pytest.mark.skipif(POLICY == "best-effort", reason="this policy rejects no pod")


def test_mixed_pods_land_where_the_kep_puts_them(gated: GatedCluster) -> None:
    """At most 12 pods run at a time, so each one fits a NUMA node. A third have only CPUs and the marker."""
    chance, history = random.Random(1), History(gated)
    created = 0
    while created < MIXED:
        live = sorted(history.live)
        history.delete(chance.sample(live, chance.randint(len(live) // 3, len(live) * 2 // 3)))
        count = min(chance.choice((1, 4, 8, 12)), 12 - len(history.live), MIXED - created)
        burst = {
            f"mixed-{number}": {"cpu": chance.randint(1, 3), "memory": f"{chance.randint(1, 4) * 128}Mi"}
            | ({MARKER: 1}, {VF: 1}, {VF: 2})[number % 3]
            for number in range(created, created + count)
        }
        created += count
        landed, expected = history.create(burst)
        assert landed == expected, history.report()
    print(f"{created} pods are where the KEP puts them", history.report())


def test_pods_wait_for_a_daemon_that_restarts(gated: GatedCluster) -> None:
    worker = gated.workers[0]
    # The scheduler must not learn that the devices are gone: that would keep the pods back without the gate.
    worker.kubelet.process.signal(signal.SIGSTOP)
    try:
        worker.daemon.kill()
        for number in range(4):
            gated.create(f"waiting-{number}", {VF: 1}, node=worker.name)
        gated.wait(lambda: all("is restarting" in denial_of(one) for one in gated.pods().values()), "denials")
    finally:
        worker.kubelet.process.signal(signal.SIGCONT)
        worker.daemon.start()
    gated.wait_running(4)


def test_pods_that_opt_out_of_the_marker_wait_for_the_daemon_too(gated: GatedCluster) -> None:
    """The kubelet would reject them for their limit of 0, and the scheduler ignores that limit."""
    worker, guaranteed = gated.workers[0], {"cpu": 1, "memory": "64Mi"}
    worker.daemon.terminate()
    try:
        gated.wait(lambda: not worker.shown_devices().get(MARKER), "the kubelet to lose the markers")
        gated.create("guaranteed", guaranteed | {MARKER: 0}, node=worker.name)
        gated.create("best-effort", {MARKER: 0}, node=worker.name)
        gated.wait(lambda: all("is restarting" in denial_of(one) for one in gated.pods().values()), "denials")
    finally:
        worker.daemon.start()
    gated.wait_running(2)


def test_frozen_replicas_stop_no_scheduling(gated: GatedCluster) -> None:
    controllers, longest = Api(gated.plane.kubeconfig("controller-manager")), 0.0

    def bound() -> bool:
        nonlocal longest
        began = time.monotonic()
        controllers.get("/api/v1/namespaces/default")
        longest = max(longest, time.monotonic() - began)
        return len(gated.api.items(f"{PODS}?fieldSelector=spec.nodeName!=")) == FROZEN

    with gated.frozen_gate():
        with ThreadPoolExecutor(16) as pool:
            for number in range(FROZEN):
                pool.submit(gated.create, f"frozen-{number}", {})
            gated.wait(bound, f"{FROZEN} pods to be bound")
        assert "gate-timeout" in gated.doctor()
    print(f"the longest request of the controller manager: {longest:.2f} s")
    assert longest < WEBHOOK_SECONDS


@rejecting
def test_a_stateful_set_with_a_claim_waits_instead_of_failing(gated: GatedCluster) -> None:
    worker, denials = gated.workers[0], gated.metric("denials_total")["reject"]
    rejections = worker.rejections()
    spec = Pod.of("database", {VF: 9}).manifest()["spec"] | {"nodeSelector": {"kubernetes.io/hostname": "n1"}}
    gated.stateful_set("database", spec, replicas=1, labels={"app": "database"}, claim=gated.bound_claim())
    gated.wait(lambda: gated.metric("denials_total")["reject"] > denials, "a denial")
    assert (gated.phases(), worker.rejections()) == ({"Pending": 1}, rejections)


@rejecting
def test_a_pod_that_cannot_be_aligned_waits_and_runs_where_it_is_nominated(gated: GatedCluster) -> None:
    for number in range(NUMA_NODES):
        gated.create(f"filler-{number}", {VF: 5}, node="n1")
    gated.wait_running(NUMA_NODES)
    n1 = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]}]}
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": n1}]}
    before = gated.metric("denials_total")["reject"]
    gated.deploy("wide", {VF: 4}, replicas=1, affinity={"nodeAffinity": preferred})
    gated.wait(lambda: gated.metric("denials_total")["reject"] >= before + 2, "two denials")
    assert gated.phases() == {"Running": NUMA_NODES, "Pending": 1}
    (denial,) = filter(None, map(denial_of, gated.pods().values()))
    assert "node n1 would reject the pod" in denial
    assert "UTC numaplace no longer holds it back" in denial
    assert "default/wide-" in str(gated.workers[0].daemon.page("/steering")["gate"]["deniedPods"])
    print(denial)
    # Without a replica, a binding would pass. The daemons recognise these replicas by their token.
    with gated.plane.scheduler_paused():
        gated.start_gate(nomination=True, hostNetwork=True, port=9443)
    gated.wait_running(NUMA_NODES + 1)
    assert gated.metric("nominations_total")["nominated"]
    assert len(gated.workers[0].held()) == NUMA_NODES


@rejecting
@pytest.mark.skipif(not DEPLOYED, reason="set NUMAPLACE_E2E_GATE_DEPLOYED")
@pytest.mark.parametrize("mode", ["nomination", "denial", "no gate"])
def test_deployments_that_fill_the_nodes(gated: GatedCluster, mode: str) -> None:
    """Compares the modes over a fixed time; only with nomination is every pod that fits expected to run."""
    gated.start_gate(nomination=mode == "nomination")
    if mode == "no gate":
        gated.stop_gate()
    sizes = {"a": (1, 0), "b": (1, 1), "c": (2, 0), "d": (1, 1), "e": (3, 1), "f": (2, 3), "g": (5, 0)}
    shares = Counter("aaaaabbbbcccdddeeffg"[number % 20] for number in range(DEPLOYED))
    for name, (cpus, vfs) in sizes.items():
        limits = {"cpu": cpus, "memory": "64Mi", **({VF: vfs} if vfs else {MARKER: 1})}
        gated.deploy(name, limits, replicas=shares[name])

    def could_run() -> list[str]:
        free = [one for worker in gated.workers for one in worker.free()]
        pending = [name for name, one in gated.pods().items() if one["status"]["phase"] == "Pending"]
        return [
            name
            for name in pending
            if any(sizes[name[0]][0] <= c and sizes[name[0]][1] <= v for c, v in free)
        ]

    time.sleep(45)
    if mode == "nomination":
        gated.wait(lambda: not could_run(), "each pod that fits to run", detail=could_run)
    phases = gated.phases()
    print(
        f"{mode}: {dict(phases)}, pending pods that fit: {len(could_run())}", gated.metric("bindings_total")
    )
    assert phases.total() >= DEPLOYED
    assert mode == "no gate" or not phases["Failed"]
