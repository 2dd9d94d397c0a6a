"""Waves of mixed pods on many nodes, with the fit labels and without: real control plane, gate and daemons.

Each wave replaces a quarter of the pods, up to 90 % load. ``python -m bench`` reads the lines with "fit:".
"""

import os
import random
import time
from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import pytest
from cluster.emulated_nodes import EACH, POOL, EmulatedNodes, Kind, Placed, emulated_nodes
from cluster.emulated_slices import Claimed, gpus_without_nic, next_gpus_on_one_numa_node
from cluster.fit_chart import apply_roles, fit_labels, policies
from cluster.gated import PODS, GatedCluster
from harness.hardware import NVIDIA, VF
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.core.topology_manager.options import PolicyName

NODES = int(os.environ.get("NUMAPLACE_E2E_FIT_NODES", "32"))
WAVES = int(os.environ.get("NUMAPLACE_E2E_FIT_WAVES", "40"))
PAIRS = int(os.environ.get("NUMAPLACE_E2E_FIT_PAIRS", "1"))
"""Runs without and with labels alternate, because a machine's speed drifts by more than the labels cost."""
SEED = int(os.environ.get("NUMAPLACE_E2E_FIT_SEED", "1"))
LOAD = 0.9
GPU_PODS = [{NVIDIA: 1}] * 5 + [{NVIDIA: 2}] * 3 + [{NVIDIA: 4}] * 2
CLAIMING_PODS = GPU_PODS + [{**one, VF: one[NVIDIA]} for one in GPU_PODS]
VF_PODS = [{VF: vfs, "cpu": cpus} for vfs in (1, 2) for cpus in (4, 6, 8)]

pytestmark = pytest.mark.timeout(1200)
Request = Mapping[str, int]


@dataclass
class Result:
    """The pods of the waves, without the first fill. ``seconds`` is the time until the scheduler was done."""

    pods: int = 0
    bound: int = 0
    split: int = 0
    split_despite_room: int = 0
    """Split pods whose claimed GPUs would have been aligned on another node."""
    denied: int = 0
    retried: int = 0
    rejected: int = 0
    failed_open: int = 0
    far_nics: Counter[str] = field(default_factory=Counter)
    seconds: float = 0.0

    @property
    def rate(self) -> float:
        """Bindings a second. A pod that finds no node costs little, and only the twin has many of those."""
        return self.bound / self.seconds


