"""``numaplace demo``: shows where pods land on a simulated node, without numaplace and with each goal.

The *goals* are ``pack``, which fills one NUMA node first, and ``spread``, which balances the NUMA nodes.
"""

import asyncio
import shlex
import sys
from argparse import ArgumentParser
from collections.abc import Sequence
from contextlib import aclosing
from pathlib import Path

from numaplace.cli.console import Console, add_output_option, command_parser
from numaplace.cli.output.table import WIDTH, tables_fit
from numaplace.util.errors import InputError
from numaplace.util.manual import with_installed_paths

# Shell completion imports the module of every command, and should not load the emulator's gRPC.
lazy from numaplace.cli.simulation.demo_output import (
    INTRODUCTION,
    conclusion,
    first_decision,
    picture,
    run_document,
    run_table,
)
lazy from numaplace.demo.run import run_demo
lazy from numaplace.demo.story import GOALS, PACK, SETTINGS


def parser() -> ArgumentParser:
    command = command_parser(
        "demo",
        "Starts a simulated NUMA node (a kubelet emulator on real gRPC sockets in a temporary\n"
        "directory) and the real daemon against it, admits a few pods, and draws where they land\n"
        "with the kubelet alone, packed and spread. Needs no cluster and no root.",
        epilog="example: numaplace demo --verbose",
    )
    command.add_argument(
        "--verbose",
        action="store_true",
        help="also show one call step by step, the reason for each choice, and runs with other settings",
    )
    add_output_option(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    if sys.platform != "linux":
        example = with_installed_paths("numaplace simulate docs/examples/story-4.yaml")
        raise InputError(
            f"the demo needs Linux, because it starts the daemon; simulate and explain work here: {example}"
        )
    with tables_fit(min(console.width or WIDTH, WIDTH)):
        return asyncio.run(_demo(console, arguments.output, verbose=arguments.verbose))


async def _demo(console: Console, output: str, *, verbose: bool) -> int:
    for_people = output == "table"
    if for_people:
        console.say(INTRODUCTION)
        console.flush()
    async with aclosing(run_demo(tuple(GOALS) if for_people and not verbose else SETTINGS)) as demo:
        runs = {run.setting: run async for run in demo}
    if not for_people:
        console.say_result({"runs": [run_document(run) for run in runs.values()]}, output)
        return 0
    if verbose:
        console.say(first_decision(runs[PACK], colour=console.colour))
        for run in runs.values():
            console.say(run_table(run, colour=console.colour))
    goals = {goal: runs[setting] for setting, goal in GOALS.items()}
    console.say(picture(goals, colour=console.colour))
    console.say(f"\n{conclusion(goals)}")
    if not verbose:
        console.say("\nTo follow one call step by step, and to see the reason for each choice, run:")
        console.say(f"  {_own_command()} demo --verbose")
    return 0


def _own_command() -> str:
    """Return a shell command that starts this program in any directory, even if it is not on the ``PATH``."""
    script = Path(sys.argv[0]).absolute()
    return shlex.join([str(script)] if script.name == "numaplace" else [sys.executable, "-m", "numaplace"])
