"""``numaplace report``: shows the running containers that are badly placed.

A container is *split* if it is on more NUMA nodes than it needs. For each split container, the report names
the pods to evict so that it could be aligned. The report also shows the GPUs whose NIC is far away or shared
with another GPU (``core.state.gpu_nics``), and the nodes' balance (``balance``).
"""

import math
import time
from argparse import ArgumentParser
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from numaplace.api.turn import WAIT_LABEL
from numaplace.cli.console import Console, command_parser
from numaplace.cli.fleet.advice import Advice, advise, claim_doubts
from numaplace.cli.fleet.balance import Balances
from numaplace.cli.fleet.daemons import FleetNode, add_fleet_options, problems_text, read_fleet
from numaplace.cli.fleet.figures import FleetFigures
from numaplace.cli.fleet.fit.command import caveat_lines, lost_legend, pods_text, star
from numaplace.cli.fleet.unknowns import Unknowns
from numaplace.cli.output.cause import names_document, pods_document
from numaplace.cli.output.measures import GPU_HEADINGS, gpus_document, gpus_text
from numaplace.cli.output.table import NOTHING, filled, render_table
from numaplace.core.explain.evictions import held_by
from numaplace.core.explain.room import Room, find_room
from numaplace.core.model.located import kinds_of, packable_gpus
from numaplace.core.model.mask import nodes_of, width
from numaplace.core.model.names import Amounts, PodKey, ResourceName
from numaplace.core.model.podresources import ids_by_resource
from numaplace.core.model.ranges import ranges
from numaplace.core.model.text import counted
from numaplace.core.state.gpu_nics import GpuNics, gpu_nics
from numaplace.core.state.misaligned import Misaligned, amounts_with_topology, misaligned_containers
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import PolicyName

DATA_AGE = "The data is up to {seconds} s old. Newer pods may be missing."
"""The report's last line. The kubectl plugin leaves it out with ``--watch``."""
WAIT_REMEDY = (
    f"label its namespace {WAIT_LABEL}=10m, and then delete the pod. Remove the label once the new pod runs, "
    "or the namespace's other pods wait too"
)
"""The advice for a pod that its controller replaces at once.

The label keeps the new pod Pending until it can be aligned. The advice is to delete the old pod, because
``kubectl rollout restart`` can keep the old pod until the new pod is ready.
"""
REPLICA_DOUBT = (
    f"a replica's replacement can be scheduled before the old pod's devices are free; {WAIT_REMEDY}"
)
START_LATER = (
    "Create each new pod only after the old one has terminated, because it may need the same devices. If a "
    f"Deployment or Job replaces the pod at once, {WAIT_REMEDY}."
)


@dataclass(frozen=True, slots=True)
class Case:
    """A split container, and the ``advice`` for recreating its pod (``cli.fleet.advice``).

    ``held`` has the resources of each pod that must be evicted first. ``needs_own_room`` is true if the new
    pod can be aligned only after the old pod has released its resources. ``lost`` has those of all these
    pods that may not come back.
    """

    node: str
    found: Misaligned
    amounts: Amounts
    created_seconds: int
    advice: Advice
    held: Mapping[PodKey, Amounts]
    needs_own_room: bool
    lost: Sequence[PodKey]

    @property
    def caveats(self) -> list[str]:
        room = self.advice.room
        return list(filter(None, (*self.advice.doubts, room.alternative))) if room.mask else []


