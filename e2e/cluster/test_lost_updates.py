"""The second NRI connection on containerd 2.1, beside a twin without numaplace (static_twin.py).

``NUMAPLACE_CLUSTER_RUNTIME_BURSTS`` is the number of bursts, and ``NUMAPLACE_CLUSTER_RUNTIME_LIVES`` that of
ordinary pods. ``NUMAPLACE_CLUSTER_RUNTIME_SEED`` selects other pods.
"""

import math
import os
import random
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from datetime import datetime
from signal import SIGKILL, SIGTERM

import pytest
from cluster.builds import built
from cluster.large_node import ALL, is_connected
from cluster.runtime import DEBIANS_VERSION
from cluster.static_twin import Expected, StaticTwins, Workload, static_twins
from harness.pods import Container, unique
from harness.waiters import until

pytestmark = pytest.mark.skipif(DEBIANS_VERSION != "2.1", reason="the others get no second connection")

BURSTS = int(os.environ.get("NUMAPLACE_CLUSTER_RUNTIME_BURSTS", "3"))
LIVES = int(os.environ.get("NUMAPLACE_CLUSTER_RUNTIME_LIVES", "40"))
SEED = int(os.environ.get("NUMAPLACE_CLUSTER_RUNTIME_SEED", "7"))

BURST = (0, 0, 2, 0, 0, 3)
"""The whole CPUs of each pod of a burst."""
MOST_REPAIR_SECONDS = 15
MOST_CONNECTIONS = 5 * math.ceil(LIVES / 200)
MOST_DELAY_SECONDS = 5
MOST_PODS = 6


@pytest.fixture(scope="module")
def twins() -> Iterator[StaticTwins]:
    with static_twins(built("scratch"), binaries=built("controlplane"), etcd=built("etcd")) as running:
        yield running


def workload(cpus: int, *, restart_policy: str = "Always") -> Workload:
    """Return a Guaranteed pod with whole CPUs, or a Burstable one for 0."""
    limits = {"cpu": f"{cpus * 1000}m", "memory": "64Mi"} if cpus else {"memory": "64Mi"}
    return Workload(unique("pod"), (Container(limits=limits),), restart_policy=restart_policy)


def second_connections(twins: StaticTwins) -> list[float]:
    """Return for how many seconds each second connection has blocked containerd, according to its log."""
    log = (twins.ours.large.space.folder / "containerd/containerd.log").read_text()
    began, ended = (
        [
            datetime.fromisoformat(at)
            for at in re.findall(rf'time="(\S+)".*95-numaplace-updates\S* {words}', log)
        ]
        for words in ("registered as", "connected and synchronized")
    )
    return [(end - begin).total_seconds() for begin, end in zip(began, ended, strict=False)]


def burst_during_a_connection(twins: StaticTwins, sizes: list[int]) -> float:
    """Let the daemon connect once the first pod runs. Return the seconds from last start to repair."""
    node, daemon = twins.ours, twins.daemon
    socket, hidden = node.large.nri_socket, node.large.nri_socket.with_suffix(".hidden")
    daemon.kill()
    socket.rename(hidden)
    daemon.start()
    daemon.wait_ready(limit_seconds=90)
    others, pods = node.running().keys(), [workload(cpus) for cpus in sizes]
    cpus = {pod.name: size for pod, size in zip(pods, sizes, strict=True)}
    for pod in pods:
        node.create(pod, static=False)
    until(lambda: cpus.keys() & node.running().keys(), "a pod", limit_seconds=90, every_seconds=0.05)
    hidden.rename(socket)
    until(lambda: cpus.keys() <= node.running().keys(), "all pods", limit_seconds=90, every_seconds=0.1)
    started_at, whole = time.monotonic(), {id_: cpus.get(pod, 0) for pod, id_ in node.running().items()}
    until(
        lambda: not node.large.cpu_trouble(whole),
        "each container to have its CPUs",
        limit_seconds=90,
        every_seconds=0.1,
        detail=lambda: (node.large.cpu_trouble(whole), daemon.tail()),
    )
    seconds = time.monotonic() - started_at
    for name in cpus:
        node.delete(name, static=False)
    until(lambda: node.listed() == others, "the pods' deletion", limit_seconds=90, every_seconds=0.2)
    assert is_connected(daemon)
    return seconds


@pytest.mark.timeout(300 + 120 * BURSTS)
def test_containers_that_start_while_the_daemon_connects_get_their_cpus(twins: StaticTwins) -> None:
    """No further container starts or stops, as after a reboot."""
    chance, seconds = random.Random(SEED), []
    for _ in range(BURSTS):
        before = len(second_connections(twins))
        seconds.append(burst_during_a_connection(twins, chance.sample(BURST, len(BURST))))
        blocked = [round(one, 2) for one in second_connections(twins)[before:]]
        print(f"right after {seconds[-1]:.1f} s; seconds of second connections: {blocked}", flush=True)
    assert max(seconds) <= MOST_REPAIR_SECONDS


