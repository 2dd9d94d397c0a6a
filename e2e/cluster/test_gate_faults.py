"""The binding gate when packets are dropped, and when gate, daemon or kubelet fail while pods keep coming."""

import contextlib
import json
import random
import signal
import time
from collections import Counter
from collections.abc import Iterator

import pytest
from cluster.api import Json
from cluster.gated import MARKER, PODS, REPLICAS, GatedCluster, setting
from harness.hardware import VF
from harness.pods import Pod, unique

ROUNDS, SEED = int(setting("CHAOS", "1")), int(setting("SEED", "1"))
BURST = 8
OUTAGE_SECONDS = (0.2, 1.0, 4.0)
"""The longest exceeds the webhook's timeout."""

KILLED, TERMINATED, FROZEN = signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP

pytestmark = pytest.mark.timeout(600 * ROUNDS)


def _burst(cluster: GatedCluster) -> set[str]:
    small = {"cpu": 1, "memory": "128Mi"}
    pods = {unique("pod"): small | {VF if number % 3 else MARKER: 1} for number in range(BURST)}
    cluster.burst(pods, node="n1")
    return set(pods)


def _assert_recovered(cluster: GatedCluster) -> None:
    worker = cluster.workers[0]
    cluster.wait(worker.has_true_topology, "true topology")
    cluster.wait_for_gate()
    cluster.clear()
    # A restarted kubelet's checkpoint keeps deleted pods, and so suspends steering, until its next admission.
    cluster.create(unique("pod"), {VF: 1}, node="n1")
    cluster.wait_running(1)

    def resumed() -> bool:
        reasons = {one["reason"] for one in worker.daemon.page("/steering")["refusals"]}
        return not worker.daemon.page("/state").get("off") and "kubelet-just-started" not in reasons

    cluster.wait(resumed, "steering", detail=worker.daemon.tail)
    before = cluster.metric("bindings_total")["steered"]
    cluster.create(unique("pod"), {VF: 1}, node="n1")
    cluster.wait_running(2)
    assert cluster.metric("bindings_total")["steered"] > before, worker.daemon.tail()
    cluster.clear()


@pytest.mark.parametrize("target", ["one replica", "both replicas", "the daemon"])
def test_dropped_packets(gated: GatedCluster, target: str) -> None:
    match, finding = {
        "one replica": (("--destination", REPLICAS[0]), "gate-timeout"),
        "both replicas": (("--destination", ",".join(REPLICAS)), "gate-timeout"),
        "the daemon": (("--dport", str(gated.workers[0].daemon.port)), "cannot use the daemon of node n1"),
    }[target]
    with gated.dropping(*match):
        _burst(gated)
        gated.wait_running(BURST)
        gated.wait(gated.workers[0].has_true_topology, "true topology")
        gated.wait(lambda: finding in gated.doctor(), "doctor to report it", detail=gated.doctor)
    _assert_recovered(gated)


def test_pods_that_the_kubelet_skips_fail_no_other_pod(gated: GatedCluster) -> None:
    """The kubelet rejects a forbidden sysctl before it asks for devices, which shifts the later plans."""
    shapes, forbidden = ({VF: 1}, {VF: 2}, {MARKER: 1}), set()
    with gated.plane.scheduler_paused():
        for number in range(3 * BURST):
            pod = Pod.of(unique("pod"), {"cpu": 1, "memory": "128Mi"} | shapes[number % 3]).manifest()
            pod["spec"]["nodeSelector"] = {"kubernetes.io/hostname": "n1"}
            if number % 5 == 1:
                pod["spec"]["securityContext"] = {"sysctls": [{"name": "kernel.msgmax", "value": "65536"}]}
                forbidden.add(pod["metadata"]["name"])
            gated.api.create(PODS, pod)
    gated.wait(lambda: not gated.phases()["Pending"], "each pod to run or fail", detail=gated.phases)
    failed = {name: one["status"].get("reason") for name, one in gated.pods().items()}
    assert {name: why for name, why in failed.items() if why} == dict.fromkeys(forbidden, "SysctlForbidden")
    _assert_recovered(gated)