def parser() -> ArgumentParser:
    command = command_parser(
        "report",
        "Shows the running containers whose devices, CPUs and memory are on more NUMA nodes than\n"
        "they need, the age of their pods, and the pods to evict before such a container could be\n"
        "aligned. The kubelet never moves a running container: its pod must be recreated.\n"
        "Also shows the containers whose GPUs and NICs are further apart than necessary, or whose\n"
        "GPUs share a NIC port with another GPU although a near port is unused. Under the goal\n"
        "spread with steering or NRI, shows each node's balance, and the fewest pods to recreate.\n"
        "Ends with the totals: GPUs with a near NIC, empty nodes, and split containers.",
        epilog="example: numaplace report",
    )
    add_fleet_options(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    cases: list[Case] = []
    teams: list[tuple[str, GpuNics]] = []
    failed, responded = [], 0
    unknowns, figures, balances = Unknowns(), FleetFigures(), Balances()
    ages: list[float] = []
    fleet = read_fleet(arguments, console)
    for node in fleet:
        cases += _cases(node)
        figures.add(node)
        balances.add(node)
        if node.state is not None and node.view is not None:
            unknowns.add(node.name, state=node.state, view=node.view)
            teams += [(node.name, one) for one in gpu_nics(node.view.snapshot, node.view.located)]
            if node.state.age_seconds is not None:
                ages.append(node.state.age_seconds)
        responded += node.state is not None
        if node.problem:
            failed.append(node)
    balances.replay(fleet)
    faulty = [(name, one) for name, one in teams if one.far or one.sharing or one.far_nics]
    if arguments.output != "table":
        problems = [{"node": node.name, "problem": node.problem} for node in failed]
        gpus = [_gpu_document(*one) for one in faulty]
        document = {
            "containers": list(map(_document, cases)),
            "gpus": gpus,
            "balance": balances.document(),
            "figures": figures.document(),
            "unknown": unknowns.document(),
            "problems": problems,
            "ageSeconds": max(ages, default=None),
        }
        console.say_result(document, arguments.output)
    else:
        text = _table(cases, now_seconds=time.time(), colour=console.colour) if cases else ""
        containers, nodes = counted(len(cases), "container"), counted(responded, "node")
        summary = f"{containers} on more NUMA nodes than needed, on {nodes}."
        legend = lost_legend() if any(case.lost for case in cases) else ""
        parts = [text, legend, summary] if figures.is_known(figures.split) else []
        if faulty:
            parts += [_gpu_table(faulty, colour=console.colour), gpus_text([one for _, one in teams])]
        caveats = caveat_lines((case.node, caveat) for case in cases for caveat in case.caveats)
        if any(case.needs_own_room and not case.advice.doubts for case in cases):
            caveats.append(START_LATER)
        parts += map(filled, (*caveats, *unknowns.lines()))
        parts += [*balances.paragraphs(colour=console.colour), problems_text(failed), figures.text()]
        if ages:
            parts.append(DATA_AGE.format(seconds=math.ceil(max(ages))))
        console.say("\n\n".join(filter(None, parts)))
    return 0


def _cases(node: FleetNode) -> Iterator[Case]:
    if node.state is None or node.view is None:
        return
    snapshot = node.view.snapshot
    created = {(pod.namespace, pod.name): pod.created_seconds for pod in node.state.pods}
    replicas = {*node.state.spread_replicas, *node.state.packed_replicas}
    for found in misaligned_containers(snapshot, kinds_of(node.view.located)):
        amounts = amounts_with_topology(snapshot, found.container)
        advice = advise(node.state, node.view, request=amounts, but={found.pod.key})
        if advice.room.mask and (doubt := next(claim_doubts(node.state, amounts), "")):
            advice = replace(advice, room=Room(0, problem=f"a restart may not help: {doubt}"))
        if advice.room.mask and not _has_room_for_siblings(node.view, found, leaving=advice.room.leaving):
            advice = replace(advice, doubts=(*advice.doubts, "a pod's other containers may take the room"))
        needs_own_room = _needs_own_room(node.view, amounts, room=advice.room)
        # Advise waiting for alignment only if nothing else may keep the new pod from being aligned.
        if needs_own_room and found.pod.key in replicas and not advice.doubts:
            advice = replace(advice, doubts=(REPLICA_DOUBT,))
        held = held_by(snapshot, advice.room.leaving)
        lost = node.state.not_coming_back((found.pod.key, *held))
        yield Case(node.name, found, amounts, created[found.pod.key], advice, held, needs_own_room, lost)


def _needs_own_room(view: NodeView, amounts: Amounts, *, room: Room) -> bool:
    if not room.mask:
        return False
    beside_old_pod = find_room(view, amounts, but=room.leaving)
    return bool(beside_old_pod.leaving) or not beside_old_pod.mask


def _has_room_for_siblings(view: NodeView, found: Misaligned, *, leaving: Sequence[PodKey]) -> bool:
    """Return whether all containers of the pod fit on as few NUMA nodes as this container needs.

    "This container" is the split container in ``found``. The kubelet admits containers one by one, so the
    pod's other containers could take the resources that this container needs.
    """
    each = [Counter(amounts_with_topology(view.snapshot, one)) for one in found.pod.containers]
    if sum(map(bool, each)) == 1:
        return True
    is_unaligned = view.policy is not None and view.policy.name is PolicyName.NONE and not view.nri
    resources = ids_by_resource(found.container.devices)
    competes = sum(not one.keys().isdisjoint(resources) for one in each) > 1
    has_pairs = len(resources) > 1 and not resources.keys().isdisjoint(packable_gpus(view.located))
    if is_unaligned and competes and has_pairs and found.container.cpus:
        # Another container of the pod may take the GPU or the NIC of the last near pair. This container then
        # gets another pair, possibly on another NUMA node, but its CPUs do not move with it.
        return False
    whole_pod, gone = sum(each, Counter[ResourceName]()), {found.pod.key, *leaving}
    room = find_room(view, whole_pod, but=gone)
    if room.leaving or width(room.mask) != found.needed:
        return False
    # The Topology Manager intersects the hints of all resources. So ``room.mask`` can have fewer NUMA nodes
    # than the pod's devices or CPUs need. Check that each resource really fits there.
    after = view.without(gone)
    usages = {name: after.usage(name, room.mask) for name in whole_pod}
    return all(usage.free >= whole_pod[name] for name, usage in usages.items() if usage.allocatable)


def _remedy(case: Case) -> str:
    restart = "none, but a restart may not help" if case.advice.doubts else "none: a restart is enough"
    return case.advice.room.problem or pods_text(case.held, case.amounts, lost=case.lost) or restart


def _document(case: Case) -> dict[str, Any]:
    found, room = case.found, case.advice.room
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
        "notComingBack": names_document(case.lost),
        "problem": room.problem,
        "unplacedResources": list(case.advice.unplaced),
        "caveats": case.caveats,
    }


def _table(cases: Sequence[Case], *, now_seconds: float, colour: bool) -> str:
    rows = [
        (
            case.node,
            "/".join(case.found.pod.key) + star(case.found.pod.key, case.lost),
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
