"""Repeats the replays of ``assess`` whose results are random, until their mean is close to its expectation.

Without numaplace, a GPU may get a near NIC every second time. The mean of five runs then has a standard
error of 45 %, and that of a thousand 3 %. The errors of many pods or nodes cancel out, so they need few runs.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from math import ceil
from statistics import fmean, variance

from numaplace.core.model.names import ResourceName
from numaplace.core.state.measures import Measures, combined
from numaplace.simulate.scenario.records import Scenario
from numaplace.simulate.simulator.comparison import work_of
from numaplace.simulate.simulator.run import simulate

RELATIVE_ERROR, LEAST_ERROR = 1 / 35, 0.005
"""The wanted standard error of a figure. Hardly any estimate then misses by a tenth, unless it is tiny."""

FIRST_RUNS = 100
"""So many runs, of all nodes together, show how much the figures vary."""

MAX_WORK = 1_000_000
"""The limit on the repeated runs of a group of nodes (``work_of``). They then take several seconds."""


@dataclass(slots=True)
class Trial:
    """The runs of one node under one setting. ``node`` gives it other seeds than all other nodes."""

    node: str
    scenario: Scenario
    foreign: Collection[ResourceName]
    runs: list[Measures] = field(default_factory=list)

    @property
    def mean(self) -> Measures:
        return combined(self.runs, runs=len(self.runs))

    def run(self, progress: Callable[[int], None]) -> None:
        """Add a run; ``progress`` gets the number of finished steps. Raises ``InputError``."""
        number = len(self.runs)
        run = simulate(
            self.scenario,
            seed=f"{self.node} {number}",
            progress=progress,
            foreign=self.foreign,
            reversed_first=number % 2 == 1,
            details=False,
        )
        self.runs.append(run.measures)


def refine(settings: Sequence[Sequence[Trial]], *, progress: Callable[[float], None]) -> None:
    """Run the trials of each setting again, until the sums of their means are precise.

    All settings get the same seeds, so that chance does not make a setting without effect look like a gain.
    ``progress`` gets the finished share of the work after each pod, and may raise to stop it.
    """
    trials = [*of_setting for of_setting in settings]
    most = max(2, MAX_WORK // sum(work_of(one.scenario) for one in trials))
    done, wanted = len(trials[0].runs), min(most, max(2, ceil(FIRST_RUNS / len(settings[0]))))

    def advance(_: int) -> None:
        progress(done / wanted)

    while done < wanted:
        for one in trials:
            one.run(advance)
        done += 1
        if done == wanted:
            wanted = min(most, max(max(_needed_runs(of_setting)) for of_setting in settings))


def _needed_runs(trials: Sequence[Trial]) -> Iterator[int]:
    """Yield the number of runs that each printed figure needs, judging by the runs so far."""
    by_node = [list(zip(*map(_figures, one.runs), strict=True)) for one in trials]
    for figure in zip(*by_node, strict=True):
        error = max(RELATIVE_ERROR * sum(map(fmean, figure)), LEAST_ERROR)
        yield ceil(sum(map(variance, figure)) / error**2)


def _figures(run: Measures) -> tuple[float, ...]:
    imbalance = sum(run.imbalance.values())
    return run.rejected, run.split, run.gpus - run.far, run.far, run.far_nics, imbalance
