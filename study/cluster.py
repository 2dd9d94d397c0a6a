"""Plays one trace on a cluster: the scheduler's queues, the gate's denials and the lag of the fit labels.

Times are in hours. A generated trace's mean job duration is taken as an hour.
"""

import heapq
import math
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import count

from numaplace.core.model.names import Strategy
from numaplace.core.scheduling.choice import Choice
from numaplace.core.topology_manager.options import PolicyName
from numaplace.gate.denials import LIMIT_SECONDS
from numaplace.gate.waiting import IDLE_SECONDS, MAX_WAITING_PODS
from numaplace.simulate.scenario.records import Enforcement

from study.arms import Arm
from study.cluster_node import Node, node_of
from study.node import Held, nodes_of
from study.scheduler import Labels, Scheduler, Shape
from study.scheduler import Scoring as Scoring
from study.traces import Job
from study.worlds import World

NVIDIA = Arm(PolicyName.NONE, linked=True)
PACK = Arm(PolicyName.NONE, Enforcement.PREFERRED, Strategy.MOST_ALLOCATED)

SECOND = 1 / 3600
LABEL_DELAY, LABEL_INTERVAL = 0.1 * SECOND, SECOND
"""From a change on a node until the scheduler sees its labels, and the least time between two writes."""
BACKOFF_SECONDS = (1, 2, 4, 8, 10)
"""The scheduler's pause after each failed attempt of a pod. The last one repeats."""


@dataclass(frozen=True, slots=True)
class Setup:
    """A cluster of the world's nodes.

    With ``labels``, the nodes have fit labels, and the pods have the affinity of ``choice``. Until
    ``wait_hours`` after a pod's arrival, the gate denies a binding that would split the pod.
    """

    world: World
    nodes: int
    scoring: Scoring
    arm: Arm
    labels: bool = False
    choice: Choice = Choice.PACK
    wait_hours: float = 0.0


@dataclass(frozen=True, slots=True)
class Fates:
    """By the jobs' numbers. A job is ``split`` only if an empty NUMA node could hold its devices."""

    split: set[int] = field(default_factory=set)
    denied: set[int] = field(default_factory=set)
    waits: dict[int, float] = field(default_factory=dict)


def play_cluster(setup: Setup, trace: Sequence[Job], *, seed: int, nodes: Sequence[Node] = ()) -> Fates:
    """``nodes`` replace the world's own."""
    nodes = nodes or [node_of(setup.world, setup.arm, f"{seed} {n}") for n in range(setup.nodes)]
    cluster = SimulatedCluster(setup, trace, nodes=nodes, seed=seed)
    cluster.run()
    return cluster.fates


