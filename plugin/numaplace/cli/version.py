"""``numaplace version``."""

import platform
from argparse import ArgumentParser
from collections.abc import Sequence

from numaplace import __version__
from numaplace.cli.console import Console, add_output_option, command_parser


def parser() -> ArgumentParser:
    command = command_parser("version", "Prints the version.", epilog="example: numaplace version -o json")
    add_output_option(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    if arguments.output == "table":
        console.say(f"numaplace {__version__}")
    else:
        console.say_result({"version": __version__, "python": platform.python_version()}, arguments.output)
    return 0
