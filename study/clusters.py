"""Simulates the fit labels in clusters: ``python -m study.clusters``. See docs/internals/results.md."""

import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from itertools import groupby

from numaplace.core.model.names import Strategy
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.records import Enforcement

from study.__main__ import table_parser
from study.arms import Arm
from study.cluster import NVIDIA, PACK, Scoring, Setup, play_cluster
from study.stats import estimate
from study.traces import arrivals_per_duration, generate
from study.worlds import WORLDS

SEEDS, JOBS = 5, 2000
WARM_UP = 8.0
"""In mean job durations. With their long tail, the cluster is then within 2 % of its load."""

_WORLDS = {world.name: world for world in WORLDS}
# The gate follows KEP-6007, which is cheaper to simulate.
_STRICT_PACK = Arm(PolicyName.SINGLE_NUMA_NODE, Enforcement.KUBELET, Strategy.MOST_ALLOCATED)
_STRICT_SPREAD = Arm(PolicyName.SINGLE_NUMA_NODE, Enforcement.KUBELET, Strategy.LEAST_ALLOCATED)


@dataclass(frozen=True, slots=True)
class Column:
    """One measure of one way to place."""

    title: str
    measure: str
    arm: Arm
    labels: bool = False


@dataclass(frozen=True, slots=True)
class Row:
    """A cluster, and the share of its scarcest resource that the jobs would use."""

    world: str
    scoring: Scoring
    nodes: int
    load: float


COLUMNS = {
    "gpu-2x4": (
        Column("split: NVIDIA's plugin", "split", NVIDIA),
        Column("packed", "split", PACK),
        Column("with labels", "split", PACK, labels=True),
        Column("denied: packed", "denied", _STRICT_PACK),
        Column("with labels", "denied", _STRICT_PACK, labels=True),
    ),
    "vf-4x8": (
        Column("denied: spread", "denied", _STRICT_SPREAD),
        Column("with labels", "denied", _STRICT_SPREAD, labels=True),
    ),
}
ROWS = (
    Row("gpu-2x4", Scoring.DEFAULT, 64, 0.85),
    Row("gpu-2x4", Scoring.MOST_ALLOCATED, 64, 0.85),
    Row("gpu-2x4", Scoring.DEFAULT, 8, 0.85),
    Row("gpu-2x4", Scoring.MOST_ALLOCATED, 8, 0.85),
    Row("gpu-2x4", Scoring.DEFAULT, 8, 0.95),
    Row("vf-4x8", Scoring.DEFAULT, 8, 0.85),
)


def measure(row: Row, column: Column, seed: int, jobs: int) -> float:
    """Return the column's measure on one trace. All columns get the same traces."""
    world, load = _WORLDS[row.world], row.load * row.nodes
    warm_up = round(WARM_UP * arrivals_per_duration(world, load))
    trace = generate(world, load, seed=seed, jobs=warm_up + jobs)
    setup = Setup(world, row.nodes, row.scoring, column.arm, column.labels)
    fates = play_cluster(setup, trace, seed=seed)
    affected = fates.split if column.measure == "split" else fates.denied
    return 100 * sum(number >= warm_up for number in affected) / jobs


def tables(rows: Sequence[Row], *, seeds: int, jobs: int, processes: int) -> Iterator[str]:
    """Yield the lines of a Markdown table for each world: means with their confidence intervals."""
    with ProcessPoolExecutor(processes) as pool:
        for world, group in groupby(rows, key=lambda row: row.world):
            columns = COLUMNS[world]
            yield _line([f"`{world}`: scoring, nodes, load", *(column.title for column in columns)])
            yield _line(["---", *["---:"] * len(columns)])
            for row in group:
                runs = [
                    [pool.submit(measure, row, one, seed, jobs) for seed in range(seeds)] for one in columns
                ]
                means = (estimate([run.result() for run in column]) for column in runs)
                name = f"{row.scoring}, {row.nodes}, {100 * row.load:.0f} %"
                yield _line([name, *(f"{one.mean:.1f} ±{one.half_width:.1f}" for one in means)])
            yield ""


def _line(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"


def main(argv: Sequence[str] | None = None, *, rows: Sequence[Row] = ROWS) -> int:
    parser = table_parser("python -m study.clusters", __doc__, seeds=SEEDS, jobs=JOBS)
    arguments = parser.parse_args(argv)
    for line in tables(rows, seeds=arguments.seeds, jobs=arguments.jobs, processes=arguments.processes):
        sys.stdout.write(line + "\n")
        sys.stdout.flush()
    return 0


if __name__ == "__main__":
    sys.exit(main())
