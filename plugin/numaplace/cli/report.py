"""``numaplace report``: split containers with the pods to evict, and GPUs with far or shared NICs."""

from __future__ import annotations

import math
import time
from argparse import ArgumentParser
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from numaplace.api.state import State
from numaplace.cli.cause import pods_document
from numaplace.cli.console import Console, command_parser
from numaplace.cli.fit import claim_caveats, pods_text
from numaplace.cli.fleet import FleetNode, add_fleet_options, problems_text, read_fleet
from numaplace.cli.measures import GPU_HEADINGS, gpus_document, gpus_text
from numaplace.cli.table import NOTHING, filled, render_table
from numaplace.cli.unknowns import Unknowns
from numaplace.core.explain.evictions import held_by
from numaplace.core.explain.room import Room, find_room
from numaplace.core.model.located import kinds_of
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import Amounts, PodKey, is_extended_resource
from numaplace.core.model.ranges import ranges
from numaplace.core.model.text import counted, listed
from numaplace.core.state.gpu_nics import GpuNics, gpu_nics
from numaplace.core.state.misaligned import Misaligned, amounts_with_topology, misaligned_containers
from numaplace.core.topology_manager.options import PolicyName

DATA_AGE = "The data is up to {seconds} s old. Newer pods may be missing."
"""The last line. The kubectl plugin leaves it out with ``--watch``."""


@dataclass(frozen=True, slots=True)
class Case:
    """A container; ``room`` is where it would be aligned if its pod were recreated.

    ``unplaced`` are its resources that neither numaplace nor the kubelet would take from that room.
    """

    node: str
    found: Misaligned
    amounts: Amounts
    created_seconds: int
    room: Room
    held: Mapping[PodKey, Amounts]
    unplaced: tuple[str, ...]


def parser() -> ArgumentParser:
    made = command_parser(
        "report",
        "Shows the running containers whose devices, CPUs and memory are on more NUMA nodes than\n"
        "they need, the age of their pods, and the pods to evict before such a container could be\n"
        "aligned. The kubelet never moves a running container: its pod must be recreated.\n"
        "Also shows the containers with far NICs, and those whose GPUs share a port.",
        epilog="example: numaplace report",
    )
    add_fleet_options(made)
    return made


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    cases: list[Case] = []
    teams: list[tuple[str, GpuNics]] = []
    failed, responded = [], 0
    unknowns = Unknowns()
    ages: list[float] = []
    for node in read_fleet(arguments, console):
        cases += _cases(node)
        if node.state is not None and node.view is not None:
            unknowns.add(node.name, state=node.state, view=node.view)
            teams += [(node.name, one) for one in gpu_nics(node.view.snapshot, node.view.located)]
            if node.state.age_seconds is not None:
                ages.append(node.state.age_seconds)
        responded += node.state is not None
        if node.problem:
            failed.append(node)
    faulty = [(name, one) for name, one in teams if one.far or one.sharing or one.far_nics]
    if arguments.output != "table":
        problems = [{"node": node.name, "problem": node.problem} for node in failed]
        gpus = [_gpu_document(*one) for one in faulty]
        document = {
            "containers": list(map(_document, cases)),
            "gpus": gpus,
            "unknown": unknowns.document(),
            "problems": problems,
            "ageSeconds": max(ages, default=None),
        }
        console.say_result(document, arguments.output)
    else:
        text = _table(cases, now_seconds=time.time(), colour=console.colour) if cases else ""
        containers, nodes = counted(len(cases), "container"), counted(responded, "node")
        summary = f"{containers} on more NUMA nodes than needed, on {nodes}."
        parts = [text, summary, _gpu_table(faulty, colour=console.colour) if faulty else ""]
        if teams:
            parts.append(gpus_text([one for _, one in teams]))
        parts += map(filled, (*_unplaced_text(cases), *unknowns.lines()))
        parts.append(problems_text(failed))
        if ages:
            parts.append(DATA_AGE.format(seconds=math.ceil(max(ages))))
        console.say("\n\n".join(filter(None, parts)))
    return 0


