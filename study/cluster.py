"""Plays one trace on a cluster: a model of the scheduler chooses among simulated nodes."""

from __future__ import annotations

import heapq
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from numaplace.core.model.names import CPU, Amounts, Strategy
from numaplace.core.scheduling.affinity import Term, preferred_terms
from numaplace.core.scheduling.labels import fit_labels
from numaplace.core.topology_manager.options import PolicyName
from numaplace.gate.denials import LIMIT_SECONDS
from numaplace.simulate.scenario.records import Create, Delete
from numaplace.simulate.simulator.results import Created

from study.arms import Arm
from study.node import Books, Held, nodes_of
from study.play import pod_of, simulator_of
from study.traces import Job
from study.worlds import World

DENIAL_LIMIT = LIMIT_SECONDS / 3600
"""In mean job durations, taken as an hour. A job that is denied for so long fails."""
AFFINITY_WEIGHT = 2
"""Of the scheduler's plugin NodeAffinity. NodeResourcesFit has 1, and both score from 0 to 100."""

Labels = Mapping[str, int]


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


def play_cluster(setup: Setup, trace: Sequence[Job], *, seed: int, warm_up: int) -> Mapping[str, float]:
    """Return the percentages of the jobs after ``warm_up`` that were ``split`` or ``denied``."""
    cluster = _Cluster(setup, trace, seed)
    cluster.run()
    counted = len(trace) - warm_up
    return {
        name: 100 * sum(number >= warm_up for number in jobs) / counted for name, jobs in cluster.jobs.items()
    }


class _Node:
    """A simulated node, with its labels and its sums as the scheduler sees them.

    ``known`` has the labels by the free amounts, from which they follow. All nodes share it.
    """

    def __init__(self, setup: Setup, seed: str, known: dict[tuple[int, ...], Labels]) -> None:
        world = setup.world
        self._known = known
        self._setup = setup
        self._simulator = simulator_of(world, setup.arm, seed)
        self._held: dict[int, Held] = {}
        self.books = Books(world)
        self.free = Counter({name: world.nodes * amount for name, amount in world.capacity.items()})
        self.labels: Labels = {}
        self._label()

    def admit(self, number: int, amounts: Amounts) -> Held:
        created = self._simulator.play(Create(pod_of(number, amounts)), number=number)
        assert isinstance(created, Created) and created.admitted  # noqa: S101, PT018 - the books had room
        held = self._held[number] = self.books.held(created)
        self.books.take(held)
        self.free.subtract(amounts)
        self._label()
        return held

    def delete(self, number: int, amounts: Amounts) -> None:
        self._simulator.play(Delete(pod_of(number, amounts).name), number=number)
        self.books.give_back(self._held.pop(number))
        self.free.update(amounts)
        self._label()

    def _label(self) -> None:
        if self._setup.labels:
            state = self.books.state
            if state not in self._known:
                self._known[state] = {
                    key: int(n) for key, n in fit_labels(self._simulator.node.view()).items()
                }
            self.labels = self._known[state]

    def preference(self, terms: Sequence[Term]) -> int:
        labels = self.labels
        return sum(
            term.weight
            for term in terms
            if all(labels[key] >= n for key, n in term.at_least.items())
            and all(labels[key] == n for key, n in term.exactly.items())
        )


class _Cluster:
    """Jobs wait in a queue, and are tried again in their order whenever a job ends."""

    def __init__(self, setup: Setup, trace: Sequence[Job], seed: int) -> None:
        self._setup = setup
        self._trace = trace
        self._random = random.Random(seed)  # noqa: S311 - a repeatable run is wanted
        known: dict[tuple[int, ...], Labels] = {}
        self._nodes = [_Node(setup, f"{seed} {number}", known) for number in range(setup.nodes)]
        self._ends: list[tuple[float, int, _Node]] = []
        self._denied_at: dict[int, float] = {}
        self.jobs: dict[str, set[int]] = {"split": set(), "denied": set()}

    def run(self) -> None:
        waiting: list[int] = []
        for number, job in enumerate(self._trace):
            waiting = self._until(job.arrives, waiting)
            if not self._schedule(number, job.arrives):
                waiting.append(number)
        while waiting and self._ends:
            waiting = self._until(self._ends[0][0], waiting)

    def _until(self, time: float, waiting: list[int]) -> list[int]:
        while self._ends and self._ends[0][0] <= time:
            now, number, node = heapq.heappop(self._ends)
            node.delete(number, self._trace[number].amounts)
            waiting = [one for one in waiting if not self._schedule(one, now)]
        return waiting

    def _schedule(self, number: int, now: float) -> bool:
        """Return whether the job has left the queue."""
        job, world = self._trace[number], self._setup.world
        node = self._choose(job.amounts)
        if node is None:
            return False
        if self._setup.arm.policy is PolicyName.SINGLE_NUMA_NODE and not node.books.room_in_a_domain(
            job.amounts
        ):
            self.jobs["denied"].add(number)
            return now - self._denied_at.setdefault(number, now) >= DENIAL_LIMIT
        if len(nodes_of(node.admit(number, job.amounts), world.device)) > 1:
            self.jobs["split"].add(number)
        heapq.heappush(self._ends, (now + job.leaves - job.arrives, number, node))
        return True

    def _choose(self, amounts: Amounts) -> _Node | None:
        """Filter and score as the scheduler does. Jobs without CPUs request them in step with devices."""
        setup, world = self._setup, self._setup.world
        fitting = [node for node in self._nodes if all(node.free[name] >= n for name, n in amounts.items())]
        if not fitting:
            return None
        pack = setup.arm.strategy is Strategy.MOST_ALLOCATED
        terms = preferred_terms(pod_of(0, amounts), pack=pack) if setup.labels else ()
        preferences = [node.preference(terms) for node in fitting]
        most = max(preferences) or 1
        scored = CPU if CPU in amounts else world.device

        def score(node: _Node, preference: int) -> int:
            free = 100 * (node.free[scored] - amounts[scored]) // (world.nodes * world.capacity[scored])
            fit = free if setup.scoring is Scoring.DEFAULT else 100 - free
            return fit + AFFINITY_WEIGHT * (100 * preference // most)

        scores = list(map(score, fitting, preferences))
        best = max(scores)
        return self._random.choice([node for node, one in zip(fitting, scores, strict=True) if one == best])
