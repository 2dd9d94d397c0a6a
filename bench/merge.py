"""The merge of topology hints beside the kubelet's own Go code, in turns, on the same hints.

Every provider offers every NUMA node set of at least some width, those of that width preferred: the worst
case. The reference is kubelet 1.38, which also tries preferred hints first. If no result is preferred, it
tries every combination.

Each side is timed on its second run in a row. The other side has just emptied the CPU's caches, which would
more than double the time of whichever strategy is measured first.
"""

import json
import subprocess
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random
from statistics import median

from numaplace.core.model.mask import masks_by_width, nodes_of
from numaplace.core.model.names import ResourceName, Strategy
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.merge import ProvidersHints
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions
from numaplace.core.topology_manager.policy import PolicyResult
from numaplace.core.topology_manager.policy import merge as merge_hints

from bench.parts import ROOT
from bench.stats import Row

BUILD = ROOT / "bench" / "gomerge" / "build.sh"
TURNS, SLOW_TURNS = 51, 3
SLOW_SECONDS = 0.001
"""A merge that takes the kubelet longer gets only ``SLOW_TURNS``."""
COMPARED, SEED = 3000, 1
POLICY_NAMES = (PolicyName.BEST_EFFORT, PolicyName.RESTRICTED, PolicyName.SINGLE_NUMA_NODE)


@dataclass(frozen=True, slots=True)
class Machine:
    """NUMA nodes, and per provider the width of the narrowest sets that it offers."""

    nodes: int
    narrowest: tuple[int, ...]

    def __str__(self) -> str:
        name = f"{self.nodes} nodes x {len(self.narrowest)} providers"
        return name if len(set(self.narrowest)) == 1 else f"{name}, none preferred"


@dataclass(frozen=True, slots=True)
class Merge:
    """The input of both sides."""

    policy: PolicyName
    topology: NumaTopology
    providers: ProvidersHints
    closest: bool = False


Merged = tuple[list[int] | None, bool, bool]
"""NUMA node ids, preferred, admitted."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The result of the kubelet's code, and how long it took."""

    merged: Merged
    seconds: float


MAX_RATIOS = {
    Machine(8, (1,) * 2): 15,
    Machine(8, (1,) * 3): 15,
    Machine(8, (1,) * 6): 15,
    Machine(16, (1,) * 4): 15,
    Machine(8, (1, 2, 1)): 0.01,
}
"""How many times the kubelet's duration a merge may take."""
STRATEGIES = (Strategy.NONE, Strategy.LEAST_ALLOCATED)


def measure_merge() -> list[Row]:
    """Return the median time of each machine and strategy, and how many answers differ.

    Builds the Go program if need be; ``subprocess.CalledProcessError`` without Go.
    """
    program = subprocess.run([str(BUILD)], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    merges = {machine: _all_sets(machine) for machine in MAX_RATIOS}
    rows = [row for machine, merge in merges.items() for row in _rows(program, machine, merge)]
    compared = [*_random_merges(), *merges.values()]
    differing = _differing(program, compared)
    return [*rows, Row(f"merges unlike the kubelet's, of {len(compared)}", "", differing, 0.0, max_value=0)]


def _rows(program: str, machine: Machine, merge: Merge) -> Iterator[Row]:
    theirs: list[float] = []
    ours: dict[Strategy, list[float]] = {strategy: [] for strategy in STRATEGIES}
    while len(theirs) < (SLOW_TURNS if min(theirs, default=0) > SLOW_SECONDS else TURNS):
        theirs.append(_in_go(program, [merge, merge])[1].seconds)
        for strategy, seconds in ours.items():
            seconds.append(_timed(merge, strategy))
    for strategy, seconds in ours.items():
        name = f"merge, {machine}, strategy {strategy}"
        yield Row(name, "ms", 1000 * median(seconds), 1000 * median(theirs), max_ratio=MAX_RATIOS[machine])


def _all_sets(machine: Machine) -> Merge:
    """Return a merge of all sets, each with a score."""
    nodes = tuple(range(machine.nodes))
    providers = [
        {
            ResourceName(f"example.com/r{number}"): [
                Hint(mask, mask.bit_count() == narrowest, 1 + (37 * mask + 7 * number) % 100)
                for mask in masks_by_width(nodes, smallest=narrowest)
            ]
        }
        for number, narrowest in enumerate(machine.narrowest)
    ]
    return Merge(PolicyName.BEST_EFFORT, NumaTopology(nodes), providers)


def _timed(merge: Merge, strategy: Strategy) -> float:
    _merged(merge, strategy)
    started = time.perf_counter()
    _answer(_merged(merge, strategy))
    return time.perf_counter() - started


def _merged(merge: Merge, strategy: Strategy = Strategy.NONE) -> PolicyResult:
    options = PolicyOptions(prefer_closest=merge.closest, strategy=strategy)
    return merge_hints(merge.policy, merge.providers, merge.topology, options)


def _differing(program: str, merges: Sequence[Merge]) -> int:
    """Return how many of the merges the two sides answer differently."""
    answers = _in_go(program, merges)
    return sum(
        _answer(_merged(merge)) != answer.merged for merge, answer in zip(merges, answers, strict=True)
    )


def _random_merges() -> Iterator[Merge]:
    random = Random(SEED)
    for _ in range(COMPARED):
        yield _random_merge(random)


def _random_merge(random: Random) -> Merge:
    """Return a merge of 1 to 8 nodes, 1 to 4 providers and at most 8,000 combinations."""
    nodes, resources = tuple(range(random.randint(1, 8))), random.randint(1, 4)
    most = int(8000 ** (1 / resources))
    preferred, anywhere = random.choice((0.1, 0.5, 0.9)), random.choice((0.0, 0.1))

    def hint() -> Hint:
        mask = None if random.random() < anywhere else random.randrange(1 << len(nodes))
        return Hint(mask, random.random() < preferred)

    return Merge(
        random.choice(POLICY_NAMES),
        NumaTopology(
            nodes, distances={a: {b: random.choice((10, 11, 12, 21)) for b in nodes} for a in nodes}
        ),
        [
            {ResourceName(f"r{number}"): [hint() for _ in range(random.randint(0, most))]}
            for number in range(resources)
        ],
        closest=random.random() < 0.5,
    )


def _in_go(program: str, merges: Sequence[Merge]) -> list[Answer]:
    text = json.dumps([_form(merge) for merge in merges])
    done = subprocess.run([program], input=text, stdout=subprocess.PIPE, text=True, check=True)
    return [
        Answer((one["numa"], one["preferred"], one["admit"]), one["seconds"])
        for one in json.loads(done.stdout)
    ]


def _form(merge: Merge) -> dict[str, object]:
    nodes = merge.topology.nodes
    return {
        "policy": merge.policy,
        "closest": merge.closest,
        "distances": [[merge.topology.distance(a, b) for b in nodes] for a in nodes],
        "providers": [
            [{"numa": _numa(hint.mask), "preferred": hint.preferred} for hint in hints or ()]
            for provider in merge.providers
            for hints in provider.values()
        ],
    }


def _answer(result: PolicyResult) -> Merged:
    return _numa(result.hint.mask), result.hint.preferred, result.admit


def _numa(mask: int | None) -> list[int] | None:
    return None if mask is None else list(nodes_of(mask))
