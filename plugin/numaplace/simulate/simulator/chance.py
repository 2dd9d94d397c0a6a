"""Counts a scenario's outcomes over many runs, because the kubelet offers and takes devices in random order.

One run shows one possible outcome; many runs show how likely each is.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from numaplace.simulate.scenario.records import Create, Scenario
from numaplace.simulate.simulator.results import Created
from numaplace.simulate.simulator.run import Run, simulate


@dataclass(frozen=True, slots=True)
class Spread:
    """How often one container was placed on each set of NUMA nodes, over all runs.

    ``step`` is the number of the step that creates the pod. ``nodes`` maps each set of NUMA nodes to its
    number of runs. Runs in which the pod was rejected are not counted.
    """

    step: int
    pod: str
    container: str
    nodes: Mapping[tuple[int, ...], int]

    @property
    def admitted(self) -> int:
        return sum(self.nodes.values())

    @property
    def on_one_node(self) -> int:
        return sum(count for nodes, count in self.nodes.items() if len(nodes) == 1)

    @property
    def is_unplaced(self) -> bool:
        """Whether it was admitted, but never got CPUs, memory or devices of any NUMA node."""
        return self.nodes.keys() == {()}


def spreads(
    scenario: Scenario,
    *,
    runs: int,
    seed: int,
    finished: Callable[[Run], None],
    progress: Callable[[], None] = lambda: None,
) -> tuple[Spread, ...]:
    """Run a scenario with the seeds ``seed`` to ``seed + runs - 1``; ``finished`` gets each run.

    ``progress`` is called after each step. Raises ``ScenarioError``.
    """
    found: dict[tuple[int, str, str], Counter[tuple[int, ...]]] = {
        (number, step.pod.name, container.name): Counter()
        for number, step in enumerate(scenario.steps)
        if isinstance(step, Create)
        for container in step.pod.in_order
    }
    for number in range(runs):
        run = simulate(scenario, seed=seed + number, progress=lambda _: progress(), details=False)
        for step in run.steps:
            if isinstance(step, Created) and step.admitted:
                for one in step.containers:
                    found[step.step, step.pod, one.name][one.numa_nodes] += 1
        finished(run)
    return tuple(Spread(step, pod, container, counts) for (step, pod, container), counts in found.items())