class SimulatedCluster:
    """Pods and nodes are numbers. A pending pod is in one of two places, as in the scheduler.

    If no node's sums fit, the pod is *unschedulable*, and is tried again whenever a pod ends. If the gate has
    denied its binding, it is tried again after its backoff, so other pods can take new room first.
    """

    def __init__(self, setup: Setup, trace: Sequence[Job], *, nodes: Sequence[Node], seed: int) -> None:
        self._setup, self._trace, self._nodes = setup, list(trace), nodes
        self._choice = setup.choice if setup.labels else Choice.NONE
        self._scheduler = Scheduler(setup.world, setup.scoring, seed=seed)
        self._is_strict = setup.arm.policy is PolicyName.SINGLE_NUMA_NODE
        self._device = setup.world.device
        self._now = 0.0
        self._events: list[tuple[float, int, Callable[[int], None], int]] = []
        self._order = count()
        self._unschedulable: dict[Shape, list[int]] = {}
        self._failures = Counter[int]()
        self._first_denial: dict[int, float] = {}
        self._last_denial: dict[int, float] = {}
        self._running: dict[int, tuple[int, Held]] = {}
        self._cordoned: set[int] = set()
        self._labels: list[Labels] = [frozenset()] * len(nodes)
        self._written_at = [-math.inf] * len(nodes)
        self.fates = Fates()
        for node in range(len(nodes)):
            self._write_labels(node)

    def run(self) -> None:
        for pod, job in enumerate(tuple(self._trace)):
            self._until(job.arrives)
            self._schedule(pod)
        self._until(math.inf)

    def _at(self, time: float, action: Callable[[int], None], number: int) -> None:
        heapq.heappush(self._events, (time, next(self._order), action, number))

    def _until(self, time: float) -> None:
        while self._events and self._events[0][0] <= time:
            self._now, _, action, number = heapq.heappop(self._events)
            action(number)
        self._now = time

    def _schedule(self, pod: int) -> None:
        shape = tuple(self._trace[pod].amounts.items())
        node = self._choose(pod, shape)
        if node is None:
            self._failures[pod] += 1
            heapq.heappush(self._unschedulable.setdefault(shape, []), pod)
        elif self._is_denied(pod, node):
            self._deny(pod)
        else:
            self._start(pod, node)

    def _choose(self, pod: int, shape: Shape) -> int | None:
        return self._scheduler.choose(shape, self._choice, excluded=self._cordoned, siblings={})

    def _end_time(self, job: Job) -> float:
        return self._now + job.leaves - job.arrives

    def _is_denied(self, pod: int, node: int) -> bool:
        job = self._trace[pod]
        wants_to_wait = self._now < job.arrives + self._setup.wait_hours and self._can_split(job)
        if not (self._is_strict or wants_to_wait) or self._nodes[node].books.room_in_a_domain(job.amounts):
            return False
        return self._is_strict or self._has_place_to_wait(pod)

    def _has_place_to_wait(self, pod: int) -> bool:
        """Return whether the gate holds this pod already, or fewer pods than its limit."""
        since = self._now - IDLE_SECONDS * SECOND
        if self._last_denial.get(pod, -math.inf) >= since:
            return True
        return sum(time >= since for time in self._last_denial.values()) < MAX_WAITING_PODS

    def _can_split(self, job: Job) -> bool:
        return 1 < job.amounts[self._device] <= self._setup.world.capacity[self._device]

    def _deny(self, pod: int) -> None:
        """Under a strict policy, the gate gives up at its time limit, and the kubelet rejects the pod."""
        self.fates.denied.add(pod)
        if (
            self._is_strict
            and self._now - self._first_denial.setdefault(pod, self._now) >= LIMIT_SECONDS * SECOND
        ):
            return
        self._last_denial[pod] = self._now
        backoff_seconds = BACKOFF_SECONDS[min(self._failures[pod], len(BACKOFF_SECONDS) - 1)]
        self._failures[pod] += 1
        self._at(self._now + backoff_seconds * SECOND, self._schedule, pod)

    def _start(self, pod: int, node: int) -> None:
        job = self._trace[pod]
        held = self._nodes[node].admit(pod, job.amounts)
        self._last_denial.pop(pod, None)
        self._running[pod] = node, held
        self._changed(node)
        if self._can_split(job) and len(nodes_of(held, self._device)) > 1:
            self.fates.split.add(pod)
        self.fates.waits[pod] = self._now - job.arrives
        self._at(self._end_time(job), self._end, pod)

    def _end(self, pod: int) -> None:
        node, held = self._running.pop(pod)
        self._nodes[node].delete(pod, held)
        self._changed(node)
        if self._unschedulable:
            self._retry(node)

    def _retry(self, node: int) -> None:
        """Try the unschedulable pods that fit this node's sums, oldest first. No other node has new room."""
        if node in self._cordoned:
            return
        books, queues = self._nodes[node].books, self._unschedulable
        while fitting := [
            (queue[0], shape) for shape, queue in queues.items() if books.room_in_total(dict(shape))
        ]:
            pod, shape = min(fitting)
            heapq.heappop(queues[shape])
            if not queues[shape]:
                del queues[shape]
            self._schedule(pod)

    def _changed(self, node: int) -> None:
        """Show the scheduler the new sums at once, and the new labels after the daemon's next write."""
        self._show(node)
        if self._setup.labels and self._written_at[node] <= self._now:
            self._written_at[node] = max(self._now + LABEL_DELAY, self._written_at[node] + LABEL_INTERVAL)
            self._at(self._written_at[node], self._write_labels, node)

    def _write_labels(self, node: int) -> None:
        if self._setup.labels:
            self._labels[node] = frozenset(self._nodes[node].labels().items())
        self._show(node)

    def _show(self, node: int) -> None:
        self._scheduler.see(node, free=self._nodes[node].books.sums, labels=self._labels[node])
