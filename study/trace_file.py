"""Reads a recorded trace of GPU jobs from CSV. docs/internals/study.md has the format."""

import csv
import gzip
import io
import math
import re
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from numaplace.util.errors import InputError

MAX_BYTES = 64 * 2**20
ARRIVES, DURATION, GPUS = "arrives_s", "duration_s", "gpus"
_LARGEST = {ARRIVES: 10**10, DURATION: 10**10, GPUS: 100_000}
_TOTAL = re.compile(r"((grand |sub-?)?totals?|sum|average):?", re.IGNORECASE)
_MAY_BE_THOUSANDS = re.compile(r"[1-9]\d{0,2}\.\d{3}")
_FEWEST_SUMMED_ROWS = 3
"""A job can easily equal the sum of one or two others."""


@dataclass(frozen=True, slots=True)
class RecordedJob:
    """``arrives_seconds`` is ``None`` if the file has no such column."""

    seconds: float
    gpus: int
    arrives_seconds: float | None = None


@dataclass(frozen=True, slots=True)
class TraceFile:
    """The jobs that have used GPUs, the number of other jobs, and the line numbers of the ignored totals."""

    jobs: Sequence[RecordedJob]
    idle_jobs: int
    total_lines: Sequence[int]


@dataclass(frozen=True, slots=True)
class _Row:
    line: int
    cells: Mapping[str, str]
    is_named_total: bool


def read_trace(file: Path) -> TraceFile:
    """Raise ``InputError`` with the line of an invalid or ambiguous value."""
    try:
        text = csv_text(file)
        delimiter = max(",;\t", key=text.lstrip().partition("\n")[0].count)
        rows = list(_rows(text, delimiter, file=file))
    except (OSError, EOFError, zlib.error, UnicodeError, csv.Error) as error:
        raise InputError(f"{file}: cannot be read as CSV: {error}") from error
    total_lines = [row.line for row in rows if row.is_named_total]
    rows = [row for row in rows if not row.is_named_total]
    if _ends_with_sums(rows):
        total_lines.append(rows.pop().line)
    if delimiter != ",":
        _reject_ambiguous_points(rows, file)
    jobs = [job for row in rows if (job := _job(row, file)).gpus and job.seconds]
    if not jobs:
        raise InputError(f"{file}: has no job with {GPUS} and {DURATION} above 0")
    return TraceFile(jobs, len(rows) - len(jobs), total_lines)


def csv_text(file: Path) -> str:
    with gzip.open(file) if file.suffix == ".gz" else file.open("rb") as opened:
        data = opened.read(MAX_BYTES + 1)
    if len(data) > MAX_BYTES:
        raise InputError(f"{file}: is larger than {MAX_BYTES // 2**20} MiB; use a shorter period")
    # Only numbers are read, so the encoding of other columns does not matter.
    return data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", errors="replace")


def _rows(text: str, delimiter: str, *, file: Path) -> Iterator[_Row]:
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, skipinitialspace=True)
    rows = ([cell.strip() for cell in row] for row in reader if "".join(row).strip())
    header = [name.lower() for name in next(rows, [])]
    names = (DURATION, GPUS, ARRIVES) if ARRIVES in header else (DURATION, GPUS)
    for name in names:
        if header.count(name) != 1:
            found = delimiter.join(header)[:200]
            raise InputError(f"{file}: the first line must name the column {name} once, but is {found!r}")
    for row in rows:
        if any(row[len(header) :]):
            raise InputError(
                f"{file}:{reader.line_num}: has {len(row)} cells, "
                f"but the first line names {len(header)} columns"
            )
        cells = dict(zip(header, row, strict=False))
        is_named_total = bool(_TOTAL.fullmatch(next(filter(None, row))))
        yield _Row(reader.line_num, {name: cells.get(name, "") for name in names}, is_named_total)


def _ends_with_sums(rows: Sequence[_Row]) -> bool:
    """Return whether the last row is a total without a name, or with one in another language."""
    return len(rows) > _FEWEST_SUMMED_ROWS and all(
        abs(sum(_float(row.cells[name]) for row in rows[:-1]) - _float(rows[-1].cells[name])) <= 0.5
        for name in (DURATION, GPUS)
    )


def _reject_ambiguous_points(rows: Sequence[_Row], file: Path) -> None:
    """Spreadsheets use other delimiters where the comma is the decimal mark, and 68.160 then means 68160.

    A value such as 0.5 or 1234.567 in the same column proves that its points are decimal.
    """
    for name in _LARGEST:
        with_point = [row for row in rows if row.cells.get(name, "").count(".") == 1]
        if with_point and all(_MAY_BE_THOUSANDS.fullmatch(row.cells[name]) for row in with_point):
            line, text = with_point[0].line, with_point[0].cells[name]
            raise InputError(
                f"{file}:{line}: {name}: ambiguous value {text!r}: write {text.replace('.', '')} if the "
                f"point separates thousands, or {text}0 if it is a decimal point"
            )


def _job(row: _Row, file: Path) -> RecordedJob:
    numbers = {name: _float(text) for name, text in row.cells.items()}
    for name, number in numbers.items():
        if not 0 <= number <= _LARGEST[name]:
            raise InputError(
                f"{file}:{row.line}: {name}: invalid value {row.cells[name][:40]!r}: must be a number "
                f"from 0 to {_LARGEST[name]} without thousands separators, such as 1500 or 1.5"
            )
    return RecordedJob(numbers[DURATION], math.ceil(numbers[GPUS]), numbers.get(ARRIVES))


def _float(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan
