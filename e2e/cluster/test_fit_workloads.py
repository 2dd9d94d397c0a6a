"""Waves of ordinary workloads under ``goal: pack``, beside a twin without the labels and the policy.

The control plane, the gate and the daemons are real. Each of three zones has four nodes with whole GPUs, one
of them without a daemon, and a node with time slices. Each wave replaces a third of the Jobs, and then starts
Deployments, notebooks with a time slice, and pods with 8 GPUs, which last until the wave's end.
"""

import json
import random
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from cluster.api import Json
from cluster.emulated_nodes import POOL, SHARED, ZONE, ZONES, EmulatedNodes, Kind, emulated_nodes
from cluster.fit_chart import policies
from cluster.gated import GatedCluster
from harness.daemon import run_command
from harness.hardware import NVIDIA
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.core.scheduling.choice import CHOICE_LABEL
from numaplace.core.topology_manager.options import PolicyName

KINDS = [Kind.SERVED] * 3 + [Kind.NO_DAEMON, Kind.SHARES]
WAVES, GPUS_OF_JOBS = 8, 36
PATHS = {
    "Job": "/apis/batch/v1/namespaces/default/jobs",
    "Deployment": "/apis/apps/v1/namespaces/default/deployments",
    "StatefulSet": "/apis/apps/v1/namespaces/default/statefulsets",
}

pytestmark = pytest.mark.timeout(1200)


@dataclass
class Result:
    """Numbers of pods by the title of their workloads."""

    started: Counter[str] = field(default_factory=Counter)
    waiting: Counter[str] = field(default_factory=Counter)
    split: Counter[str] = field(default_factory=Counter)
    without_daemon: Counter[str] = field(default_factory=Counter)
    most_on_a_node: Counter[str] = field(default_factory=Counter)
    most_in_a_zone: Counter[str] = field(default_factory=Counter)


@dataclass(frozen=True)
class Workload:
    path: str
    pods: list[str]
    gpus: int


