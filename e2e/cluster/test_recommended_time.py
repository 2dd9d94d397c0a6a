"""Times pods in the recommended setup, beside nodes without numaplace. ``python -m bench`` applies a limit.

The chart has the values of docs/examples/values.yaml, and the kubelets the policy ``none``. So a pod with a
GPU and a VF meets the affinity's policy, the fit labels, the gate, and a daemon in front of both plugins.
"""

import contextlib
import json
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from statistics import median

import pytest
import yaml
from cluster.builds import built
from cluster.fit_chart import fit_labels
from cluster.gated import NAMESPACE, PODS, GatedCluster, Worker, WorkerOptions, gated_cluster, setting
from cluster.shell import REPOSITORY
from harness.hardware import NVIDIA, VF
from harness.kubelet import KubeletOptions
from harness.pods import Pod, unique
from harness.waiters import until

NODES, GPUS_EACH = int(setting("PAIRS", "3")), 8
FILLS, QUIET_MINUTES = int(setting("ADMISSIONS", "2")), int(setting("QUIET_MINUTES", "3"))
PAUSE_SECONDS = 0.1, 0.3
"""After a start, the kubelet and the daemon still have work. That would compete with the next pod."""
SETTLE_SECONDS, IDLE_SECONDS = 2, 20
TWINS_NAMESPACE = "kube-system"
"""The chart's webhook is not called for this namespace."""
POOL = "example.com/pool"
LIMITS = {"cpu": "100m", "memory": "128Mi", NVIDIA: 1, VF: 1}


@dataclass
class Side:
    """The nodes with or without numaplace, and the milliseconds of their pods by the name of a figure."""

    pool: str
    pods: str
    workers: Sequence[Worker]
    times: dict[str, list[float]] = field(default_factory=dict)

    def start(self, cluster: GatedCluster, kind: str, selector: Mapping[str, str]) -> None:
        """Time a new pod until a kubelet's checkpoint has both its devices, and until it is Running."""
        checkpoints = [
            Path(one.kubelet.paths["devicePluginDirectory"], "kubelet_internal_checkpoint")
            for one in self.workers
        ]
        pod = Pod.of(unique("timed"), LIMITS).manifest()
        del pod["metadata"]["namespace"]
        pod["spec"] |= {"nodeSelector": selector, "automountServiceAccountToken": True}
        began = time.monotonic()
        created = cluster.api.create(self.pods, pod)
        uid, name = created["metadata"]["uid"], created["metadata"]["name"]
        until(
            lambda: any(one.read_text().count(uid) > 1 for one in checkpoints),
            "the admission",
            every_seconds=0.001,
        )
        admitted = time.monotonic()
        with contextlib.closing(
            cluster.api.watch(f"{self.pods}?fieldSelector=metadata.name={name}")
        ) as events:
            next(one for _, one in events if one["status"]["phase"] == "Running")
        for step, at in (("admission", admitted), ("running", time.monotonic())):
            self.times.setdefault(f"{step}_{kind}", []).append(1000 * (at - began))
        assert ("affinity" in created["spec"]) == (self.pods == PODS)


@pytest.fixture
def cluster() -> Iterator[GatedCluster]:
    values = yaml.safe_load((REPOSITORY / "docs/examples/values.yaml").read_text())
    options = WorkerOptions(settings=KubeletOptions().configuration(), vendors=True)
    with gated_cluster(
        built("scratch"), values=values, workers=[{"numa_nodes": 2, "options": options}] * 2 * NODES
    ) as made:
        yield made


def _sides(cluster: GatedCluster) -> tuple[Side, Side]:
    """Remove numaplace from half of the nodes, and from their pods' way through the API server."""
    ours = Side("numaplace", PODS, cluster.workers[:NODES])
    twins = Side("twins", f"/api/v1/namespaces/{TWINS_NAMESPACE}/pods", cluster.workers[NODES:])
    for worker in cluster.workers:
        cluster.wait(
            lambda worker=worker: worker.metric("vendor_attached").total() == 2,
            "the daemon to attach",
            detail=worker.daemon.tail,
        )
    for worker in twins.workers:
        cluster.api.delete(f"/api/v1/namespaces/{NAMESPACE}/pods/daemon-{worker.name}", grace_seconds=0)
        worker.daemon.terminate()
    cluster.start_gate()
    others = {"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": [TWINS_NAMESPACE]}
    patch = json.dumps({"spec": {"matchResources": {"namespaceSelector": {"matchExpressions": [others]}}}})
    for one in cluster.chart:
        if one["kind"] == "MutatingAdmissionPolicyBinding":
            cluster.kubectl("patch", one["kind"], one["metadata"]["name"], "--type=merge", "--patch", patch)
    probe = Pod.of("probe", LIMITS).manifest()
    del probe["metadata"]["namespace"]
    cluster.wait(
        lambda: "affinity" not in cluster.api.create(f"{twins.pods}?dryRun=All", probe)["spec"],
        "the twins' exemption",
    )
    for side in (ours, twins):
        cluster.kubectl("label", "nodes", *(one.name for one in side.workers), f"{POOL}={side.pool}")
    return ours, twins


@pytest.mark.timeout(600 + 450 * FILLS + 120 * QUIET_MINUTES)
def test_timing(cluster: GatedCluster) -> None:
    ours, twins = sides = _sides(cluster)
    chance, count = Random(setting("SEED", "1")), 0
    processes = {"daemon": [one.daemon.process for one in ours.workers], "gate": cluster.replicas}
    cpu_ms, bindings = dict.fromkeys(processes, 0.0), cluster.metric("bindings_total")

    def used() -> tuple[float, dict[str, float]]:
        return time.monotonic(), {name: sum(one.cpu_ms for one in some) for name, some in processes.items()}

    for _ in range(FILLS):
        began, before = used()
        for _ in range(NODES * GPUS_EACH):
            count += 1
            for side in chance.sample(sides, 2):
                time.sleep(chance.uniform(*PAUSE_SECONDS))
                side.start(cluster, "pack", {POOL: side.pool})
        # Seconds pass between a daemon's pods. It would use some CPU time in them without any pod.
        time.sleep(SETTLE_SECONDS)
        filled, after = used()
        time.sleep(IDLE_SECONDS)
        rested, at_rest = used()
        for name in processes:
            idle_ms = (at_rest[name] - after[name]) * (filled - began) / (rested - filled)
            cpu_ms[name] += (after[name] - before[name] - idle_ms) / (FILLS * NODES * GPUS_EACH)
        cluster.api.delete(twins.pods, grace_seconds=0)
        cluster.clear()
    for minute in range(QUIET_MINUTES):
        time.sleep(60)
        for number in range(NODES):
            count += 1
            # A minute's first pod also finds the control plane idle, so the sides take turns at that.
            for side in sides[:: 1 if (minute + number) % 2 else -1]:
                time.sleep(chance.uniform(*PAUSE_SECONDS))
                side.start(cluster, "quiet", {"kubernetes.io/hostname": side.workers[number].name})

    print()
    for name, times in ours.times.items():
        print(f"figure {name}: {median(times):.1f} ms (alone {median(twins.times[name]):.1f})")
    for name, each in cpu_ms.items():
        print(f"figure cpu_{name}: {max(each, 0):.1f} ms (alone 0)")
    assert cluster.metric("bindings_total") - bindings == {"unsteered": count}
    # The kubelet needs no preference for a node's last GPU.
    assert sum(one.metric("decisions_total").total() for one in ours.workers) >= count
    assert all(fit_labels(cluster.api.get(f"/api/v1/nodes/{one.name}")) for one in ours.workers)
