"""Plays one trace on a cluster: a model of the scheduler chooses among simulated nodes."""

from __future__ import annotations

import heapq
import random
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from numaplace.core.model.names import CPU, ResourceName, Strategy
from numaplace.core.scheduling.affinity import preferred_terms, score
from numaplace.core.scheduling.request import request_of
from numaplace.core.topology_manager.options import PolicyName
from numaplace.gate.denials import LIMIT_SECONDS
from numaplace.simulate.scenario.records import Enforcement

from study.arms import Arm
from study.cluster_node import Node, State, node_of
from study.node import Held, nodes_of
from study.play import pod_of
from study.traces import Job
from study.worlds import World

NVIDIA = Arm(PolicyName.NONE, linked=True)
PACK = Arm(PolicyName.NONE, Enforcement.PREFERRED, Strategy.MOST_ALLOCATED)

DENIAL_LIMIT = LIMIT_SECONDS / 3600
"""In mean job durations, taken as an hour. A job that is denied for so long fails."""
AFFINITY_WEIGHT = 2
"""Of the scheduler's plugin NodeAffinity. NodeResourcesFit has 1, and both score from 0 to 100."""

Shape = tuple[tuple[ResourceName, int], ...]
"""A job's request."""


class Scoring(StrEnum):
    """The strategy of the scheduler's plugin NodeResourcesFit."""

    DEFAULT = "default"
    MOST_ALLOCATED = "MostAllocated"


@dataclass(frozen=True, slots=True)
class Setup:
    """A cluster of the world's nodes. With ``labels``, they have fit labels and the jobs their affinity."""

    world: World
    nodes: int
    scoring: Scoring
    arm: Arm
    labels: bool = False


@dataclass(frozen=True, slots=True)
class Fates:
    """By the jobs' numbers. A job is ``split`` only if an empty NUMA node could hold its devices."""

    split: set[int] = field(default_factory=set)
    denied: set[int] = field(default_factory=set)
    waits: dict[int, float] = field(default_factory=dict)


def play_cluster(setup: Setup, trace: Sequence[Job], *, seed: int) -> Fates:
    cluster = _Cluster(setup, trace, seed)
    cluster.run()
    return cluster.fates


class _Scheduler:
    """Filters and scores as the scheduler does. Nodes with the same free amounts are scored together."""

    def __init__(self, setup: Setup, seed: int) -> None:
        self._setup = setup
        self._random = random.Random(seed)  # noqa: S311 - a repeatable run is wanted
        self._nodes: dict[State, list[Node]] = {}
        self._labels: dict[State, Mapping[str, str]] = {}
        self._scores: dict[Shape, dict[State, tuple[int, int] | None]] = defaultdict(dict)

    def add(self, node: Node) -> None:
        self._nodes.setdefault(node.books.state, []).append(node)

    def remove(self, node: Node) -> None:
        """Call it before the node's state changes, and ``add`` afterwards."""
        state = node.books.state
        self._nodes[state].remove(node)
        if not self._nodes[state]:
            del self._nodes[state]

    def choose(self, shape: Shape) -> Node | None:
        known = self._scores[shape]
        for state in self._nodes:
            if state not in known:
                known[state] = self._score(self._nodes[state][0], shape)
        fitting = {state: scores for state in self._nodes if (scores := known[state])}
        if not fitting:
            return None
        most = max(preference for _, preference in fitting.values()) or 1
        totals = {
            state: fit + AFFINITY_WEIGHT * (100 * preference // most)
            for state, (fit, preference) in fitting.items()
        }
        best = max(totals.values())
        return self._random.choice(
            [n for state in totals if totals[state] == best for n in self._nodes[state]]
        )

    def _score(self, node: Node, shape: Shape) -> tuple[int, int] | None:
        """Return the scores of NodeResourcesFit and NodeAffinity, or ``None`` if the job does not fit.

        Jobs without CPUs request them in step with devices.
        """
        setup, world, amounts = self._setup, self._setup.world, dict(shape)
        if not node.books.room_in_total(amounts):
            return None
        scored = CPU if CPU in amounts else world.device
        free = 100 * (node.books.free(scored) - amounts[scored]) // (world.nodes * world.capacity[scored])
        fit = free if setup.scoring is Scoring.DEFAULT else 100 - free
        if not setup.labels:
            return fit, 0
        if (state := node.books.state) not in self._labels:
            self._labels[state] = node.labels()
        pack = setup.arm.strategy is Strategy.MOST_ALLOCATED
        return fit, score(preferred_terms(request_of(pod_of(0, amounts)), pack=pack), self._labels[state])


class _Cluster:
    """Jobs wait in a queue for each request, and are tried again in their order whenever a job ends."""

    def __init__(self, setup: Setup, trace: Sequence[Job], seed: int) -> None:
        self._setup = setup
        self._trace = trace
        self._scheduler = _Scheduler(setup, seed)
        for number in range(setup.nodes):
            self._scheduler.add(node_of(setup.world, setup.arm, f"{seed} {number}"))
        self._waiting: dict[Shape, deque[int]] = defaultdict(deque)
        self._ends: list[tuple[float, int, Node, Held]] = []
        self._denied_at: dict[int, float] = {}
        self.fates = Fates()

    def run(self) -> None:
        for number, job in enumerate(self._trace):
            self._until(job.arrives)
            shape = tuple(job.amounts.items())
            node = self._scheduler.choose(shape)
            if node is None or not self._bind(number, node, job.arrives):
                self._waiting[shape].append(number)
        while self._ends and any(self._waiting.values()):
            self._until(self._ends[0][0])

    def _until(self, time: float) -> None:
        while self._ends and self._ends[0][0] <= time:
            now, number, node, held = heapq.heappop(self._ends)
            self._scheduler.remove(node)
            node.delete(number, held)
            self._scheduler.add(node)
            self._retry(now)

    def _retry(self, now: float) -> None:
        """Try the oldest job first. If no node has room for it, none has for the rest of its queue."""
        queues = {shape: queue for shape, queue in self._waiting.items() if queue}
        denied = []
        while queues:
            number, shape = min((queue[0], shape) for shape, queue in queues.items())
            node = self._scheduler.choose(shape)
            if node is not None and not self._bind(queues[shape].popleft(), node, now):
                denied.append((shape, number))
            if node is None or not queues[shape]:
                del queues[shape]
        for shape, number in reversed(denied):
            self._waiting[shape].appendleft(number)

    def _bind(self, number: int, node: Node, now: float) -> bool:
        """Return whether the job has left the queue."""
        job, world = self._trace[number], self._setup.world
        is_strict = self._setup.arm.policy is PolicyName.SINGLE_NUMA_NODE
        if is_strict and not node.books.room_in_a_domain(job.amounts):
            self.fates.denied.add(number)
            return now - self._denied_at.setdefault(number, now) >= DENIAL_LIMIT
        self._scheduler.remove(node)
        held = node.admit(number, job.amounts)
        self._scheduler.add(node)
        device = world.device
        if job.amounts[device] <= world.capacity[device] and len(nodes_of(held, device)) > 1:
            self.fates.split.add(number)
        self.fates.waits[number] = now - job.arrives
        heapq.heappush(self._ends, (now + job.leaves - job.arrives, number, node, held))
        return True
