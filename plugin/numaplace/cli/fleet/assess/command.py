"""``numaplace assess``: estimates what numaplace would gain on a cluster, and prints the chart values.

The command reads each daemon's state, and groups similar nodes. It then *replays* a sample of each group. To
replay a node is to create its running pods again on an empty simulated node. Each node is replayed once for
each possible *setting*. A setting is a NUMA allocation strategy together with the mechanism that enforces the
strategy.
"""

import sys
import textwrap
from argparse import ArgumentParser
from collections.abc import Sequence

from numaplace.cli.console import Console, command_parser
from numaplace.cli.fleet.assess.batch_schedulers import recipes_text
from numaplace.cli.fleet.assess.document import group_document
from numaplace.cli.fleet.assess.groups import (
    FEWEST_NODES,
    MOST_NODES,
    Group,
    add_node,
    claims_affect_placement,
    has_choice,
    steering_problems,
)
from numaplace.cli.fleet.assess.replay import Pace, Redirection, assess_group
from numaplace.cli.fleet.assess.replicas import ReplicaNodes
from numaplace.cli.fleet.assess.upgrade_command import parse_releases, upgrade_lines
from numaplace.cli.fleet.assess.values import (
    MUTATING_POLICIES_FROM_MINOR,
    WITHOUT_GATE,
    advice_differs,
    common_values,
    may_need_gate,
)
from numaplace.cli.fleet.assess.verbose import footnotes, group_details
from numaplace.cli.fleet.assess.verdict import (
    prose,
    verdict_text,
)
from numaplace.cli.fleet.daemons import FleetNode, add_fleet_options, problems_text, read_fleet
from numaplace.cli.fleet.figures import FleetFigures
from numaplace.core.model.names import GOALS, Strategy
from numaplace.simulate.assessment import (
    STRATEGIES,
    NodeKind,
    plugins_of,
)
from numaplace.util.errors import InputError
from numaplace.util.manual import with_installed_paths

TIMEOUT_SECONDS = 60
MORE = "--verbose adds the figures of each setting, and optional values."
DIFFERENT_ADVICE = (
    "The advice differs between nodes, but a chart value applies to all. Use nodeConfigs for the "
    "exceptions (docs/install.md), or see one strategy's figures with --strategy."
)


def parser() -> ArgumentParser:
    command = command_parser(
        "assess",
        "Replays the running pods under each setting that the nodes allow. Prints the gain of the best\n"
        "one, and the helm command that applies it. It changes nothing, and works with daemons that\n"
        "only observe. A setting is a NUMA allocation strategy and the mechanism that enforces it.",
        epilog="example: numaplace assess --strategy spread",
    )
    add_fleet_options(command)
    command.add_argument(
        "--strategy",
        choices=[*GOALS, *map(str, STRATEGIES)],
        help="print the values for this strategy (default: the one with the best replay)",
    )
    command.add_argument(
        "--sample",
        metavar="N",
        type=int,
        help=f"replay at most N nodes of each kind (default: {FEWEST_NODES} to {MOST_NODES}, by their size)",
    )
    command.add_argument(
        "--timeout",
        metavar="SECONDS",
        type=float,
        default=TIMEOUT_SECONDS,
        help=f"stop replaying after this time, and name the nodes that are left (default: {TIMEOUT_SECONDS})",
    )
    command.add_argument(
        "--verbose", action="store_true", help="also show the figures of each setting, and optional values"
    )
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    if arguments.sample is not None and arguments.sample < 1:
        raise InputError(f'invalid --sample "{arguments.sample}": must be at least 1')
    if not arguments.timeout > 0:
        raise InputError(f'invalid --timeout "{arguments.timeout:g}": must be more than 0 seconds')
    groups: dict[NodeKind, Group] = {}
    skipped: list[FleetNode] = []
    replicas = ReplicaNodes()
    figures = FleetFigures()
    batch_schedulers: set[str] = set()
    mixed = gated = needs_gate = has_policies = False
    fleet = read_fleet(arguments, console)
    for node in fleet:
        mixed |= node.state is not None and plugins_of(node.state).attachable
        gated |= node.state is not None and node.state.gated
        has_policies |= node.state is not None and node.state.kubelet_minor >= MUTATING_POLICIES_FROM_MINOR
        needs_gate |= may_need_gate(node.state)
        replicas.add(node)
        figures.add(node)
        batch_schedulers.update(node.state.batch_schedulers if node.state else ())
        if node.state is None or node.view is None:
            skipped.append(
                FleetNode(node.name, problem=node.problem or "the daemon has no allocation state yet")
            )
        elif not has_choice(node.state, node.view):
            skipped.append(FleetNode(node.name, problem="one NUMA node: there is nothing to choose"))
        else:
            kind = NodeKind.of(node.state, node.view)
            group = groups.setdefault(kind, Group(kind))
            add_node(group, node.name, state=node.state, view=node.view)
            if claims_affect_placement(node.state):
                skipped.append(
                    FleetNode(node.name, problem="not replayed: the scheduler chooses its DRA devices")
                )
            skipped += (FleetNode(node.name, problem=one) for one in steering_problems(node.state))
    named = arguments.strategy
    strategies = (GOALS.get(named) or Strategy(named),) if named else STRATEGIES
    releases = parse_releases(sys.stdin if arguments.daemons == "-" else (), source="--daemons -")
    vendors = {*group.vendors for group in groups.values()}
    redirection = Redirection(tuple(sorted(vendors)), mixed)
    pace, assessed = Pace(console), []
    for kind in sorted(groups):
        pace.allow(arguments.timeout / max(1, sum(bool(group.replayable) for group in groups.values())))
        assessed.append(
            assess_group(
                groups[kind],
                strategies,
                skipped,
                fleet=fleet,
                count=arguments.sample,
                pace=pace,
                redirection=redirection,
            )
        )
    # The gate is numaplace's webhook for pods' bindings. It is required if a vendor's plugin registers with
    # numaplace instead of the kubelet. That plugin's devices are unavailable while the node's daemon
    # restarts, and the gate keeps the pods that need them Pending during that time.
    gets_gate = gated or any(one.advice and not one.group.active for one in assessed)
    optional = WITHOUT_GATE if gets_gate and has_policies and not needs_gate and not vendors else {}
    if arguments.output != "table":
        problems = [{"node": node.name, "problem": node.problem} for node in skipped]
        document = {
            "groups": list(map(group_document, assessed)),
            "figures": figures.document(),
            "problems": problems,
            "replicaNodes": replicas.names,
            "batchSchedulers": sorted(batch_schedulers),
        }
        console.say_result({**document, "optionalValues": optional}, arguments.output)
    else:
        parts = []
        for one in assessed:
            parts.append(verdict_text(one, colour=console.colour))
            if arguments.verbose:
                parts += group_details(one, colour=console.colour)
        parts.append("Measured now:\n" + textwrap.indent(figures.text(), "  "))
        if advice_differs(assessed):
            parts.append(prose(with_installed_paths(DIFFERENT_ADVICE)))
        if replicas.names and Strategy.MOST_ALLOCATED in strategies:
            parts.append(prose(replicas.text()))
        parts.append(prose(recipes_text(batch_schedulers)))
        parts.append(prose(problems_text(skipped)))
        if arguments.verbose:
            parts += footnotes(assessed, optional)
        elif assessed:
            parts.append(MORE)
        if values := common_values(assessed):
            parts.append(prose(with_installed_paths("\n".join(upgrade_lines(values, releases)))))
        console.say("\n\n".join(filter(None, parts)))
    return 0