class Waves:
    def __init__(self, cluster: GatedCluster, nodes: EmulatedNodes, *, labels: bool) -> None:
        self._cluster, self._nodes, self._labels = cluster, nodes, labels
        self._zones = {node["metadata"]["name"]: node["metadata"]["labels"][ZONE] for node in nodes.nodes()}
        self.result = Result()

    def play(self) -> Result:
        chance, jobs = random.Random(1), list[Workload]()
        for _ in range(WAVES):
            chance.shuffle(jobs)
            self.delete([jobs.pop() for _ in range(len(jobs) // 3)])
            while sum(job.gpus for job in jobs) < GPUS_OF_JOBS:
                jobs.append(
                    self._start("batch", "Job", chance.choice([1, 1, 2]), chance.choice([1, 1, 2, 4]))
                )
            self.delete(
                [
                    self._start("service", "Deployment", 3, 1),
                    self._start("training", "Job", 2, 8),
                    self._start("pairs", "Deployment", 2, 2),
                    self._start("zonal", "Deployment", 3, 1, spread_over=ZONE),
                    *(self._start("notebook", "Job", 1, 1, resource=SHARED) for _ in range(ZONES)),
                ]
            )
        self.delete(jobs)
        return self.result

    def _start(
        self, title: str, kind: str, pods: int, gpus: int, *, resource: str = NVIDIA, spread_over: str = ""
    ) -> Workload:
        """Create the workload, and count where its pods are."""
        nodes, name = self._nodes, unique(title)
        spec = _spec(kind, name, pods, {resource: gpus}, spread_over)
        workload = self.create(kind, name, spec, pods=pods, gpus=gpus)
        result, placed = self.result, [nodes.placed[pod] for pod in workload.pods if pod in nodes.placed]
        result.started[title] += len(placed)
        result.waiting[title] += pods - len(placed)
        result.split[title] += sum(one.split and gpus <= 4 for one in placed)
        if self._labels and gpus <= 4:
            # The first pod has met true labels. The others may have outrun them.
            assert not all(one.split and one.node in nodes.daemons for one in placed), name
        result.without_daemon[title] += sum(one.node not in nodes.daemons for one in placed)
        hosts = [one.node for pod, one in list(nodes.running.items()) if pod.startswith(title)]
        result.most_on_a_node |= {title: max(Counter(hosts).values(), default=0)}
        result.most_in_a_zone |= {title: max(Counter(map(self._zones.get, hosts)).values(), default=0)}
        return workload

    def create(self, kind: str, name: str, spec: Json, *, pods: int, gpus: int) -> Workload:
        """Return when each pod runs or is unschedulable."""
        nodes = self._nodes
        if self._labels:
            nodes.wait_for_labels()
        self._cluster.api.create(PATHS[kind], {"metadata": {"name": name}, "spec": spec})

        def settled() -> list[str]:
            return sorted(pod for pod in {*nodes.placed, *nodes.unschedulable} if pod.startswith(f"{name}-"))

        self._cluster.wait(lambda: len(settled()) == pods, f"the pods of {name}", detail=settled)
        return Workload(f"{PATHS[kind]}/{name}", settled(), pods * gpus)

    def delete(self, workloads: list[Workload]) -> None:
        """No kubelet ends the pods, so they are deleted by force once their controllers are gone."""
        cluster, pods = self._cluster, {pod for workload in workloads for pod in workload.pods}
        for workload in workloads:
            cluster.api.delete(f"{workload.path}?propagationPolicy=Background")

        def left() -> dict[str, Json]:
            return {name: pod["metadata"] for name, pod in cluster.pods().items() if name in pods}

        cluster.wait(
            lambda: all("deletionTimestamp" in one for one in left().values()), "the garbage collector"
        )
        self._nodes.delete([pod for pod in left() if pod in self._nodes.bound])
        cluster.wait(lambda: not left(), "the pods to be gone")


def _spec(kind: str, name: str, pods: int, limits: dict[str, int], spread_over: str) -> Json:
    (count,) = limits.values()
    pod = Pod.of(name, limits).manifest()["spec"] | {"nodeSelector": POOL}
    # The scheduler's default scores count only CPUs and memory.
    pod["containers"][0]["resources"]["requests"] = {"cpu": str(7 * count), "memory": f"{7 * count}Gi"}
    selector = {"matchLabels": {"app": name}}
    if spread_over:
        constraint = {"maxSkew": 1, "topologyKey": spread_over, "whenUnsatisfiable": "ScheduleAnyway"}
        pod["topologySpreadConstraints"] = [{**constraint, "labelSelector": selector}]
    pod["restartPolicy"] = "Never" if kind == "Job" else "Always"
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    counts = {"parallelism": pods} if kind == "Job" else {"replicas": pods, "selector": selector}
    return {"template": template, **counts}


def test_no_workload_is_worse_off_and_whole_nodes_stay_free(gated: GatedCluster) -> None:
    count = ZONES * len(KINDS)
    with emulated_nodes(
        gated, count, resource=NVIDIA, policy=PolicyName.NONE, goal="pack", kinds=KINDS
    ) as nodes:
        twin = Waves(gated, nodes, labels=False).play()
        with policies(gated, "pack"):
            nodes.set_labels(on=True)
            packed = Waves(gated, nodes, labels=True).play()
        assert not nodes.denied | nodes.rejected
    for measure, counts in vars(packed).items():
        print(f"\n{measure}: {dict(+counts)}\n  twin: {dict(+vars(twin)[measure])}")
    assert packed.waiting <= twin.waiting
    assert 2 * packed.waiting["training"] < twin.waiting["training"]
    for title in ("service", "pairs", "zonal", "notebook"):
        assert packed.most_on_a_node[title] <= twin.most_on_a_node[title], title
    assert packed.most_in_a_zone["zonal"] <= twin.most_in_a_zone["zonal"]
    assert packed.without_daemon["service"] > 0


@pytest.mark.parametrize("by_webhook", [False, True], ids=["policy", "webhook"])
def test_which_pods_of_services_are_packed(gated: GatedCluster, by_webhook: bool, tmp_path: Path) -> None:
    """Jobs use three nodes, of which e0 is the fullest. Each zone also has an empty node."""
    used, empty = ["e0", "e1", "e2"], ["e3", "e4", "e5"]

    def place(kind: str, replicas: int, label: str = "") -> tuple[list[str], list[str]]:
        """Return the nodes of the replicas, and the nodes that ``assess`` names."""
        name = unique("chat")
        spec = _spec(kind, name, replicas, {NVIDIA: 1}, "")
        if label:
            spec["template"]["metadata"]["labels"][CHOICE_LABEL] = label
        if kind == "StatefulSet":
            # No pod becomes ready here.
            spec["podManagementPolicy"] = "Parallel"
        workload = waves.create(kind, name, spec, pods=replicas, gpus=1)
        found = sorted(nodes.placed[pod].node for pod in workload.pods), _assessed(nodes, tmp_path)
        waves.delete([workload])
        return found

    with (
        emulated_nodes(gated, 6, resource=NVIDIA, policy=PolicyName.NONE, goal="pack") as nodes,
        policies(gated, "pack", by_webhook=by_webhook),
    ):
        nodes.set_labels(on=True)
        waves, jobs = Waves(gated, nodes, labels=True), []
        for node, gpus in zip(used, (5, 2, 2), strict=True):
            job = _spec("Job", node, 1, {NVIDIA: gpus}, "")
            job["template"]["spec"]["nodeName"] = node
            jobs.append(waves.create("Job", node, job, pods=1, gpus=gpus))
        assert place("Deployment", 3) == (empty, empty)
        assert place("Deployment", 1, "pack") == (["e0"], [])
        assert place("StatefulSet", 1) == (["e0"], [])
        (avoiding,), _ = place("StatefulSet", 1, "avoid")
        assert avoiding in empty
        (first, *others), named = place("StatefulSet", 3)
        assert first in used
        assert others == named
        waves.delete(jobs)


def _assessed(nodes: EmulatedNodes, directory: Path) -> list[str]:
    """Return the nodes that only replicas keep from being empty, once the daemons have listed all pods."""
    states: dict[str, Json] = {}

    def are_current() -> bool:
        states.update({name: daemon.page("/state") for name, daemon in nodes.daemons.items()})
        return {pod["name"] for one in states.values() for pod in one.get("pods", ())} == set(nodes.running)

    until(are_current, "the daemons to list the pods")
    file = directory / "daemons"
    file.write_text("".join(f"{name} {json.dumps(state)}\n" for name, state in states.items()))
    return json.loads(run_command("assess", f"--daemons={file}", "--sample=1", "-o", "json"))["replicaNodes"]
