"""``numaplace nodes``: shows each node's free resources, and the NUMA allocation strategy of each resource.

It also names the features that are enabled but do not work on a node.
"""

from argparse import ArgumentParser
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from numaplace.api.state import State
from numaplace.cli.console import Console, command_parser
from numaplace.cli.fleet.daemons import FleetNode, add_fleet_options, problems_text, read_fleet
from numaplace.cli.output.table import NOTHING, YELLOW, amount, paint, render_table, unit_of
from numaplace.core.model.names import MARKER, ResourceName, is_extended_resource
from numaplace.core.model.text import listed
from numaplace.core.topology_manager.options import PolicyName


def parser() -> ArgumentParser:
    command = command_parser(
        "nodes",
        "Shows each node's free resources, the largest request that fits one NUMA node, the strategy\n"
        "and the inactive features. kubectl numaplace nodes shows all nodes of a cluster.",
        epilog="example: numaplace nodes",
    )
    add_fleet_options(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    nodes = read_fleet(arguments, console)
    if arguments.output != "table":
        console.say_result({"nodes": [_document(node) for node in nodes]}, arguments.output)
    else:
        console.say(_tables(nodes, colour=console.colour))
    return 0


def _document(node: FleetNode) -> dict[str, Any]:
    state = node.state
    return {
        "name": node.name,
        "problem": node.problem,
        "version": state.version if state else None,
        "topologyManagerPolicy": state.policy.value if state and state.policy else None,
        "off": [{"part": feature.part, "why": feature.why} for feature in state.off] if state else [],
        "unsteered": list(state.unsteered) if state else [],
        "resources": list(_resources(node)),
    }


def _resources(node: FleetNode) -> Iterator[dict[str, Any]]:
    state = node.state
    if state is None or node.view is None:
        return
    snapshot = node.view.snapshot
    for name in snapshot.resources:
        placed, others = snapshot.usage(name, snapshot.topology.mask), snapshot.off_nodes(name)
        yield {
            "name": name,
            "unit": unit_of(name),
            "allocatable": placed.allocatable + others.allocatable,
            "free": placed.free + others.free,
            "largestSingleNodeFit": snapshot.largest_single_node_fit(name),
            "strategy": state.strategies.get(name),
            "effectiveStrategy": _strategy(state, name, has_topology=bool(placed.allocatable)),
            "numaNodes": [
                {"id": numa, "allocatable": usage.allocatable, "free": usage.free}
                for numa, usage in snapshot.per_node(name).items()
            ],
        }


def _strategy(state: State, name: ResourceName, *, has_topology: bool) -> str | None:
    """Return the strategy that places the resource, or ``None`` if numaplace does not place it."""
    # With numaplace's binding webhook (the gate), a pod can request a placeholder device (the marker).
    # Through that device, numaplace decides the NUMA node of all resources that the kubelet aligns.
    aligned = state.gated and MARKER in state.served and state.policy not in (None, PolicyName.NONE)
    pinned = state.nri and not is_extended_resource(name) and name not in state.claimed
    placed = name in state.served or (has_topology and (aligned or pinned))
    return state.strategies.get(name, state.strategy.value if placed else None)


def _tables(nodes: Iterable[FleetNode], *, colour: bool) -> str:
    rows: list[tuple[str, ...]] = []
    notes: dict[tuple[str, str], list[str]] = {}
    failed = []
    for node in nodes:
        rows += _rows(node, colour=colour)
        if node.state is None:
            failed.append(node)
        for feature in dict.fromkeys(node.state.off if node.state else ()):
            notes.setdefault((f"{feature.part} is off", feature.why), []).append(node.name)
        for pods in node.state.unsteered if node.state else ():
            notes.setdefault(("not steered", pods), []).append(node.name)
    headings = ("NODE", "RESOURCE", "FREE", "OF", "LARGEST FIT", "STRATEGY", "OFF")
    table = render_table(headings, rows, right=("FREE", "OF", "LARGEST FIT"), colour=colour)
    notes_text = "\n".join(
        f"{what} on {listed(names, most=5)}: {why}" for (what, why), names in notes.items()
    )
    return "\n\n".join(filter(None, (table, notes_text, problems_text(failed))))


def _rows(node: FleetNode, *, colour: bool) -> Iterator[tuple[str, ...]]:
    off = (
        ", ".join(dict.fromkeys(feature.part for feature in node.state.off)) if node.state else "no response"
    )
    first = (node.name, paint(off, YELLOW, colour=colour) or NOTHING)
    resources = [
        resource
        for resource in _resources(node)
        if resource["allocatable"] and (_placed(resource) or resource["effectiveStrategy"])
    ]
    for resource in resources:
        name = resource["name"]
        fit = amount(name, resource["largestSingleNodeFit"]) if _placed(resource) else NOTHING
        numbers = [amount(name, resource[key]) for key in ("free", "allocatable")]
        yield first[0], name, *numbers, fit, resource["effectiveStrategy"] or NOTHING, first[1]
        first = ("", "")
    if not resources:
        yield first[0], *[NOTHING] * 5, first[1]


def _placed(resource: dict[str, Any]) -> bool:
    """Return whether the resource has NUMA topology.

    The table shows a resource without topology only if numaplace applies a strategy to it.
    """
    return any(numa["allocatable"] for numa in resource["numaNodes"])
