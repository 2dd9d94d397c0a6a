"""Waiting for alignment, with the real scheduler and two replicas. The twin's pods lack only the label."""

import json
import random
from collections.abc import Iterator
from datetime import datetime, timedelta

import pytest
from cluster.api import Json
from cluster.gated import PODS, GatedCluster, denial_of
from cluster.queued import LABEL, GpuPool, gpu_pool, volumes_of
from harness.pods import unique
from numaplace.core.topology_manager.options import PolicyName

NODES = 8
pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module", params=[PolicyName.NONE, PolicyName.BEST_EFFORT], ids=str)
def pool(gated_session: GatedCluster, request: pytest.FixtureRequest) -> Iterator[GpuPool]:
    with gpu_pool(gated_session, NODES, request.param) as running:
        yield running


def _stored(pool: GpuPool, pod: str) -> Json:
    return pool.cluster.api.get(f"{PODS}/{pod}")


def _created(pod: Json) -> datetime:
    return datetime.fromisoformat(pod["metadata"]["creationTimestamp"])


def _pending_seconds(pod: Json) -> float:
    (bound,) = (one for one in pod["status"]["conditions"] if one["type"] == "PodScheduled")
    return (datetime.fromisoformat(bound["lastTransitionTime"]) - _created(pod)).total_seconds()


def _held(pool: GpuPool, pod: str) -> str:
    """Wait until the pod's status says that it waits, and return the message."""

    def message() -> str:
        assert pod not in pool.nodes.bound
        found = denial_of(_stored(pool, pod))
        return found if "waits for alignment" in found else ""

    return pool.cluster.wait(message, "the pod to wait")


def test_no_pod_of_a_burst_is_split(pool: GpuPool) -> None:
    split = {}
    for wait in ("", "10m"):
        # A node with 3 + 1 or 3 + 3 free GPUs draws one pod too many.
        pool.leave_free([(3, 1), (3, 3), (1, 3), (3, 3), *[(4, 4)] * 4])
        with pool.cluster.plane.scheduler_paused():
            pods = [pool.create(2, wait) for _ in range(16)]
        pool.wait_placed(pods)
        split[wait] = pool.split(pods)
    print(f"\nsplit of 16 at once: {split['10m']} (twin {split['']})")
    assert split["10m"] == 0 < split[""]


def _free_one_by_one(pool: GpuPool, wait: str) -> tuple[int, list[int]]:
    """Queue 9 pods with ``wait``, and then 3 without a label. End fillers until all have started.

    Return how many of the 9 were split, and after how many ended fillers each of the 3 started.
    """
    pool.leave_free([])
    nodes, cluster = pool.nodes, pool.cluster
    queue, others = [pool.create(2, wait) for _ in range(9)], [pool.create(2) for _ in range(3)]
    cluster.wait(lambda: nodes.unschedulable >= {*queue, *others}, "the queue")
    order = [place for place, pods in pool.fillers.items() for _ in pods]
    random.Random(1).shuffle(order)

    def pending(pods: list[str]) -> int:
        return sum(pod not in nodes.placed for pod in pods)

    def is_settled(node: str) -> bool:
        """Whether no pod that accepts a split can start on the node."""
        held = sum(one.held.total() for one in list(nodes.running.values()) if one.node == node)
        return held > 6 or not pending(others if wait else queue + others)

    started: list[int] = []
    for ended, (node, numa) in enumerate(order, 1):
        pool.free(node, numa)
        cluster.wait(lambda node=node: is_settled(node), "a pod to take the room")
        cluster.wait(lambda: not (pending(queue) and nodes.with_room({nodes.resource: 2})), "an aligned pod")
        started += [ended] * (len(others) - pending(others) - len(started))
        if not pending(queue + others):
            break
    return pool.split(queue), started


def test_no_queued_pod_is_split_and_other_pods_start_no_later(pool: GpuPool) -> None:
    (twin_split, twin_started), (split, started) = (_free_one_by_one(pool, wait) for wait in ("", "1h"))
    print(
        f"\nsplit of 9 queued: {split} (twin {twin_split}); others start at {started} (twin {twin_started})"
    )
    assert split == 0 < twin_split
    assert all(own <= twin for own, twin in zip(started, twin_started, strict=True))


