"""``numaplace state``: prints the response of the daemon's ``/state`` endpoint as one line of JSON.

Other commands, such as ``nodes`` and ``fit``, read these lines through their option ``--daemons``.
"""

import asyncio
import json
from argparse import ArgumentParser
from collections.abc import Sequence

from numaplace.api.state import State
from numaplace.cli.console import Console, add_config_option, command_parser
from numaplace.cli.fleet.daemons import local_daemon, no_local_daemon
from numaplace.util.errors import PeerError

TIMEOUT_SECONDS = 5.0


def parser() -> ArgumentParser:
    command = command_parser(
        "state",
        "Prints the state of this machine's daemon as one line of JSON. The commands nodes, fit and\n"
        "report read it with --daemons.",
        epilog="example: numaplace state >worker-1.json",
    )
    add_config_option(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    client = local_daemon(arguments, console, timeout_seconds=TIMEOUT_SECONDS)
    try:
        document = json.loads(asyncio.run(client.get(State.PATH)))
    except PeerError as error:
        raise no_local_daemon(client, error) from error
    except ValueError as error:
        raise PeerError(f"{client.url}{State.PATH}: the response is not JSON", code="DECODE") from error
    console.say(json.dumps(document, separators=(",", ":")))
    return 0
