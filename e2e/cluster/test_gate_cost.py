"""The gate's cost for ordinary pods and for the kubelet, and its checks under a CPU limit.

``python -m bench`` applies the limits of the costs.
"""

import contextlib
import re
import signal
import time
from base64 import b64decode
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle, islice, permutations
from pathlib import Path
from statistics import median

import pytest
import yaml
from cluster.api import Json
from cluster.builds import built
from cluster.cpu_limit import cpu_limit
from cluster.gated import MARKER, NAMESPACE, PODS, GatedCluster, Worker, setting
from harness.pods import Pod, unique
from harness.process import Process
from harness.waiters import until

ORDINARY, ROUNDS, ADMISSIONS = int(setting("ORDINARY", "600")), int(setting("BURSTS", "5")), 6
GUARANTEED = 20
NODE, SCHEDULER = "without-kubelet", "unlimited"
ALLOWING_PORT = 10251
REFILL_SECONDS = 2
"""After this time, the stock scheduler may send 100 requests at once again."""
ANY_TAINT = [{"operator": "Exists"}]


def _add_node(cluster: GatedCluster) -> None:
    """Add a node that only the API server has. The first worker's daemon stands in for its daemon."""
    room = {"pods": str(2 * ORDINARY), "cpu": "1000", "memory": "1Ti"}
    node = {"metadata": {"name": NODE, "labels": {"kubernetes.io/hostname": NODE}}}
    cluster.api.create("/api/v1/nodes", node | {"status": {"capacity": room, "allocatable": room}})
    ports = [{"name": "http", "containerPort": cluster.workers[0].daemon.port}]
    cluster.stand_in("DaemonSet", f"daemon-{NODE}", ports=ports, nodeName=NODE, tolerations=ANY_TAINT)
    pods = f"/api/v1/namespaces/{NAMESPACE}/pods"
    address = cluster.api.get(f"{pods}/daemon-n1")["status"]["podIP"]
    cluster.api.patch(f"{pods}/daemon-{NODE}/status", {"status": {"phase": "Running", "podIP": address}})
    cluster.wait_for_gate()


def _start_scheduler(cluster: GatedCluster) -> Process:
    connection = {"kubeconfig": str(cluster.plane.kubeconfig("scheduler")), "qps": 10_000, "burst": 10_000}
    config = {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration"}
    config |= {"clientConnection": connection, "leaderElection": {"leaderElect": False}}
    file = cluster.plane.folder / "unlimited.yaml"
    file.write_text(yaml.safe_dump(config | {"profiles": [{"schedulerName": SCHEDULER}]}))
    command = [str(built("controlplane") / "kube-scheduler"), f"--config={file}", "--secure-port=0"]
    return Process(command, file.with_suffix(".log"))


@pytest.fixture
def scheduler(gated: GatedCluster) -> Iterator[Process]:
    """A scheduler without a rate limit, and the node for its ordinary pods."""
    if not gated.api.exists(f"/api/v1/nodes/{NODE}"):
        _add_node(gated)
    process = _start_scheduler(gated)
    try:
        _bind_seconds(gated, process, 1)
        yield process
    finally:
        process.kill()


def _pod(kind: str, limits: Mapping[str, str | int], node: str) -> Json:
    pod = Pod.of(unique(kind), limits).manifest()
    pod["spec"] |= {"schedulerName": SCHEDULER, "tolerations": ANY_TAINT}
    pod["spec"]["nodeSelector"] = {"kubernetes.io/hostname": node}
    return pod


def _ordinary_pods(count: int) -> list[Json]:
    return [_pod("ordinary", {"memory": "16Mi"}, NODE) for _ in range(count)]


def _queue(cluster: GatedCluster, scheduler: Process, pods: Sequence[Json]) -> None:
    """Pause the scheduler and create the pods, so that ``_bind_queued`` binds them in one burst."""
    scheduler.signal(signal.SIGSTOP)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda pod: cluster.api.create(PODS, pod), pods))


def _bind_queued(cluster: GatedCluster, scheduler: Process) -> float:
    """Resume the scheduler, and return the seconds until all pods are bound."""
    scheduler.signal(signal.SIGCONT)
    began, unbound = time.monotonic(), f"{PODS}?fieldSelector=spec.nodeName%3D&limit=1"
    until(lambda: not cluster.api.items(unbound), "the bindings", every_seconds=0.1, limit_seconds=120)
    return time.monotonic() - began