def test_pods_are_bound_at_their_deadline_across_a_restart_of_the_gate(pool: GpuPool) -> None:
    seconds, cluster = 60, pool.cluster
    pool.leave_free([(1, 1)] * 4)
    pods = [pool.create(2, f"{seconds}s") for _ in range(4)]
    for pod in pods:
        deadline = _created(_stored(pool, pod)) + timedelta(seconds=seconds)
        assert f"until {deadline:%Y-%m-%d %H:%M:%S} UTC" in _held(pool, pod)
    # In a rolling restart one replica is always ready. Here both stop, which would let bindings pass.
    with cluster.plane.scheduler_paused():
        cluster.wait_for_gate()
        cluster.stop_gate()
        cluster.replicas = [cluster.start_replica(number) for number in (0, 1)]
        cluster.wait_for_gate()
    pool.wait_placed(pods)
    late = [_pending_seconds(_stored(pool, pod)) - seconds for pod in pods]
    print(f"\nseconds after the deadline: {late}")
    assert cluster.metric("denials_total")["split"]
    assert all(0 <= one <= 15 for one in late)


def test_a_namespaces_label_holds_a_pod_until_either_label_releases_it(pool: GpuPool) -> None:
    pool.leave_free([(1, 1), (1, 1), (3, 3)])
    kubectl = pool.cluster.kubectl
    kubectl("label", "namespace", "default", f"{LABEL}=1h")
    try:
        pool.wait_placed([pool.create(6)])
        first, second = pool.create(2), pool.create(2)
        assert all(_held(pool, pod) for pod in (first, second))
        kubectl("label", "pod", first, f"{LABEL}=0")
        pool.wait_placed([first])
        assert _held(pool, second)
    finally:
        kubectl("label", "namespace", "default", f"{LABEL}-")
    pool.wait_placed([second])


@pytest.mark.parametrize("queue", ["no room", "a scheduling gate", "a missing claim"])
def test_a_queued_pod_with_a_new_volume_waits(pool: GpuPool, queue: str) -> None:
    """The scheduler nominates a node while it binds the volume, as it does for a preemptor."""
    cluster, node = pool.cluster, next(iter(pool.nodes.kubelets))
    gates = [{"name": "example.com/queue"}] if queue == "a scheduling gate" else []
    pool.leave_free([])
    claim, is_late = unique("new"), queue == "a missing claim"
    if not is_late:
        pool.create_claim(claim)
    pod = pool.create(2, "1h", volumes=volumes_of(claim), schedulingGates=gates)
    cluster.wait(lambda: gates or pod in pool.nodes.unschedulable, "the pod to be queued")
    pool.free(node, 0)
    pool.free(node, 1)
    if is_late:
        pool.create_claim(claim)
    if gates:
        cluster.kubectl("patch", "pod", pod, "--type=merge", '--patch={"spec": {"schedulingGates": null}}')
    _held(pool, pod)
    pool.free(node, 0)
    pool.wait_placed([pod])
    assert pool.split([pod]) == 0


@pytest.mark.parametrize("has_volume", [False, True], ids=["no volume", "a new volume"])
def test_a_preemptor_and_a_pod_with_an_invalid_value_start_with_an_event(
    pool: GpuPool, has_volume: bool
) -> None:
    cluster = pool.cluster
    pool.leave_free([(1, 1)])
    low = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "low"}}
    cluster.kubectl("apply", "--filename=-", text=json.dumps(low | {"value": -1}))

    def starts_with_event(pod: str, text: str) -> None:
        pool.wait_placed([pod])
        selector = f"reason=NUMAWaitIgnored,involvedObject.name={pod}"
        path = f"/api/v1/namespaces/default/events?fieldSelector={selector}"
        (event,) = cluster.wait(lambda: cluster.api.items(path), "the Event")
        assert text in event["message"]

    victim = pool.create(2, "true", priorityClassName="low", terminationGracePeriodSeconds=0)
    starts_with_event(victim, 'the pod has the value "true"')
    volumes = volumes_of(pool.create_claim(unique("new"))) if has_volume else []
    starts_with_event(pool.create(2, "1h", volumes=volumes), "has preempted others")


def test_doctor_finds_the_label_in_a_cluster_without_a_gate(gated: GatedCluster) -> None:
    gated.kubectl("label", "namespace", "kube-public", f"{LABEL}=1h")
    assert "wait-without-gate" not in gated.doctor()
    gated.stop_gate()
    gated.kubectl("delete", "validatingwebhookconfigurations", "--all")
    found = gated.doctor()
    assert "wait-without-gate" in found
    assert "namespace/kube-public" in found
