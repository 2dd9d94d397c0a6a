"""``python -m study --trace FILE``: splits and waits of a recorded trace's jobs on a simulated cluster."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean

from numaplace.util.errors import InputError

from study.cluster import NVIDIA, PACK, Scoring, Setup, play_cluster
from study.recorded import (
    GPUS_OF_A_NODE,
    MAX_PODS,
    WEEK_HOURS,
    RecordedJob,
    expected_pods,
    read_trace,
    steady_load,
)
from study.stats import estimate
from study.worlds import GPU, WORLDS

NODES, LOAD, SEEDS = 64, 0.85, 5
MEASURES = {
    "splitPercent": "Split pods of 2 to 4 GPUs, %",
    "wholeNodeWaitMinutes": "Wait of 8-GPU pods, minutes",
    "smallerWaitMinutes": "Wait of smaller pods, minutes",
}
_WORLD = next(world for world in WORLDS if world.name == "gpu-2x4")


@dataclass(frozen=True, slots=True)
class Replay:
    """One trace's values by measure and setup, one for each seed that has such pods."""

    trace: str
    measures: Mapping[str, Mapping[str, Sequence[float]]]


def replay(files: Sequence[Path], *, nodes: int, load: float, seeds: int, processes: int) -> list[Replay]:
    """Play each trace under each setup. Raises ``InputError`` before any trace is played."""
    traces = {file: read_trace(file) for file in files}
    for file, jobs in traces.items():
        if expected_pods(jobs, nodes=nodes, load=load) > MAX_PODS:
            raise InputError(f"{file}: more than {MAX_PODS} pods would fill {nodes} nodes; use fewer --nodes")
    setups = {
        "NVIDIA's plugin": Setup(_WORLD, nodes, Scoring.DEFAULT, NVIDIA),
        "with MostAllocated": Setup(_WORLD, nodes, Scoring.MOST_ALLOCATED, NVIDIA),
        "`goal: pack`": Setup(_WORLD, nodes, Scoring.DEFAULT, PACK, labels=True),
    }
    replays = []
    with ProcessPoolExecutor(processes) as pool:
        for file, jobs in traces.items():
            runs = [
                (title, pool.submit(measure, jobs, setup, load=load, seed=seed))
                for title, setup in setups.items()
                for seed in range(seeds)
            ]
            measures = {name: {title: list[float]() for title in setups} for name in MEASURES}
            for title, run in runs:
                for name, value in run.result().items():
                    measures[name][title].append(value)
            replays.append(Replay(file.name.removesuffix(".gz").removesuffix(".csv"), measures))
    return replays


def measure(jobs: Sequence[RecordedJob], setup: Setup, *, load: float, seed: int) -> dict[str, float]:
    """Return the means of ``MEASURES``, except those without pods. All setups get the same pods."""
    pods = steady_load(jobs, nodes=setup.nodes, load=load, seed=seed)
    fates = play_cluster(setup, pods, seed=seed)
    values: dict[str, list[float]] = {name: [] for name in MEASURES}
    for number, pod in enumerate(pods):
        if pod.arrives < WEEK_HOURS:
            continue
        gpus = pod.amounts[GPU]
        wait = "wholeNodeWaitMinutes" if gpus == GPUS_OF_A_NODE else "smallerWaitMinutes"
        values[wait].append(60 * fates.waits[number])
        if 2 <= gpus <= _WORLD.capacity[GPU]:
            values["splitPercent"].append(100 * (number in fates.split))
    return {name: fmean(found) for name, found in values.items() if found}


def tables(replays: Sequence[Replay]) -> Iterator[str]:
    """Yield a Markdown table for each measure: means with their confidence intervals."""
    for name, title in MEASURES.items():
        setups = replays[0].measures[name]
        rows = [[title, *setups], ["---", *["---:"] * len(setups)]]
        rows += ([one.trace.replace("|", r"\|"), *map(_cell, one.measures[name].values())] for one in replays)
        yield "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _cell(values: Sequence[float]) -> str:
    if not values:
        return "no such pods"
    found = estimate(values)
    digits = 0 if found.mean >= 100 else 1
    return f"{found.mean:,.{digits}f} ±{found.half_width:,.{digits}f}"
