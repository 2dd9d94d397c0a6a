"""Draws a steady load from a recorded trace, and keeps its bursts. See docs/internals/study.md."""

import math
import random
from collections.abc import Iterator, Sequence

from study.trace_file import RecordedJob
from study.traces import Job
from study.worlds import GPU

WEEK_HOURS = 168.0
WEEKS = 4
"""Of arrivals. The first week fills the cluster, and is not counted."""
GPUS_OF_A_NODE = 8
BURST_GAP_SECONDS = 1.0
"""The labels' lag: a job that follows another within this time can meet stale labels."""

Burst = Sequence[RecordedJob]


def bursts_of(jobs: Sequence[RecordedJob], gap_seconds: float = BURST_GAP_SECONDS) -> list[Burst]:
    """Group the jobs that each follow the previous one within the gap. A burst can be a single job."""
    bursts: list[list[RecordedJob]] = []
    for job in sorted(jobs, key=_arrival):
        if (
            not bursts
            or job.arrives_seconds is None
            or _arrival(job) - _arrival(bursts[-1][-1]) > gap_seconds
        ):
            bursts.append([])
        bursts[-1].append(job)
    return list(bursts)


def expected_pods(jobs: Sequence[RecordedJob], *, nodes: int, load: float) -> float:
    """Return about how many pods ``steady_load`` draws."""
    return (
        _offered_gpu_hours(nodes, load)
        / _gpu_hours(jobs)
        * sum(math.ceil(job.gpus / GPUS_OF_A_NODE) for job in jobs)
    )


def steady_load(bursts: Sequence[Burst], *, nodes: int, load: float, seed: int) -> list[Job]:
    """Return the pods of randomly drawn bursts that begin at random times, in hours, and offer this load."""
    chance = random.Random(seed)  # noqa: S311 - a repeatable trace is wanted
    pods: list[Job] = []
    left = _offered_gpu_hours(nodes, load)
    while left > 0:
        burst = chance.choice(bursts)
        left -= _gpu_hours(burst)
        pods += _pods(burst, begins=chance.uniform(0, WEEKS * WEEK_HOURS))
    return sorted(pods, key=lambda pod: pod.arrives)


def _gpu_hours(jobs: Sequence[RecordedJob]) -> float:
    return sum(_hours(job) * job.gpus for job in jobs)


def _offered_gpu_hours(nodes: int, load: float) -> float:
    return load * nodes * GPUS_OF_A_NODE * WEEKS * WEEK_HOURS


def _pods(burst: Burst, *, begins: float) -> Iterator[Job]:
    """Yield a pod for each whole node of a job, and one for the rest."""
    for job in burst:
        arrives = begins + (_arrival(job) - _arrival(burst[0])) / 3600
        whole, rest = divmod(job.gpus, GPUS_OF_A_NODE)
        for _ in range(whole):
            yield Job(arrives, arrives + _hours(job), {GPU: GPUS_OF_A_NODE})
        if rest:
            yield Job(arrives, arrives + _hours(job), {GPU: rest})


def _arrival(job: RecordedJob) -> float:
    return job.arrives_seconds or 0.0


def _hours(job: RecordedJob) -> float:
    """Return the duration, cut at a week, so that one week of warm-up is enough."""
    return min(job.seconds / 3600, WEEK_HOURS)
