"""``python -m study --trace FILE``: splits and waits of a recorded trace's jobs on a simulated cluster."""

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean

from numaplace.core.model.text import counted, listed
from numaplace.core.scheduling.choice import Choice
from numaplace.util.errors import InputError

from study.cluster import NVIDIA, PACK, Fates, Scoring, Setup, play_cluster
from study.recorded import GPUS_OF_A_NODE, WEEK_HOURS, Burst, bursts_of, expected_pods, steady_load
from study.stats import estimate
from study.trace_file import ARRIVES, TraceFile, read_trace
from study.traces import Job
from study.worlds import GPU, WORLDS

NODES, LOAD, SEEDS = 64, 0.85, 5
MAX_PODS = 2_000_000
MEASURES = {
    "splitPercent": "Split pods of 2 to 4 GPUs, %",
    "splittableWaitMinutes": "Their wait, minutes",
    "smallerWaitMinutes": "Wait of all pods below 8 GPUs",
    "wholeNodeWaitMinutes": "Wait of 8-GPU pods",
}
_WORLD = next(world for world in WORLDS if world.name == "gpu-2x4")


@dataclass(frozen=True, slots=True)
class Replay:
    """A summary of the file, and its values by measure and setup, one for each seed that has such pods."""

    trace: str
    read: str
    measures: Mapping[str, Mapping[str, Sequence[float]]]


def setups(nodes: int) -> dict[str, Setup]:
    """Return the rows by title. docs/internals/results.md says which clusters each one stands for."""
    nvidia = Setup(_WORLD, nodes, Scoring.DEFAULT, NVIDIA)
    jobs = Setup(_WORLD, nodes, Scoring.DEFAULT, PACK, labels=True)
    return {
        "NVIDIA's plugin": nvidia,
        "with MostAllocated": replace(nvidia, scoring=Scoring.MOST_ALLOCATED),
        "`goal: pack`": jobs,
        "Jobs that wait": replace(jobs, wait_hours=1.0),
        "Jobs that wait a day": replace(jobs, wait_hours=24.0),
        "Deployments": replace(jobs, choice=Choice.AVOID),
        "No affinity": replace(jobs, labels=False),
        "No affinity, bin packing": replace(jobs, labels=False, scoring=Scoring.MOST_ALLOCATED),
    }


def replay(
    files: Sequence[Path], *, nodes: int, load: float, gap_seconds: float, seeds: int, processes: int
) -> Iterator[Replay]:
    """Play each trace under each setup. Raises ``InputError`` before any trace is played."""
    traces = {file: read_trace(file) for file in files}
    for file, trace in traces.items():
        check_size(file, trace, nodes=nodes, load=load)
    with ProcessPoolExecutor(processes) as pool:
        for file, trace in traces.items():
            bursts = bursts_of(trace.jobs, gap_seconds)
            runs = [pool.submit(_play, bursts, nodes=nodes, load=load, seed=seed) for seed in range(seeds)]
            measures = {name: {title: list[float]() for title in setups(nodes)} for name in MEASURES}
            for run in runs:
                for title, means in run.result().items():
                    for name, mean in means.items():
                        measures[name][title].append(mean)
            name = file.name.removesuffix(".gz").removesuffix(".csv")
            yield Replay(name, "\n".join(_summary(trace, bursts)), measures)


def check_size(file: Path, trace: TraceFile, *, nodes: int, load: float) -> None:
    if expected_pods(trace.jobs, nodes=nodes, load=load) > MAX_PODS:
        raise InputError(f"{file}: more than {MAX_PODS} pods would fill {nodes} nodes; use fewer --nodes")


def as_text(replayed: Replay) -> str:
    """Return the summary, and a Markdown table of the means with their confidence intervals."""
    columns = list(replayed.measures.values())
    rows = [[replayed.trace.replace("|", r"\|"), *MEASURES.values()], ["---", *["---:"] * len(columns)]]
    rows += ([title, *(cell(column[title]) for column in columns)] for title in columns[0])
    return f"{replayed.trace}: {replayed.read}\n\n" + "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _summary(trace: TraceFile, bursts: Sequence[Burst]) -> Iterator[str]:
    """Yield the figures by which the file's owner would notice that it was misread."""
    jobs = trace.jobs
    yield (
        f"{counted(len(jobs), 'job')} with a mean duration of {fmean(job.seconds for job in jobs) / 60:.1f} "
        f"minutes. The largest has {counted(max(job.gpus for job in jobs), 'GPU')}."
    )
    if jobs[0].arrives_seconds is None:
        yield f"There are no bursts, because the file has no column {ARRIVES}."
    else:
        share = 100 * (len(jobs) - len(bursts)) / len(jobs)
        longest = counted(max(map(len, bursts)), "job")
        yield f"{share:.0f} % follow another job in a burst. The longest burst has {longest}."
    if trace.idle_jobs:
        yield f"Ignored: {counted(trace.idle_jobs, 'job')} without GPUs or duration."
    if trace.total_lines:
        yield f"Ignored as a total: line {listed([str(line) for line in trace.total_lines])}."


def _play(bursts: Sequence[Burst], *, nodes: int, load: float, seed: int) -> dict[str, dict[str, float]]:
    """Return the means by setup. All setups get the same pods."""
    pods = steady_load(bursts, nodes=nodes, load=load, seed=seed)
    return {
        title: means_of(pods, play_cluster(setup, pods, seed=seed)) for title, setup in setups(nodes).items()
    }


def means_of(pods: Sequence[Job], fates: Fates) -> dict[str, float]:
    """Return the means of ``MEASURES``, except those without pods."""
    values: dict[str, list[float]] = {name: [] for name in MEASURES}
    for number, pod in enumerate(pods):
        if pod.arrives < WEEK_HOURS or number not in fates.waits:
            continue
        gpus, minutes = pod.amounts[GPU], 60 * fates.waits[number]
        values["wholeNodeWaitMinutes" if gpus == GPUS_OF_A_NODE else "smallerWaitMinutes"].append(minutes)
        if 2 <= gpus <= _WORLD.capacity[GPU]:
            values["splitPercent"].append(100 * (number in fates.split))
            values["splittableWaitMinutes"].append(minutes)
    return {name: fmean(found) for name, found in values.items() if found}


def cell(values: Sequence[float]) -> str:
    if not values:
        return "no such pods"
    found = estimate(values)
    digits = 0 if found.mean >= 100 else 1
    return f"{found.mean:,.{digits}f} ±{found.half_width:,.{digits}f}"
