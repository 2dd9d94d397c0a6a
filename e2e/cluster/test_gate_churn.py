"""Churn and init containers, with the gate and without a webhook: no pod fails only with the gate."""

import random
import threading
import time
from collections.abc import Mapping
from dataclasses import replace

import pytest
from cluster.api import Json
from cluster.gated import CPUS_EACH, MARKER, PODS, GatedCluster, denial_of, setting
from harness.hardware import NVIDIA, VF
from harness.pods import Container, Pod, unique

ROUNDS, SEED = int(setting("CHURN", "80")), int(setting("SEED", "1"))
PAIRS = 3
"""Runs without and with the gate alternate. One slow burst decides the p90 of a single run."""
PAUSE_SECONDS = 0.4
MOST_PODS = 18
"""Beyond so many on the node, a round adds none: each pod then fits some NUMA node."""
DEPLOYMENTS, JOBS = "/apis/apps/v1/namespaces/default/deployments", "/apis/batch/v1/namespaces/default/jobs"

Limits = Mapping[str, str | int]
SHAPES: tuple[Limits, ...] = (
    {"cpu": 1, "memory": "128Mi", VF: 1},
    {"cpu": 2, "memory": "256Mi", VF: 1},
    {"cpu": 1, "memory": "64Mi", MARKER: 1},
)


def _manifest(name: str, limits: Limits, *, init: Limits | None = None, ends: bool = False) -> Json:
    first = () if init is None else (Container("init", init, ends=True),)
    pod = replace(
        Pod(name, (Container(limits=limits, ends=ends),), first), restart_policy="Never" if ends else "Always"
    )
    manifest = pod.manifest()
    manifest["spec"]["nodeSelector"] = {"kubernetes.io/hostname": "n1"}
    return manifest


class _Bindings(threading.Thread):
    """Watches the pods: ``seconds`` from creation to binding, and those that are ``active`` on the node."""

    def __init__(self, cluster: GatedCluster) -> None:
        super().__init__(daemon=True)
        self._events, self.last = cluster.api.watch(PODS), unique("last")
        self.seconds: dict[str, float] = {}
        self.active: set[str] = set()

    def run(self) -> None:
        created: dict[str, float] = {}
        for kind, pod in self._events:
            name, now = pod["metadata"]["name"], time.monotonic()
            if name == self.last:
                return
            created.setdefault(name, now)
            if pod["spec"].get("nodeName"):
                self.seconds.setdefault(name, now - created[name])
            ended = kind == "DELETED" or pod["status"]["phase"] in ("Succeeded", "Failed")
            (self.active.discard if ended else self.active.add)(name)


def _churn(cluster: GatedCluster) -> tuple[list[float], list[str]]:
    """Return the times until bound, and the kubelet's rejections."""
    api, chance, bindings = cluster.api, random.Random(SEED), _Bindings(cluster)
    rejected, singles = len(cluster.workers[0].rejections()), []
    bindings.start()
    on_n1 = {"nodeSelector": {"kubernetes.io/hostname": "n1"}}
    cluster.deploy("rolling", SHAPES[0], replicas=4, **on_n1)
    cluster.deploy("flapping", SHAPES[2], replicas=0, **on_n1)
    for number in range(ROUNDS):
        name, limits = unique("churn"), chance.choice(SHAPES)
        action = chance.choice(("roll", "flap", "job", "pod", "pod", "init", "unbound", "delete", "delete"))
        if action == "delete" or len(bindings.active) >= MOST_PODS:
            for single in singles[:2]:
                api.delete(f"{PODS}/{single}")
            del singles[:2]
        elif action == "roll":
            template = {"metadata": {"annotations": {"round": str(number)}}}
            api.patch(f"{DEPLOYMENTS}/rolling", {"spec": {"template": template}})
        elif action == "flap":
            for replicas in (6, 0):
                api.patch(f"{DEPLOYMENTS}/flapping", {"spec": {"replicas": replicas}})
                time.sleep(chance.uniform(0.02, 0.1))
        elif action == "job":
            template = {"spec": _manifest(name, limits, ends=True)["spec"]}
            job = {"parallelism": 2, "completions": 3, "template": template}
            api.create(JOBS, {"metadata": {"name": name}, "spec": job})
        elif action == "unbound":
            api.create(PODS, _manifest(name, limits))
            time.sleep(chance.uniform(0, 0.03))
            api.delete(f"{PODS}/{name}")
        else:
            init = (
                chance.choice(({**SHAPES[1]}, {"cpu": "500m", "memory": "512Mi"}))
                if action == "init"
                else None
            )
            api.create(PODS, _manifest(name, SHAPES[0] if init else limits, init=init))
            singles.append(name)
        time.sleep(PAUSE_SECONDS)
    cluster.wait(lambda: not cluster.phases()["Pending"], "all pods to run", detail=cluster.phases)
    api.create(PODS, Pod.of(bindings.last, {}).manifest())
    bindings.join()
    cluster.clear()
    return list(bindings.seconds.values()), cluster.workers[0].rejections()[rejected:]


