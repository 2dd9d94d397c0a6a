"""The same generated bursts with the gate and without a webhook: the same pods run, and none fails.

No placement can strand a resource in these bursts, so the strategy has no cost, and any difference is the
gate's. The scheduler finds all pods pending, in the order of its own queue, so its choices are fixed.
"""

import random
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

import pytest
from cluster.api import Json
from cluster.gated import MARKER, NUMA_NODES, PODS, VFS_EACH, GatedCluster, setting
from harness.hardware import VF
from harness.pods import Pod, unique

ROUNDS, SEED = int(setting("TWINS", "3")), int(setting("SEED", "1"))
MOST_PODS, VFS = 100, NUMA_NODES * VFS_EACH
PRIORITIES = {"preempting": 3000, "high": 2000, "normal": 1000} | {f"resident-{n}": n for n in range(VFS)}
"""Each resident has its own. Among equals, preemptors may choose different victims, and so evict too many."""

KINDS = ("pods", "job", "gang", "statefulset")

Limits = Mapping[str, str | int]
WITHOUT_NUMA_NODE: tuple[Limits, ...] = ({}, {"memory": "16Mi"}, {"cpu": "10m", "memory": "16Mi"})
"""BestEffort, Burstable, and Guaranteed without a whole CPU."""


@dataclass(frozen=True)
class Workload:
    name: str
    kind: str
    priority: str
    count: int
    limits: Limits