def _bind_seconds(cluster: GatedCluster, scheduler: Process, count: int) -> float:
    _queue(cluster, scheduler, _ordinary_pods(count))
    seconds = _bind_queued(cluster, scheduler)
    cluster.clear()
    return seconds


def _failed_open(cluster: GatedCluster) -> int:
    """Return the reviews that got no response in time. The gate counts some of the same as ``error``."""
    metrics = cluster.api.text("/metrics")
    # Kubernetes 1.38 renames the counter, and has both names.
    return max(
        sum(map(int, re.findall(rf"^apiserver_admission_webhook_fail_open_{name}\S* (\d+)", metrics, re.M)))
        for name in ("count", "total")
    )


@contextlib.contextmanager
def _allowing_webhook(cluster: GatedCluster) -> Iterator[None]:
    """Send the reviews to a Go program that allows at once, with the gate's certificate and addresses."""
    name = cluster.rendered("Secret")["metadata"]["name"]
    secret = cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/secrets/{name}")["data"]
    file = cluster.plane.folder / "allowing.pem"
    file.write_bytes(b64decode(secret["tls.crt"]) + b64decode(secret["tls.key"]))
    endpoints = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices/replicas"
    (port,) = cluster.api.get(endpoints)["ports"]
    webhook = Process([str(built("webhook")), f":{ALLOWING_PORT}", str(file)], file.with_suffix(".log"))
    cluster.api.patch(endpoints, {"ports": [port | {"port": ALLOWING_PORT}]})
    try:
        yield
    finally:
        cluster.api.patch(endpoints, {"ports": [port]})
        webhook.kill()


@pytest.mark.timeout(1800)
def test_ordinary_pods(gated: GatedCluster, scheduler: Process) -> None:
    setups = {
        "alone": gated.without_webhook,
        "gate": contextlib.nullcontext,
        "webhook": lambda: _allowing_webhook(gated),
    }
    times = {name: [] for name in setups}
    failed, ignored = dict.fromkeys(setups, 0), gated.metric("bindings_total")["ignored"]
    for order in islice(cycle(permutations(setups)), ROUNDS):
        for name in order:
            before = _failed_open(gated)
            with setups[name]():
                times[name].append(1000 * _bind_seconds(gated, scheduler, ORDINARY))
            failed[name] += _failed_open(gated) - before
    print(f"\n{times}, failed open {failed}, {dict(gated.metric('bindings_total'))}")
    for name in ("gate", "webhook"):
        print(f"figure ordinary_{name}: {median(times[name]):.0f} ms (alone {median(times['alone']):.0f})")
    print(f"figure open: {failed['gate']} reviews (alone {failed['webhook']})")
    assert 0 < gated.metric("bindings_total")["ignored"] - ignored <= ROUNDS * ORDINARY


