"""Simulates how strategies fragment a node: ``python -m study``. See docs/internals/results.md."""

import argparse
import json
import os
import sys
from collections.abc import Iterable, Sequence
from dataclasses import asdict, replace
from pathlib import Path

from numaplace.util.errors import InputError

from study import replay
from study.experiment import QUICK, Effort, run_long, run_short
from study.plot import svg
from study.recorded import BURST_GAP_SECONDS
from study.report import as_json, as_text
from study.worlds import SHORT_WORLDS, WORLDS


def main(argv: Sequence[str] | None = None, *, quick: Effort = QUICK) -> int:
    """Run the study and print it; return the exit code. ``quick`` is what ``--quick`` runs."""
    parser = _parser()
    arguments = parser.parse_args(argv)
    if arguments.trace and (arguments.world or arguments.svg or arguments.quick):
        parser.error("--trace cannot be combined with --world, --svg or --quick")
    if arguments.trace:
        return _replay(arguments)
    if arguments.nodes or arguments.load or arguments.burst_gap:
        parser.error("--nodes, --load and --burst-gap need --trace")
    effort = replace(quick if arguments.quick else Effort(), processes=arguments.processes)
    if arguments.seeds:
        effort = replace(effort, seeds=arguments.seeds)
    chosen = arguments.world or [world.name for world in WORLDS + SHORT_WORLDS]
    tell = _progress if sys.stderr.isatty() else None
    results = run_long([world for world in WORLDS if world.name in chosen], effort, tell)
    short = run_short([world for world in SHORT_WORLDS if world.name in chosen], effort, tell)
    if tell:
        sys.stderr.write("\r\x1b[K")
    if arguments.svg:
        arguments.svg.write_text(svg(results))
    if arguments.output == "json":
        text = as_json(results, short, effort=effort)
    else:
        text = as_text(results, short, effort=effort, markdown=arguments.output == "markdown")
    sys.stdout.write(text + "\n")
    return 0


def _replay(arguments: argparse.Namespace) -> int:
    replays = replay.replay(
        arguments.trace,
        nodes=arguments.nodes or replay.NODES,
        load=arguments.load / 100 if arguments.load else replay.LOAD,
        gap_seconds=arguments.burst_gap or BURST_GAP_SECONDS,
        seeds=arguments.seeds or replay.SEEDS,
        processes=arguments.processes,
    )
    try:
        if arguments.output == "json":
            sys.stdout.write(json.dumps({"replays": list(map(asdict, replays))}, indent=2) + "\n")
        else:
            for one in replays:
                sys.stdout.write(replay.as_text(one) + "\n\n")
                sys.stdout.flush()
    except InputError as error:
        sys.stderr.write(f"study: {error}\n")
        return 2
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m study", description=__doc__)
    parser.add_argument("-o", "--output", choices=("table", "markdown", "json"), default="table")
    parser.add_argument("--seeds", type=positive, help=f"traces per world ({Effort().seeds})")
    parser.add_argument(
        "--quick", action="store_true", help="few seeds and short traces: seconds, wide intervals"
    )
    parser.add_argument(
        "--world",
        action="append",
        choices=[world.name for world in WORLDS + SHORT_WORLDS],
        help="only this one; may be given several times",
    )
    parser.add_argument(
        "--processes", type=positive, default=os.cpu_count() or 1, help="default: one per CPU"
    )
    parser.add_argument("--svg", type=Path, metavar="FILE", help="also write the plot of the documentation")
    recorded = parser.add_argument_group("recorded traces (docs/internals/study.md)")
    recorded.add_argument(
        "--trace",
        type=Path,
        action="extend",
        nargs="+",
        metavar="FILE",
        help="replay GPU jobs on a cluster instead: CSV with duration_s, gpus and optionally arrives_s",
    )
    recorded.add_argument("--nodes", type=positive, help=f"nodes with 2 x 4 GPUs ({replay.NODES})")
    recorded.add_argument(
        "--load",
        type=positive,
        metavar="PERCENT",
        help=f"GPUs that the jobs would use ({100 * replay.LOAD:.0f})",
    )
    recorded.add_argument(
        "--burst-gap",
        type=positive,
        metavar="SECONDS",
        help=f"jobs that follow each other within this time are replayed together ({BURST_GAP_SECONDS:g})",
    )
    return parser


def table_parser(prog: str, description: str | None, *, seeds: int, jobs: int) -> argparse.ArgumentParser:
    """Return the parser of a study that prints one row per setting, with these defaults."""
    parser = argparse.ArgumentParser(prog=prog, description=description)
    parser.add_argument("--seeds", type=positive, default=seeds, help=f"traces per row ({seeds})")
    parser.add_argument("--jobs", type=positive, default=jobs, help=f"counted jobs per trace ({jobs})")
    parser.add_argument("--processes", type=positive, default=os.cpu_count(), help="default: one per CPU")
    return parser


def print_table(rows: Iterable[Sequence[str]]) -> None:
    """Print each row of a Markdown table as soon as it is computed."""
    for cells in rows:
        sys.stdout.write(f"| {' | '.join(cells)} |\n")
        sys.stdout.flush()


def positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError("at least 1")
    return number


def _progress(done: int, total: int) -> None:
    sys.stderr.write(f"\r{done}/{total} traces\x1b[K")
    sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(main())
