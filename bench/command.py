"""The CPU time of a command as a process, beside that of ``numaplace version``, which only starts."""

import resource
import subprocess
import sys
from statistics import fmean

from bench.stats import middle_round

REPEATS = 9


def beside_version(*arguments: str) -> tuple[float, float]:
    """Return the seconds of the command and of the reference."""
    runs, starts = [], [_cpu_seconds("version") for _ in range(2)]
    for _ in range(REPEATS):
        runs.append(_cpu_seconds(*arguments))
        starts += [_cpu_seconds("version") for _ in range(2)]
    # A virtual machine's speed changes within seconds: each run is compared with the starts around it.
    around = [fmean(starts[2 * at : 2 * at + 4]) for at in range(REPEATS)]
    return middle_round(runs, around, 50, rounds=REPEATS)


def _cpu_seconds(*arguments: str) -> float:
    seconds, done = timed_run(*arguments)
    if done.returncode:
        raise RuntimeError(f"{arguments}: {done.returncode}: {done.stderr}")
    return seconds


def timed_run(*arguments: str, stdin: str = "") -> tuple[float, subprocess.CompletedProcess[str]]:
    """Return the CPU seconds and the result of a numaplace command."""

    def used() -> float:
        found = resource.getrusage(resource.RUSAGE_CHILDREN)
        return found.ru_utime + found.ru_stime

    before = used()
    command = [sys.executable, "-m", "numaplace", *arguments]
    done = subprocess.run(command, check=False, capture_output=True, text=True, input=stdin)
    return used() - before, done