@pytest.mark.timeout(300 + 2 * PAIRS * ROUNDS)
def test_churn(gated: GatedCluster) -> None:
    """The daemon compares each admitted pod with its plan, and test_gate.py the plans with the KEP."""
    worker, alone, seconds = gated.workers[0], [], []
    cpu_ms = cpu_ms_alone = 0.0

    def used_ms() -> float:
        return sum(one.cpu_ms for one in (worker.daemon.process, *gated.replicas))

    for _ in range(PAIRS):
        with gated.without_webhook():
            began_ms = used_ms()
            alone += _churn(gated)[0]
            cpu_ms_alone += used_ms() - began_ms
        before = worker.metric("turn_requests_total"), worker.metric("turns_total")
        began_ms = used_ms()
        times, rejected = _churn(gated)
        cpu_ms += used_ms() - began_ms
        seconds += times
        requests = worker.metric("turn_requests_total") - before[0]
        ends = worker.metric("turns_total") - before[1]
        unsteered = sum(count for name, count in requests.items() if name.split()[-1] not in _FOLLOWED)
        missed = unsteered + ends["admitted true"]
        print(f"\n{dict(requests)}\n{dict(ends)}")
        print(f"{missed} of {len(times)} bound pods may have missed the strategy")
        events = gated.api.items("/api/v1/namespaces/default/events?fieldSelector=reason=NUMANotSteered")
        print(*(f"{one['involvedObject']['name']}: {one['message']}" for one in events), sep="\n")
        assert not rejected
        assert requests["steered"]
        assert missed <= len(times) / 20
    p90, p90_alone = (1000 * sorted(times)[len(times) * 9 // 10] for times in (seconds, alone))
    print(f"figure churn: {p90:.1f} ms (alone {p90_alone:.1f})")
    print(f"figure churn_cpu: {cpu_ms / len(seconds):.1f} ms (alone {cpu_ms_alone / len(alone):.1f})")


_FOLLOWED = ("steered", "nothing-to-gain", "checked")


def _run(cluster: GatedCluster, name: str, limits: Limits, *, init: Limits | None = None) -> list[int]:
    """Return the NUMA nodes of a new pod once it runs."""
    count = cluster.phases()["Running"]
    cluster.api.create(PODS, _manifest(name, limits, init=init))
    cluster.wait_running(count + 1)
    return cluster.workers[0].numa_nodes()[name]


def _fill(cluster: GatedCluster) -> None:
    """Take three of the four GPUs of NUMA nodes 0 to 2, so that the strategy prefers NUMA node 3 twice."""
    for numa in range(3):
        assert _run(cluster, f"filler-{numa}", {"cpu": "500m", "memory": "1Gi", NVIDIA: 3}) == [numa]


def test_a_restarted_daemon_steers_beside_a_finished_init_container(gated: GatedCluster) -> None:
    worker, small = gated.workers[0], {"cpu": "500m", "memory": "256Mi", NVIDIA: 1}
    _fill(gated)
    assert _run(gated, "initialized", small, init={**small, "memory": "6Gi"}) == [3]
    worker.daemon.terminate()
    worker.daemon.start()
    worker.daemon.wait_ready()
    gated.wait(lambda: "gate-in-use" in str(worker.daemon.page("/steering")), "steering to resume")
    assert _run(gated, "large", {**small, "memory": "3Gi"}) == [3], worker.metric("turn_requests_total")


def test_a_pod_runs_beside_the_memory_that_a_restarted_kubelet_gives_an_init_container(
    gated: GatedCluster,
) -> None:
    worker, small = gated.workers[0], {"cpu": "500m", "memory": "256Mi", NVIDIA: 1}
    _fill(gated)
    assert _run(gated, "initialized", small, init={**small, "memory": "6Gi"}) == [3]
    worker.kubelet.kill()
    worker.kubelet.start()
    gated.wait(lambda: "gate-in-use" in str(worker.daemon.page("/steering")), "steering to resume")
    assert _run(gated, "large", {**small, "memory": "3Gi"}) == [0]
    assert worker.metric("turn_requests_total")["allow init-containers-may-hold-it"]


def test_a_pod_runs_beside_the_hyperthread_that_an_init_container_keeps(gated: GatedCluster) -> None:
    _fill(gated)
    one = {"cpu": 1, "memory": "64Mi", NVIDIA: 1}
    assert _run(gated, "thread", {"cpu": 1, "memory": "64Mi", NVIDIA: 1}) == [3]
    assert _run(gated, "initialized", {**one, "cpu": 2}, init=one) == [3]
    assert _run(gated, "large", {**one, "cpu": CPUS_EACH - 3}) == [0]


def test_an_init_container_stops_neither_steering_nor_denials(gated: GatedCluster) -> None:
    assert _run(gated, "initialized", SHAPES[1], init={**SHAPES[1], "cpu": 4}) == [0]
    assert [_run(gated, f"later-{number}", SHAPES[1]) for number in range(3)] == [[1], [2], [3]]
    gated.create("wide", {VF: 9}, node="n1")
    gated.wait(lambda: "would reject" in denial_of(gated.pods()["wide"]), "a denial", detail=gated.phases)