class Lives:
    """Ordinary changes of a node's pods. Half of the pods have exclusive CPUs, and a third are Jobs.

    Each step returns false if it does not apply now.
    """

    def __init__(self, twins: StaticTwins, chance: random.Random) -> None:
        self._twins, self._chance = twins, chance
        self.created = 0

    @property
    def steps(self) -> list[Callable[[], bool]]:
        return [
            self.one_pod,
            self.several_pods,
            self.rolling_update,
            self.coincidence,
            self.next_job,
            self.deletion,
            self.crash,
        ]

    def one_pod(self) -> bool:
        return self._create_some(1)

    def several_pods(self) -> bool:
        return self._create_some(self._chance.randint(2, 4))

    def rolling_update(self) -> bool:
        """A pod is deleted, and its replacement is created at the same moment."""
        if old := self._pick("Always"):
            self._twins.delete(old)
            self._create(workload(round(old.pod.most_cpus)))
        return bool(old)

    def coincidence(self) -> bool:
        """A pod is deleted, and an unrelated one of any kind arrives at the same moment."""
        if old := self._pick("Always"):
            self._twins.delete(old)
            self._create_some(1)
        return bool(old)

    def next_job(self) -> bool:
        """A Job completes, and another pod of any kind arrives as soon as the API server reports that."""
        if job := self._pick("Never"):
            twins = self._twins
            twins.send((job.pod.name, "main"), SIGTERM)
            job.phase = "Succeeded"
            path = f"/api/v1/namespaces/default/pods/{job.pod.name}-{twins.ours.name}"
            until(
                lambda: twins.plane.api.get(path)["status"]["phase"] == job.phase,
                "the Job to complete",
                limit_seconds=90,
                every_seconds=0.1,
            )
            self._create_some(1)
        return bool(job)

    def deletion(self) -> bool:
        """Some pods are deleted, and with them the completed Jobs."""
        active = self._active
        chosen = self._chance.sample(active, min(len(active), self._chance.randint(2, 4)))
        for expected in [one for one in self._twins.workloads if one.phase or one in chosen]:
            self._twins.delete(expected)
        return bool(chosen)

    def crash(self) -> bool:
        if expected := self._pick("Always"):
            self._twins.send((expected.pod.name, "main"), SIGKILL)
        return bool(expected)

    @property
    def _active(self) -> list[Expected]:
        return [one for one in self._twins.workloads if not one.phase]

    def _pick(self, restart_policy: str) -> Expected | None:
        found = [one for one in self._active if one.pod.restart_policy == restart_policy]
        return self._chance.choice(found) if found else None

    def _create_some(self, count: int) -> bool:
        if len(self._active) + count > MOST_PODS:
            return False
        for _ in range(count):
            policy = self._chance.choice(("Always", "Always", "Never"))
            self._create(workload(self._chance.choice((0, 0, 1, 2)), restart_policy=policy))
        return True

    def _create(self, pod: Workload) -> None:
        self._twins.create(Expected(pod))
        self.created += 1


def delay_seconds(twins: StaticTwins) -> float:
    """Wait for the containers of both nodes, and return how much later ours were in their states."""
    done_at: dict[str, float] = {}

    def are_done() -> bool:
        now = time.monotonic()
        for node in twins.both:
            if node.name not in done_at and not twins.wrong_containers(node):
                done_at[node.name] = now
        return len(done_at) == len(twins.both)

    until(are_done, "the containers", limit_seconds=90, every_seconds=0.2, detail=lambda: done_at)
    return done_at[twins.ours.name] - done_at[twins.twin.name]


def harm(twins: StaticTwins) -> list[str]:
    """Describe the containers with wrong CPUs. A shared one may lack less than half until the next event."""
    node, sizes = twins.ours, {name: round(one.pod.most_cpus) for name, one in twins.pods.items()}
    has = {pod: node.large.cpus(id_) for pod, id_ in node.running().items()}
    alone = [cpu for pod, cpus in has.items() if sizes.get(pod) for cpu in cpus]
    pool = ALL.difference(alone)

    def is_right(pod: str, cpus: frozenset[int]) -> bool:
        if sizes.get(pod):
            return len(cpus) == sizes[pod] and all(alone.count(cpu) == 1 for cpu in cpus)
        return cpus <= pool and 2 * len(cpus) > len(pool)

    return [f"{pod} has CPUs {sorted(cpus)}" for pod, cpus in has.items() if not is_right(pod, cpus)]


@pytest.mark.timeout(300 + 20 * LIVES)
def test_ordinary_pods_need_few_connections_and_are_not_delayed(twins: StaticTwins) -> None:
    """After each step, the node stays quiet until no harm is left. So no later pod saves a connection."""
    chance = random.Random(SEED)
    lives, delays, steps, causes = Lives(twins, chance), [], Counter[str](), Counter[str]()
    twins.check()
    earlier = len(second_connections(twins))
    while lives.created < LIVES:
        step, before = chance.choice(lives.steps), len(second_connections(twins))
        if step():
            delays.append(delay_seconds(twins))
            twins.wait_for_pods()
            until(lambda: not harm(twins), "an end of all harm", limit_seconds=90, detail=lambda: harm(twins))
            steps[step.__name__] += 1
            causes[step.__name__] += len(second_connections(twins)) - before
            print(f"{lives.created} pods, {step.__name__}: {delays[-1]:.1f} s, {dict(+causes)}", flush=True)
    blocked = second_connections(twins)[earlier:]
    # The next container's creation carries the remaining updates. The CPUs are then as on the twin.
    twins.create(Expected(workload(0)))
    twins.check()
    print(f"{lives.created} pods in these steps: {dict(steps)}")
    print(
        f"{len(blocked)} second connections, after {dict(+causes)}; longest {max(blocked, default=0):.2f} s"
    )
    print(f"delay beside the twin: {min(delays):.1f} to {max(delays):.1f} s")
    assert len(blocked) <= MOST_CONNECTIONS
    assert max(delays) <= MOST_DELAY_SECONDS