@contextlib.contextmanager
def _fault(cluster: GatedCluster, party: str, how: signal.Signals) -> Iterator[None]:
    worker = cluster.workers[0]
    program = {"daemon": worker.daemon, "kubelet": worker.kubelet}.get(party)
    processes = [program.process] if program else cluster.replicas[: 1 if party == "replica" else None]
    for one in processes:
        one.signal(how)
    yield
    for number, one in enumerate(processes):
        if how is FROZEN:
            one.signal(signal.SIGCONT)
            continue
        cluster.wait(lambda one=one: one.exit_code is not None, f"the {party} to exit")
        if party == "kubelet":
            worker.kubelet.remove_torn_memory_state()
        if program:
            program.start()
        else:
            cluster.replicas[number] = cluster.start_replica(number)


@pytest.mark.parametrize("how", [KILLED, TERMINATED, FROZEN], ids=lambda one: one.name)
@pytest.mark.parametrize("party", ["daemon", "replica", "gate", "kubelet"])
def test_a_fault_in_a_burst(gated: GatedCluster, party: str, how: signal.Signals) -> None:
    """No pod fails, except those on their way when the daemon was killed or the kubelet exited.

    A kubelet that starts rejects each bound pod with devices that does not run yet, with any device plugin.
    """
    chance, worker = random.Random(f"{SEED} {party} {how}"), gated.workers[0]
    counts: Counter[str] = Counter()
    for _ in range(ROUNDS):
        early, admitted = _burst(gated), chance.randint(1, BURST // 2)
        gated.wait(lambda admitted=admitted: len(worker.held()) >= admitted, "the burst to begin")
        with _fault(gated, party, how):
            _burst(gated)
            time.sleep(chance.choice(OUTAGE_SECONDS))
        gated.wait(lambda: not gated.phases()["Pending"], "each pod to run or fail", detail=gated.phases)
        statuses = {name: one["status"] for name, one in gated.pods().items()}
        failed = {name: one.get("message") for name, one in statuses.items() if one["phase"] == "Failed"}
        counts += gated.phases()
        exited = (party == "kubelet" and how is not FROZEN) or (party, how) == ("daemon", KILLED)
        assert failed.keys() <= (early if exited else set()), failed
        _assert_recovered(gated)
    print(dict(counts))


def test_recreating_the_pods_that_report_names_repairs_a_burst_without_the_gate(gated: GatedCluster) -> None:
    worker = gated.add_worker(2)

    def spread() -> list[int]:
        homes = list(worker.numa_nodes().values())
        return [homes.count([0]), homes.count([1])]

    def run(command: str) -> Json:
        return json.loads(gated.plugin(command, worker.name, "-o", "json").stdout)

    def warned() -> list[str]:
        return [one["detail"] for one in run("doctor")["findings"] if one["code"] == "pods-not-spread"]

    def told() -> set[str]:
        events = gated.api.items("/api/v1/namespaces/default/events?fieldSelector=reason=NUMANotSteered")
        return {one["involvedObject"]["name"] for one in events}

    def wait_for_steering() -> None:
        gated.wait(lambda: "gate-in-use" in str(worker.daemon.page("/steering")), "steering")

    wait_for_steering()
    with gated.without_webhook():
        gated.wait(lambda: "numaplace gate" not in gated.probe(), "the webhook to be off")
        limits, node = {"cpu": 1, "memory": "128Mi", MARKER: 1}, {"kubernetes.io/hostname": worker.name}
        gated.deploy("db", limits, replicas=8, nodeSelector=node)
        gated.wait_running(8)
    assert spread() == [8, 0]
    gated.wait(lambda: told() >= gated.pods().keys(), "an Event for each pod", detail=told)

    worker.daemon.terminate()
    worker.daemon.start()
    worker.daemon.wait_ready()
    gated.wait_for_devices()
    gated.wait_for_gate()
    wait_for_steering()
    (detail,) = gated.wait(warned, "doctor's warning")
    print(gated.plugin("report", worker.name).stdout)
    named = [one["name"] for one in run("report")["balance"][0]["recreate"]]
    assert (len(named), set(named)) == (4, {name for name in gated.pods() if name in detail})

    for name in named:
        gated.kubectl("delete", "pod", name)
        gated.wait_running(8)
    gated.wait(lambda: sum(spread()) == 8, "the old pods to go", detail=spread)
    assert spread() == [4, 4]
    gated.wait(lambda: not run("report")["balance"][0]["recreate"], "report to name no pod")
    assert not warned()