@pytest.mark.timeout(900)
@pytest.mark.usefixtures("scheduler")
def test_the_stock_scheduler(gated: GatedCluster) -> None:
    """Ordinary pods under the default rate limit: 100 requests at once, and then 50 a second."""
    setups = {"alone": gated.without_webhook, "gate": contextlib.nullcontext}
    times, stock = {name: [] for name in setups}, gated.plane.scheduler
    ignored = gated.metric("bindings_total")["ignored"]
    for order in islice(cycle(permutations(setups)), ROUNDS):
        for name in order:
            pods = _ordinary_pods(ORDINARY // 2)
            for pod in pods:
                del pod["spec"]["schedulerName"]
            with setups[name]():
                _queue(gated, stock, pods)
                time.sleep(REFILL_SECONDS)
                times[name].append(1000 * _bind_queued(gated, stock))
            gated.clear()
    print(f"\n{times}")
    print(f"figure stock: {median(times['gate']):.0f} ms (alone {median(times['alone']):.0f})")
    assert gated.metric("bindings_total")["ignored"] > ignored


def _unchecked(
    cluster: GatedCluster, scheduler: Process, *, throttled: Sequence[Process], millicores: int
) -> int:
    """Bind a burst with Guaranteed pods at even distances, and return how many of them got no verdict.

    If reviews have failed open, that is a lower bound: the API server may have missed a verdict.
    """
    pods, worker = [], cluster.workers[0]
    for _ in range(GUARANTEED):
        pods += _ordinary_pods(ORDINARY // GUARANTEED - 1)
        pods.append(_pod("guaranteed", {"cpu": 2, "memory": "128Mi", MARKER: 1}, worker.name))
    before, failed = cluster.metric("bindings_total"), _failed_open(cluster)
    _queue(cluster, scheduler, pods)
    with contextlib.ExitStack() as limits:
        for process in throttled:
            limits.enter_context(cpu_limit(process.pid, millicores))
        seconds = _bind_queued(cluster, scheduler)
    results = cluster.metric("bindings_total") - before
    print(f"\n{seconds:.1f} s, failed open {_failed_open(cluster) - failed}, {dict(results)}")
    cluster.wait_running(GUARANTEED)
    print(f"pods by NUMA nodes: {dict(Counter(map(str, worker.numa_nodes().values())))}")
    cluster.clear()
    return GUARANTEED - results["steered"] - results["unsteered"]


@pytest.mark.timeout(900)
def test_a_throttled_gate_checks_each_guaranteed_pod(gated: GatedCluster, scheduler: Process) -> None:
    unchecked = [
        _unchecked(gated, scheduler, throttled=gated.replicas, millicores=100) for _ in range(ROUNDS)
    ]
    print(f"unchecked of {GUARANTEED}, with 100m for each replica: {unchecked}")
    assert not any(unchecked)


@pytest.mark.timeout(900)
def test_a_throttled_api_server_fails_no_pod(gated: GatedCluster, scheduler: Process) -> None:
    """Such a server gives up on reviews and binds pods late, so some stay unchecked. All must still run."""
    server = [gated.plane.api_server]
    unchecked = [_unchecked(gated, scheduler, throttled=server, millicores=250) for _ in range(ROUNDS)]
    print(f"unchecked of {GUARANTEED}, with 250m for the API server: {unchecked}")


def _kubelet_ms(cluster: GatedCluster, worker: Worker) -> float:
    """Return the kubelet's CPU time from one pod's creation until it has its CPUs."""
    state = Path(worker.kubelet.paths["devicePluginDirectory"]).with_name("cpu_manager_state")
    pod = Pod.of(unique("timed"), {"cpu": 1, "memory": "128Mi", MARKER: 1}).manifest()
    pod["spec"]["nodeSelector"] = {"kubernetes.io/hostname": worker.name}
    running, before = cluster.phases()["Running"], worker.kubelet.process.cpu_ms
    uid = cluster.api.create(PODS, pod)["metadata"]["uid"]
    until(lambda: uid in state.read_text(), "the admission", every_seconds=0.005, limit_seconds=120)
    used = worker.kubelet.process.cpu_ms - before
    cluster.wait_running(running + 1)
    return used


@pytest.mark.timeout(900)
@pytest.mark.parametrize("numa_nodes", [4, 8])
def test_the_kubelets_work(gated: GatedCluster, numa_nodes: int) -> None:
    """The hints multiply under ``NUMAPLACE_E2E_GATE_POLICY=best-effort``."""
    worker = gated.workers[0] if numa_nodes == gated.workers[0].numa_count else gated.add_worker(numa_nodes)
    gated.wait(lambda: "gate-in-use" in str(worker.daemon.page("/steering")), "steering to start")
    alone, times = [], []
    for _ in range(ROUNDS):
        with gated.without_webhook():
            alone += [_kubelet_ms(gated, worker) for _ in range(ADMISSIONS)]
        # NUMA node 0 is the fullest now, so that each further pod needs steering.
        times += [_kubelet_ms(gated, worker) for _ in range(ADMISSIONS)]
        gated.clear()
    print(f"\n{dict(worker.metric('turn_requests_total'))}")
    print(f"figure kubelet_{numa_nodes}: {median(times):.1f} ms (alone {median(alone):.1f})")
    assert worker.metric("turn_requests_total").keys() & {"steered", "allow too-many-hints"}