def _cases(node: FleetNode) -> Iterator[Case]:
    if node.state is None or node.view is None:
        return
    snapshot = node.view.snapshot
    created = {(pod.namespace, pod.name): pod.created_seconds for pod in node.state.pods}
    for found in misaligned_containers(snapshot, kinds_of(node.view.located)):
        amounts = amounts_with_topology(snapshot, found.container)
        room = find_room(node.view, amounts, but={found.pod.key})
        if room.mask and (caveats := claim_caveats(node, amounts)):
            room = Room(0, problem=f"a restart may not help: {caveats[0]}")
        held, unplaced = held_by(snapshot, room.leaving), _unplaced(node.state, amounts)
        yield Case(node.name, found, amounts, created[found.pod.key], room, held, unplaced)


def _unplaced(state: State, amounts: Amounts) -> tuple[str, ...]:
    # Under NRI the policy is numaplace's own, which has no say in other plugins' devices.
    if state.policy not in (None, PolicyName.NONE) and not state.nri:
        return ()
    devices = set(filter(is_extended_resource, amounts)).difference(state.claimed)
    if not (devices or state.nri):
        return tuple(sorted(amounts))
    return tuple(sorted(devices.difference(state.served)))


def _unplaced_text(cases: Sequence[Case]) -> Iterator[str]:
    if nodes := sorted({case.node for case in cases if case.unplaced}):
        resources = sorted({name for case in cases for name in case.unplaced})
        yield (
            f"On {listed(nodes)}, numaplace does not choose {listed(resources)}, so a recreated pod can be "
            "split again. For the chart values that change this, run: kubectl numaplace assess"
        )


def _remedy(case: Case) -> str:
    restart = "none, but a restart may not help" if case.unplaced else "none: a restart is enough"
    return case.room.problem or pods_text(case.held, case.amounts) or restart


def _document(case: Case) -> dict[str, Any]:
    found, room = case.found, case.room
    created = datetime.fromtimestamp(case.created_seconds, UTC).isoformat().replace("+00:00", "Z")
    return {
        "node": case.node,
        "namespace": found.pod.namespace,
        "pod": found.pod.name,
        "container": found.container.name,
        "numaNodes": list(nodes_of(found.mask)),
        "neededNumaNodes": found.needed,
        "podCreated": created if case.created_seconds else None,
        "couldBeOn": list(nodes_of(room.mask)),
        "leaving": pods_document(case.held),
        "problem": room.problem,
        "unplacedResources": list(case.unplaced),
    }


def _table(cases: Sequence[Case], *, now_seconds: float, colour: bool) -> str:
    rows = [
        (
            case.node,
            "/".join(case.found.pod.key),
            case.found.container.name,
            ranges(nodes_of(case.found.mask)),
            str(case.found.needed),
            age_text(now_seconds - case.created_seconds) if case.created_seconds else NOTHING,
            _remedy(case),
        )
        for case in cases
    ]
    headings = ("NODE", "POD", "CONTAINER", "NUMA NODES", "NEEDS", "AGE", "PODS TO EVICT")
    return render_table(headings, rows, right=("NEEDS", "AGE"), colour=colour)


def _gpu_document(node: str, found: GpuNics) -> dict[str, Any]:
    names = [one.name for one in found.team]
    where = {"node": node, "namespace": found.pod.namespace, "pod": found.pod.name, "containers": names}
    return where | gpus_document(found)


def _gpu_table(teams: Sequence[tuple[str, GpuNics]], *, colour: bool) -> str:
    rows = [
        (
            node,
            "/".join(one.pod.key),
            ",".join(c.name for c in one.team),
            str(one.far),
            str(one.sharing),
            str(one.far_nics),
        )
        for node, one in teams
    ]
    return render_table(("NODE", "POD", "CONTAINERS", *GPU_HEADINGS), rows, right=GPU_HEADINGS, colour=colour)


def age_text(seconds: float) -> str:
    """Return an age in its largest unit, as kubectl does: ``45s``, ``12m``, ``5h``, ``3d``."""
    for size, unit in ((86400, "d"), (3600, "h"), (60, "m")):
        if seconds >= size:
            return f"{int(seconds // size)}{unit}"
    return f"{max(0, int(seconds))}s"
