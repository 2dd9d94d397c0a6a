"""Reads a recorded trace of GPU jobs, and draws a steady load from it. See docs/internals/study.md."""

from __future__ import annotations

import csv
import gzip
import io
import math
import random
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean

from numaplace.util.errors import InputError

from study.traces import Job
from study.worlds import GPU

WEEK_HOURS = 168.0
WEEKS = 4
"""Of arrivals. The first week fills the cluster, and is not counted."""
GPUS_OF_A_NODE = 8
MAX_BYTES, MAX_GPUS, MAX_PODS = 64 * 2**20, 100_000, 2_000_000
DURATION, GPUS = "duration_s", "gpus"


@dataclass(frozen=True, slots=True)
class RecordedJob:
    """``hours`` are cut at a week, so that one week of warm-up is enough."""

    hours: float
    gpus: int

    @property
    def pods(self) -> list[int]:
        """The GPUs of each pod: whole nodes, and the rest."""
        whole, rest = divmod(self.gpus, GPUS_OF_A_NODE)
        return [GPUS_OF_A_NODE] * whole + ([rest] if rest else [])


def read_trace(file: Path) -> list[RecordedJob]:
    """Return the jobs that have used GPUs. Raises ``InputError``."""
    try:
        jobs = [job for job in _jobs(_text(file), file) if job.gpus and job.hours]
    except (OSError, EOFError, zlib.error, UnicodeError, csv.Error) as error:
        raise InputError(f"{file}: cannot be read as CSV: {error}") from error
    if not jobs:
        raise InputError(f"{file}: has no job with {GPUS} and {DURATION} above 0")
    return jobs


def expected_pods(jobs: Sequence[RecordedJob], *, nodes: int, load: float) -> float:
    """Return about how many pods ``steady_load`` draws."""
    drawn = _gpu_hours(nodes, load) / fmean(job.hours * job.gpus for job in jobs)
    return drawn * fmean(math.ceil(job.gpus / GPUS_OF_A_NODE) for job in jobs)


def steady_load(jobs: Sequence[RecordedJob], *, nodes: int, load: float, seed: int) -> list[Job]:
    """Return the pods of randomly drawn jobs with random arrivals, in hours, that offer this load."""
    chance = random.Random(seed)  # noqa: S311 - a repeatable trace is wanted
    pods: list[Job] = []
    left = _gpu_hours(nodes, load)
    while left > 0:
        job = chance.choice(jobs)
        left -= job.hours * job.gpus
        arrives = chance.uniform(0, WEEKS * WEEK_HOURS)
        pods += (Job(arrives, arrives + job.hours, {GPU: gpus}) for gpus in job.pods)
    return sorted(pods, key=lambda pod: pod.arrives)


def _gpu_hours(nodes: int, load: float) -> float:
    return load * nodes * GPUS_OF_A_NODE * WEEKS * WEEK_HOURS


def _text(file: Path) -> str:
    with gzip.open(file) if file.suffix == ".gz" else file.open("rb") as opened:
        data = opened.read(MAX_BYTES + 1)
    if len(data) > MAX_BYTES:
        raise InputError(f"{file}: is larger than {MAX_BYTES // 2**20} MiB; use a random sample of its rows")
    # Only numbers are read, so the encoding of other columns does not matter.
    return data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", errors="replace")


def _jobs(text: str, file: Path) -> Iterator[RecordedJob]:
    delimiter = max(",;\t", key=text.lstrip().partition("\n")[0].count)
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, skipinitialspace=True)
    rows = ([cell.strip() for cell in row] for row in reader if "".join(row).strip())
    header = [name.lower() for name in next(rows, [])]
    for name in (DURATION, GPUS):
        if header.count(name) != 1:
            found = delimiter.join(header)[:200]
            raise InputError(f"{file}: the first line must name the column {name} once, but is {found!r}")
    for row in rows:
        where = f"{file}:{reader.line_num}"
        if any(row[len(header) :]):
            raise InputError(f"{where}: has {len(row)} cells, but the first line names {len(header)} columns")
        cells = dict(zip(header, row, strict=False))
        seconds = _number(cells.get(DURATION, ""), f"{where}: {DURATION}", most=10**10)
        gpus = _number(cells.get(GPUS, ""), f"{where}: {GPUS}", most=MAX_GPUS)
        yield RecordedJob(min(seconds / 3600, WEEK_HOURS), math.ceil(gpus))


def _number(text: str, where: str, *, most: int) -> float:
    try:
        number = float(text)
    except ValueError:
        number = math.nan
    if not 0 <= number <= most:
        raise InputError(
            f"{where}: invalid value {text[:40]!r}: must be a number from 0 to {most}, such as 1.5"
        )
    return number