class Waves:
    """The same seed gives the same sequence of requests."""

    def __init__(self, cluster: GatedCluster, nodes: EmulatedNodes, mix: Sequence[Request]) -> None:
        self._cluster, self._nodes, self._mix = cluster, nodes, mix
        self._requests, self._victims = random.Random(SEED), random.Random(SEED + 1)
        self._scarce = "cpu" if "cpu" in mix[0] else NVIDIA
        self._next = self._requests.choice(mix)
        # Pods with CPUs are more, and first fit splits more, so they need fewer waves.
        self._waves = WAVES if mix is GPU_PODS else -(-WAVES // 4)
        self.created = 0

    def play(self, result: Result, *, labels: bool, at_once: bool) -> None:
        """Fill the nodes, add the waves to ``result``, and empty the nodes."""
        nodes = self._nodes
        for wave in range(self._waves + 1):
            running = sorted(nodes.running)
            nodes.delete(self._victims.sample(running, len(running) // 4))
            if labels:
                nodes.wait_for_labels()
            requests, earlier = self.refill(), list(nodes.running.values())
            pods, seconds = (self.at_once if at_once or not wave else self.in_a_row)(requests)
            if labels and at_once and self._scarce == "cpu":
                self._wait_for_retries(dict(zip(pods, requests, strict=True)))
            assert nodes.running, "no pod runs"
            nodes.delete([pod for pod in pods if pod not in nodes.running])
            if wave:
                result.pods += len(pods)
                result.bound += len(nodes.bound.keys() & pods)
                result.split += sum(pod in nodes.placed and nodes.placed[pod].split for pod in pods)
                result.split_despite_room += self._split_despite_room(pods, earlier)
                result.denied += len(nodes.denied.intersection(pods))
                result.retried += len(nodes.denied.intersection(pods, nodes.placed))
                result.rejected += len(nodes.rejected.intersection(pods))
                for pod in nodes.placed.keys() & pods:
                    result.far_nics += gpus_without_nic(nodes.placed[pod].claimed)
                result.seconds += seconds
            else:
                filled = self._cluster.metric("bindings_total")
        result.failed_open += (self._cluster.metric("bindings_total") - filled)["error"]
        nodes.delete(sorted(nodes.running))

    def refill(self) -> list[Request]:
        held = (one.held for one in list(self._nodes.running.values()))
        left = LOAD * NODES * 2 * EACH[self._scarce] - sum(
            one[n, self._scarce] for one in held for n in (0, 1)
        )
        requests = []
        while (left := left - self._next[self._scarce]) >= 0:
            requests.append(self._next)
            self._next = self._requests.choice(self._mix)
        return requests

    def at_once(self, requests: Sequence[Request]) -> tuple[list[str], float]:
        """Queue all pods before the scheduler sees one. Return their names, and the scheduler's time."""
        with self._cluster.plane.scheduler_paused():
            names = list(map(self._create, requests))
        began = time.monotonic()
        self._wait(names, self._nodes.bound)
        seconds = time.monotonic() - began
        self._wait(names, self._nodes.placed, self._nodes.rejected)
        return names, seconds

    def in_a_row(self, requests: Sequence[Request]) -> tuple[list[str], float]:
        """Create each pod as soon as the scheduler is done with the one before."""
        names, began = [], time.monotonic()
        for request in requests:
            names.append(self._create(request))
            self._wait(names[-1:], self._nodes.bound)
        seconds = time.monotonic() - began
        self._wait(names, self._nodes.placed, self._nodes.rejected)
        return names, seconds

    def _split_despite_room(self, pods: Sequence[str], earlier: Iterable[Placed]) -> int:
        """Replay a wave's claims in the order of ``pods``, on nodes that run the ``earlier`` pods."""
        claimed: dict[str, Claimed] = dict.fromkeys(self._nodes.kubelets, frozenset())
        for pod in earlier:
            claimed[pod.node] |= pod.claimed
        count = 0
        for pod in filter(None, map(self._nodes.placed.get, pods)):
            if pod.claimed and pod.split:
                gpus = sum(resource == NVIDIA for resource, _ in pod.claimed)
                count += any(next_gpus_on_one_numa_node(node, held) >= gpus for node, held in claimed.items())
            claimed[pod.node] |= pod.claimed
        return count

    def _wait(self, names: Sequence[str], *done: Container[str]) -> None:
        """Wait until each pod is in one of ``done``, denied or unschedulable."""
        ends = (*done, self._nodes.denied, self._nodes.unschedulable)
        left = list(names)

        def over() -> bool:
            while left and any(left[-1] in one for one in ends):
                left.pop()
            return not left

        until(over, "the pods", limit_seconds=120, every_seconds=0.005, detail=lambda: left)

    def _wait_for_retries(self, requests: Mapping[str, Request]) -> None:
        """Wait until each denied pod has reached a kubelet, or no NUMA node of the cluster holds it."""
        nodes = self._nodes

        def misled() -> dict[str, list[str]]:
            waiting = nodes.denied.intersection(requests).difference(nodes.placed, nodes.rejected)
            return {pod: found for pod in waiting if (found := nodes.with_room(requests[pod]))}

        def detail() -> list[str]:
            return [
                f"{pod} with {requests[pod]} fits {nodes.describe(found[0])}"
                for pod, found in misled().items()
            ]

        until(lambda: not misled(), "the denied pods", limit_seconds=120, every_seconds=0.25, detail=detail)

    def _create(self, request: Request) -> str:
        self.created += 1
        name = unique(f"p{self.created:05}")
        pod = Pod.of(
            name, {**request, "memory": f"{request['cpu']}Gi"} if "cpu" in request else request
        ).manifest()
        pod["spec"]["nodeSelector"] = POOL
        if gpus := request.get(NVIDIA):
            # The scheduler's default scores count only CPUs and memory.
            requests = {NVIDIA: str(gpus), "cpu": str(7 * gpus), "memory": f"{7 * gpus}Gi"}
            pod["spec"]["containers"][0]["resources"]["requests"] = requests
        self._cluster.api.create(PODS, pod)
        return name


def _compared(
    cluster: GatedCluster,
    mix: Sequence[Request],
    policy: PolicyName,
    goal: str,
    *,
    at_once: bool = True,
    kind: Kind = Kind.SERVED,
) -> tuple[Result, Result]:
    """Return the results with the labels and without."""
    with emulated_nodes(
        cluster, NODES, resource=next(iter(mix[0])), policy=policy, goal=goal, kinds=[kind]
    ) as nodes:
        on, off, writes = Result(), Result(), 0
        labelled, unlabelled = Waves(cluster, nodes, mix), Waves(cluster, nodes, mix)
        for _ in range(PAIRS):
            unlabelled.play(off, labels=False, at_once=at_once)
            print(f"\nwithout labels: {off}")
            with policies(cluster, goal):
                nodes.set_labels(on=True)
                before = nodes.writes()
                labelled.play(on, labels=True, at_once=at_once)
                nodes.wait_for_labels()
                writes += nodes.writes() - before
                if PAIRS > 1:
                    nodes.set_labels(on=False)
    print(f"with labels: {on}\nthe gate's reviews: {dict(cluster.metric('bindings_total'))}")
    print(f"fit: {on.rate:.1f} pods/s (off {off.rate:.1f}), {writes / labelled.created:.2f} writes")
    assert writes <= 2 * labelled.created
    return on, off


def test_fewer_pods_are_split(gated: GatedCluster) -> None:
    on, off = _compared(gated, GPU_PODS, PolicyName.NONE, "pack")
    assert 4 * on.split <= off.split > 0


def test_fewer_pods_are_denied(gated: GatedCluster) -> None:
    on, off = _compared(gated, GPU_PODS, PolicyName.SINGLE_NUMA_NODE, "pack")
    assert 4 * (on.denied + on.rejected) <= off.denied + off.rejected > 0


def test_fewer_pods_with_exclusive_cpus_are_denied(gated: GatedCluster) -> None:
    on, off = _compared(gated, VF_PODS, PolicyName.SINGLE_NUMA_NODE, "spread", at_once=False)
    assert 2 * (on.denied + on.rejected) <= off.denied + off.rejected > 0


def test_pods_with_exclusive_cpus_start_after_a_denial_in_a_burst(gated: GatedCluster) -> None:
    """The scheduler places the wave before a label changes, so the labels can only lead its next attempts.

    Each wave with labels fails unless all its denied pods start, as far as the cluster has room.
    """
    on, _ = _compared(gated, VF_PODS, PolicyName.SINGLE_NUMA_NODE, "spread")
    assert on.retried > 0


def test_a_rejected_pod_leaves_its_room_to_the_next_pod(gated: GatedCluster) -> None:
    """In an overloaded cluster, bindings pass without a turn. A pod with ``nodeName`` stands for those."""
    strict = PolicyName.SINGLE_NUMA_NODE
    with (
        emulated_nodes(gated, 2, resource=VF, policy=strict, goal="spread") as nodes,
        policies(gated, "spread"),
    ):
        nodes.set_labels(on=True)

        def bind(node: str, cpus: int) -> str:
            pod = Pod.of(name := unique("bound"), {VF: 1, "cpu": cpus, "memory": "1Gi"}).manifest()
            pod["spec"]["nodeName"] = node
            gated.api.create(PODS, pod)
            until(lambda: name in nodes.placed or name in nodes.rejected, "the kubelet's decision")
            return name

        # That leaves 4 + 4 CPUs on e0, and 6 + 2 on e1.
        for node, cpus in (("e0", 28), ("e0", 28), ("e1", 26), ("e1", 30)):
            assert bind(node, cpus) in nodes.running
        assert bind("e1", 8) in nodes.rejected
        [pod], _ = Waves(gated, nodes, VF_PODS).in_a_row([{VF: 1, "cpu": 6}])
        until(lambda: pod in nodes.running, "the pod to run", detail=lambda: nodes.describe("e1"))
        assert nodes.running[pod].node == "e1"


@pytest.mark.parametrize(("at_once", "share"), [(True, 0.9), (False, 0.6)], ids=["at-once", "in-a-row"])
def test_first_fit_splits_fewer_pods_with_claimed_gpus(
    gated: GatedCluster, at_once: bool, share: float
) -> None:
    """Half of the pods claim a NIC for each GPU. The labels know their NUMA nodes, but not their switches.

    At once, each pod changes what first fit takes next before a label does, so about half of the splits stay.

    In a row, a pod is split almost only if no node would align it. How often that happens depends on the
    scheduler's random choice among equal nodes: for the same pods, from a seventh to two fifths of the twin's
    splits. So the total has a wide bound, and the splits despite room have the narrow one.
    """
    on, off = _compared(gated, CLAIMING_PODS, PolicyName.NONE, "pack", at_once=at_once, kind=Kind.DRA)
    assert on.split <= share * off.split > 0
    if not at_once:
        assert 4 * on.split_despite_room <= off.split_despite_room > 0
    far, far_in_twin = (one.far_nics["NUMA node"] / one.far_nics["of"] for one in (on, off))
    assert far <= far_in_twin


def test_wrong_or_missing_labels_keep_no_pod_from_a_node(gated: GatedCluster) -> None:
    """Without numaplace, pods of one size take all GPUs."""
    with (
        emulated_nodes(gated, NODES, resource=NVIDIA, policy=PolicyName.NONE, goal="pack") as nodes,
        policies(gated, "pack"),
    ):
        waves, all_gpus = Waves(gated, nodes, GPU_PODS), [{NVIDIA: 4}] * 2 * NODES
        nodes.set_labels(on=True)
        waves.at_once(all_gpus[:NODES] + [{NVIDIA: 3}] * (NODES // 2))
        nodes.wait_for_labels()
        frozen = list(map(fit_labels, nodes.nodes()))
        apply_roles(gated, gated.chart)
        account = "--as=system:serviceaccount:numaplace:numaplace"
        gated.wait(lambda: "patch" not in gated.kubectl("auth", "can-i", "--list", account), "the new role")
        nodes.delete(sorted(nodes.running))
        pods, _ = waves.at_once(all_gpus)
        assert nodes.running.keys() == set(pods)
        assert list(map(fit_labels, nodes.nodes())) == frozen
        nodes.delete(pods)
        for daemon in nodes.daemons.values():
            daemon.kill()
        # While it runs, the gate holds back the pods of a daemon that may be restarting.
        gated.stop_gate()
        pods, _ = waves.at_once(all_gpus)
        assert nodes.bound.keys() >= set(pods)