@dataclass(frozen=True)
class Burst:
    """``staying`` and ``leaving`` run before it; ``leaving`` is deleted while the scheduler binds."""

    staying: Workload
    leaving: Workload
    workloads: tuple[Workload, ...]

    def expected(self) -> Counter[str]:
        """Return the running pods of each workload, as capacity and priority decide."""
        running = Counter({self.staying.name: self.staying.count})
        free = VFS - self.staying.count
        for one in self.workloads:
            vfs = int(one.limits.get(VF, 0))
            if one.priority == "preempting":
                victims = min(max(0, one.count * vfs - free), running[self.staying.name])
                running[self.staying.name] -= victims
                free += victims
            running[one.name] = min(one.count, free // vfs) if vfs else one.count
            free -= running[one.name] * vfs
        return +running


def generate(chance: random.Random, contest: str) -> Burst:
    """A NUMA node has 15 CPUs for its 8 VFs, and no pod has more CPUs than VFs, apart from at most 7."""

    def with_vfs(vfs: int) -> Limits:
        return {VF: vfs} | chance.choice(({}, {"cpu": chance.randint(1, vfs), "memory": "32Mi"}))

    kinds = chance.sample(KINDS, len(KINDS))
    if contest == "room for all":
        # A pod of three VFs fits somewhere until each NUMA node has only two left.
        staying = 2
        wanted = [
            (kind, "normal", 6 // vfs, with_vfs(vfs)) for kind, vfs in zip(kinds, (1, 2, 3), strict=False)
        ]
        wanted.append((kinds[3], "high", 4, with_vfs(1)))
    elif contest == "preemption":
        staying = chance.randint(16, 24)
        wanted = [
            (chance.choice(("pods", "job")), "preempting", VFS - staying + chance.randint(2, 8), with_vfs(1))
        ]
        wanted += [(kind, "normal", chance.randint(2, 6), with_vfs(1)) for kind in kinds[:2]]
    else:
        staying = chance.randint(0, 4)
        wanted = [(kind, "high", chance.randint(4, 8), with_vfs(1)) for kind in ("gang", "statefulset")]
        wanted += [("job", "normal", chance.randint(24, 30), with_vfs(1)) for _ in range(2)]
    wanted.append((chance.choice(kinds), "normal", 4, {"cpu": 1, "memory": "32Mi", MARKER: 1}))
    left = MOST_PODS - sum(count for _, _, count, _ in wanted)
    for limits in WITHOUT_NUMA_NODE:
        wanted.append(
            ("pods", chance.choice(("high", "normal")), chance.randint(1, min(left // 3, 8)), limits)
        )
    wanted.sort(key=lambda one: -PRIORITIES[one[1]])
    return Burst(
        Workload("staying", "pods", "resident", staying, {VF: 1}),
        Workload("leaving", "pods", "resident", 3, {"cpu": 1, "memory": "32Mi", MARKER: 1}),
        tuple(Workload(f"{one[0]}{number}", *one) for number, one in enumerate(wanted)),
    )


def _create(cluster: GatedCluster, workload: Workload, claim: str) -> None:
    name = unique(workload.name)
    labels = {"workload": workload.name}
    spec = Pod.of(name, workload.limits).manifest()["spec"]
    spec |= {"priorityClassName": workload.priority, "nodeSelector": {"kubernetes.io/hostname": "n1"}}
    if workload.kind == "statefulset":
        cluster.stateful_set(name, spec, replicas=workload.count, labels=labels, claim=claim)
    elif workload.kind == "job":
        template = {"metadata": {"labels": labels}, "spec": spec | {"restartPolicy": "Never"}}
        job = {"parallelism": workload.count, "completions": workload.count, "template": template}
        cluster.api.create(
            "/apis/batch/v1/namespaces/default/jobs", {"metadata": {"name": name}, "spec": job}
        )
    else:
        labels |= {"scheduling.x-k8s.io/pod-group": name} if workload.kind == "gang" else {}
        for number in range(workload.count):
            if workload.priority == "resident":
                spec["priorityClassName"] = f"resident-{number}"
            cluster.api.create(
                PODS, {"metadata": {"name": f"{name}-{number}", "labels": labels}, "spec": spec}
            )
    path = f"{PODS}?labelSelector=workload%3D{workload.name}"
    cluster.wait(lambda: len(cluster.api.items(path)) == workload.count, f"the pods of {name}")


def _is_settled(pod: Json) -> bool:
    status = pod["status"]
    waits = any(one.get("reason") == "Unschedulable" for one in status.get("conditions", ()))
    return "deletionTimestamp" not in pod["metadata"] and (
        status["phase"] != "Pending" or (waits and not status.get("nominatedNodeName"))
    )


def _play(cluster: GatedCluster, burst: Burst) -> tuple[Counter[str], list[str]]:
    """Return the running pods of each workload, and the pods that the kubelet rejected."""
    worker = cluster.workers[0]
    rejected = len(worker.rejections())

    def running() -> Counter[str]:
        pods = (one for one in cluster.pods().values() if one["status"]["phase"] == "Running")
        return Counter(one["metadata"]["labels"]["workload"] for one in pods)

    def settled() -> bool:
        vfs = sum(len(one.devices.get(VF, ())) for one in worker.held().values())
        pods = cluster.pods().values()
        none_waits = all(one["status"]["phase"] != "Pending" for one in pods)
        return all(map(_is_settled, pods)) and (none_waits or vfs == VFS)

    # A paused scheduler might see a pod before its claim, and pass over the pod.
    claim = cluster.bound_claim()
    for one in (burst.staying, burst.leaving):
        _create(cluster, one, claim)
    cluster.wait_running(burst.staying.count + burst.leaving.count)
    leaving = [name for name in cluster.pods() if name.startswith(burst.leaving.name)]
    with cluster.plane.scheduler_paused():
        for one in burst.workloads:
            _create(cluster, one, claim)
    for name in leaving:
        cluster.api.delete(f"{PODS}/{name}")
    cluster.wait(settled, "each pod to run, or to wait for a VF", detail=running)
    outcome = running(), worker.rejections()[rejected:]
    cluster.clear()
    return outcome


@pytest.fixture(scope="module")
def priorities(gated_session: GatedCluster) -> None:
    for name, value in PRIORITIES.items():
        policy = "PreemptLowerPriority" if name == "preempting" else "Never"
        body = {"metadata": {"name": name}, "value": value, "preemptionPolicy": policy}
        gated_session.api.create("/apis/scheduling.k8s.io/v1/priorityclasses", body)


@pytest.mark.timeout(600)
@pytest.mark.usefixtures("priorities")
@pytest.mark.parametrize("number", range(ROUNDS))
def test_the_same_pods_run_with_and_without_the_gate(gated: GatedCluster, number: int) -> None:
    contest = ("priorities", "preemption", "room for all")[number % 3]
    burst, before = generate(random.Random(f"{SEED} {number}"), contest), gated.metric("bindings_total")
    with gated.without_webhook():
        alone, _ = _play(gated, burst)
    with_gate, rejected = _play(gated, burst)
    bindings = gated.metric("bindings_total") - before
    print(f"\n{contest}, {sum(one.count for one in burst.workloads)} pods: {dict(bindings)}")
    assert not rejected, burst
    assert with_gate == alone == burst.expected(), burst
    assert bindings["steered"]
