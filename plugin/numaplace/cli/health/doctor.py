"""``numaplace doctor``: reports this node's problems, each with its evidence and a remedy."""

import asyncio
import sys
import time
from argparse import ArgumentParser, _ArgumentGroup
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from numaplace.adapters.kubelet.config.read import USUAL_FILE
from numaplace.cli.console import Console, add_config_option, add_output_option, command_parser
from numaplace.cli.health.doctor_output import as_document, as_text
from numaplace.config.load import Loaded, load_config
from numaplace.core.state.balance import Balance
from numaplace.doctor.checks.table import CHECKS, examine
from numaplace.doctor.cluster_objects import ClusterObjects, parse_cluster_objects
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import is_ok
from numaplace.util.errors import InputError

# The modules that examine the node need Linux. This module must also load on other systems, because
# ``simulate`` imports ``add_kubelet_option`` from it.
lazy from numaplace.daemon.resources.sources import source_of
lazy from numaplace.doctor.collect import ProbeOptions, collect

MAX_OBJECTS_BYTES = 8 << 20
"""The size limit of the input of ``--cluster-objects``. The objects of 5,000 nodes take about 1 MiB.

The limit is needed because the command runs in the daemon's container, and shares its memory limit.
"""

REPLAY_SECONDS = 10.0


def parser() -> ArgumentParser:
    command = command_parser(
        "doctor",
        "Checks this node: sockets, permissions, the kubelet's configuration, NUMA nodes, devices,\n"
        "other plugins and the running daemon. Each finding shows its evidence and a remedy.\n"
        "Changes nothing. Run it as root on the node, or in the daemon's pod, where it sees less.",
        epilog=f"checks: {', '.join(CHECKS)}\n"
        "exit codes: 0 no problem (warnings and unknowns may be shown), 1 a problem, 2 bad input\n"
        "example: numaplace doctor --config /etc/numaplace/config.yaml",
    )
    add_config_option(command)
    add_kubelet_option(command)
    command.add_argument(
        "--kubelet-config-dir",
        metavar="DIR",
        type=Path,
        help="the kubelet's drop-in directory (default: from its command line)",
    )
    command.add_argument(
        "--cluster-objects",
        action="store_true",
        help="also check the objects that kubectl numaplace doctor writes to standard input",
    )
    command.add_argument("--verbose", action="store_true", help="also show the findings that are ok")
    add_output_option(command)
    return command


def add_kubelet_option(command: ArgumentParser | _ArgumentGroup) -> None:
    command.add_argument(
        "--kubelet-config",
        metavar="FILE",
        type=Path,
        help="the kubelet's configuration file (default: kubelet.configFile, then the running kubelet's "
        f"--config, then {USUAL_FILE})",
    )


def main(argv: Sequence[str], console: Console) -> int:
    """Print the findings, and return the exit code. Raises ``InputError`` for an invalid configuration."""
    arguments = parser().parse_args(argv)
    loaded = load_config(console.config_file(arguments.config), env=console.env, flags={})
    objects = _read_objects() if arguments.cluster_objects else None
    facts = asyncio.run(
        collect(
            probe_options_of(loaded, file=arguments.kubelet_config, directory=arguments.kubelet_config_dir),
            console.env,
        )
    )
    if objects is not None:
        facts = replace(facts, cluster_objects=objects, node_name=objects.node)
    findings = examine(replace(facts, balance=_balance(facts)))
    if arguments.output != "table":
        console.say_result(as_document(findings), arguments.output)
    else:
        console.say(as_text(findings, colour=console.colour, verbose=arguments.verbose))
    return 0 if is_ok(findings) else 1


def _balance(facts: Facts) -> Balance | None:
    state = facts.daemon.state if facts.daemon else None
    if state is None or state.spreading is None:
        return None
    # Only a node under the goal ``spread`` pays for the simulator's memory. A lazy import would count against
    # the replay's time.
    from numaplace.simulate.rebalancing import doubtful_balance

    until_seconds = time.monotonic() + REPLAY_SECONDS
    with suppress(ValueError, InputError):
        if view := state.view():
            return doubtful_balance(state, view, should_stop=lambda: time.monotonic() > until_seconds)
    return None


def _read_objects() -> ClusterObjects:
    source = "--cluster-objects: standard input"
    data = sys.stdin.buffer.read(MAX_OBJECTS_BYTES + 1)
    if len(data) > MAX_OBJECTS_BYTES:
        raise InputError(f"{source}: must be at most {MAX_OBJECTS_BYTES >> 20} MiB")
    return parse_cluster_objects(data.decode(errors="replace"), source=source)


def probe_options_of(loaded: Loaded, *, file: Path | None, directory: Path | None) -> ProbeOptions:
    """Return the options for examining the node. Raises ``InputError`` for invalid selectors."""
    config = loaded.config
    return ProbeOptions(
        config=config,
        sources={one.name: source_of(one, config.host) for one in config.resources if one.relay is None},
        config_warnings=loaded.warnings,
        kubelet_file=file,
        kubelet_directory=directory,
    )
