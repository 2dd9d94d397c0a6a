"""``numaplace fit REQUEST``: shows the nodes that could align a container, now or after evictions.

A container is *aligned* if its resources come from as few NUMA nodes as the hardware allows.
"""

import sys
from argparse import ArgumentParser
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from numaplace.api.state import DRA
from numaplace.cli.console import Console, command_parser
from numaplace.cli.fleet.advice import advise
from numaplace.cli.fleet.daemons import Fleet, FleetNode, add_fleet_options, read_fleet
from numaplace.cli.output.cause import (
    MOST_ADVISED_NODES,
    cause_document,
    cause_lines,
    names_document,
    pods_document,
)
from numaplace.cli.output.table import GREEN, NOTHING, amount, filled, paint, render_table
from numaplace.core.explain.cause import Cause
from numaplace.core.explain.evictions import held_by
from numaplace.core.explain.room import Room, rejection_cause
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import (
    CPU,
    MARKER,
    Amounts,
    PodKey,
    ResourceName,
    is_extended_resource,
    is_memory,
)
from numaplace.core.model.prices import DELETION_PAGE, DELETION_PRICE
from numaplace.core.model.quantity import ALLOWED_QUANTITY, parse_quantity, quantity_text
from numaplace.core.model.ranges import ranges
from numaplace.util.errors import InputError
from numaplace.util.manual import with_installed_paths

# ``report`` also imports this module, and plans no drain.
lazy from numaplace.cli.cluster_listing import read_listing
lazy from numaplace.cli.fleet.fit.drain import Drain, NoDrain, plan_drain

NOW, AFTER, NEVER, UNKNOWN = "now", "after", "no", "unknown"


@dataclass(frozen=True, slots=True)
class Answer:
    """Whether one node can align the request.

    ``room`` has the NUMA nodes that would hold the request, and the pods that must be evicted first. ``held``
    has the resources of each of those pods, and ``lost`` has those pods that may not come back. ``caveats``
    are phrases for warnings. If no eviction helps, ``cause`` may say why the kubelet would reject the pod.
    """

    name: str
    room: Room
    held: Mapping[PodKey, Amounts]
    caveats: tuple[str, ...] = ()
    lost: Sequence[PodKey] = ()
    cause: Cause | None = None

    @property
    def aligns(self) -> str:
        if not self.room.mask:
            return NEVER if self.room.known else UNKNOWN
        return AFTER if self.room.leaving else NOW

    @property
    def order(self) -> tuple[int, int, str]:
        return (NOW, AFTER, NEVER, UNKNOWN).index(self.aligns), len(self.room.leaving), self.name


def parser() -> ArgumentParser:
    command = command_parser(
        "fit",
        "Shows which nodes could align a container with this request now, taking all its resources\n"
        "from as few NUMA nodes as the hardware allows. For the other nodes, shows the fewest pods to\n"
        "evict. Nothing is changed. The scheduler has further criteria, such as taints and the sum of\n"
        "all requests. If no node has room, kubectl numaplace fit also prints the commands that free one.\n"
        "Create your pod first, so that the freed node suits its selectors, tolerations and requests.",
        epilog="exit codes: 0 a node could align it now, 1 none could, 2 bad input\n"
        "example: numaplace fit nvidia.com/gpu=4,cpu=32,memory=64Gi",
    )
    command.add_argument(
        "request", metavar="REQUEST", help="resources with amounts, such as nvidia.com/gpu=4,cpu=32"
    )
    add_fleet_options(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    request = parse_request(arguments.request)
    nodes = read_fleet(arguments, console)
    request = _with_domains(request, nodes)
    answers = sorted(_answers(nodes, request), key=lambda answer: answer.order)
    drain = _drain(nodes, answers, request=request, appendix=sys.stdin if arguments.daemons == "-" else None)
    if arguments.output != "table":
        document = {"request": dict(request), "nodes": [_document(answer) for answer in answers]}
        plan = {"plan": None, "noPlan": None, **(drain.document() if drain else {})}
        console.say_result(document | plan, arguments.output)
    else:
        console.say(_text(answers, request, colour=console.colour))
        if drain:
            console.say(f"\n{drain.text()}")
    return 0 if any(answer.aligns == NOW for answer in answers) else 1


def parse_request(text: str) -> dict[ResourceName, int]:
    """Parse a request such as ``nvidia.com/gpu=4,cpu=32`` into numbers of CPUs, bytes and devices.

    Raises ``InputError`` if the text is invalid.
    """
    request: dict[ResourceName, int] = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        name, _, number = (word.strip() for word in part.partition("="))
        is_driver = "." in name and is_extended_resource(f"{name}/device")
        if name != CPU and not (
            is_memory(name) or is_extended_resource(name) or is_driver or _is_short(name)
        ):
            raise InputError(
                f'REQUEST: invalid resource "{name}": expected cpu, memory, hugepages-<size>, or a name '
                "with a domain, such as nvidia.com/gpu or the DRA driver gpu.nvidia.com"
            )
        try:
            quantity = parse_quantity(number)
        except ValueError:
            raise InputError(f'REQUEST: {name}: "{number}" is not {ALLOWED_QUANTITY}') from None
        if quantity <= 0 or quantity.denominator != 1:
            raise InputError(
                f'REQUEST: {name}: invalid amount "{number}": must be a whole number, at least 1'
            )
        if name in request:
            raise InputError(f"REQUEST: duplicate resource {name}")
        request[ResourceName(name)] = int(quantity)
    request.pop(MARKER, None)
    if not request:
        raise InputError("REQUEST: must name a resource, such as nvidia.com/gpu=4,cpu=32")
    return request


def _is_short(name: str) -> bool:
    """Return whether ``name`` is an extended resource's name without the domain, such as ``gpu``."""
    return name != CPU and not is_memory(name) and "." not in name and is_extended_resource(f"a.b/{name}")


def _with_domains(request: dict[ResourceName, int], nodes: Iterable[FleetNode]) -> dict[ResourceName, int]:
    """Replace each short name, such as ``gpu``, with the full name of the nodes' matching resource.

    Raises ``InputError`` unless exactly one resource matches.
    """
    if not any(map(_is_short, request)):
        return request
    views = (node.view for node in nodes if node.view)
    known = sorted({name for view in views for name in (*view.snapshot.resources, *view.without_plugin)})
    complete: dict[ResourceName, int] = {}
    for name, number in request.items():
        matches = [full for full in known if full.endswith(f"/{name}")] if _is_short(name) else [name]
        if len(matches) != 1:
            expected = ", ".join(matches or known) or "cpu, memory, or a name with a domain"
            problem = "ambiguous" if matches else "unknown"
            raise InputError(f'REQUEST: {problem} resource "{name}": expected one of {expected}')
        if matches[0] in complete:
            raise InputError(f"REQUEST: duplicate resource {matches[0]}")
        complete[matches[0]] = number
    return complete


def _answers(nodes: Iterable[FleetNode], request: Amounts) -> Iterator[Answer]:
    explained = 0
    for node in nodes:
        answer = _answer(node, request)
        if node.view is not None and answer.aligns == NEVER and explained < MOST_ADVISED_NODES:
            answer = replace(answer, cause=rejection_cause(node.view, request))
            explained += answer.cause is not None
        yield answer


def _answer(node: FleetNode, request: Amounts) -> Answer:
    if node.state is None or node.view is None:
        problem = node.problem or "its kubelet has not responded yet"
        return Answer(node.name, Room(0, problem=problem, known=False), {})
    advice = advise(node.state, node.view, request=request)
    room, without_dra = advice.room, (feature.why for feature in node.state.off if feature.part == DRA)
    caveats = tuple(filter(None, (*without_dra, *advice.doubts, room.alternative)))
    held = held_by(node.view.snapshot, room.leaving)
    return Answer(node.name, room, held, caveats, node.state.not_coming_back(held))


def _drain(
    nodes: Fleet, answers: Sequence[Answer], *, request: Amounts, appendix: Iterable[str] | None
) -> Drain | NoDrain | None:
    """Return a plan to free a node, or the reason why there is no plan; ``None`` if a node already has room.

    ``appendix`` has the cluster's Nodes and pods, if the kubectl plugin sent them (``cli.cluster_listing``).
    They can show that a node is unsuitable although it can align the request.
    """
    if appendix is None and any(answer.aligns == NOW for answer in answers):
        return None
    listing = read_listing(appendix or ())
    in_the_way = {answer.name: answer.room.leaving for answer in answers if answer.aligns in (NOW, AFTER)}
    return plan_drain(nodes, listing, request=request, in_the_way=in_the_way)


def pods_text(
    held: Mapping[PodKey, Amounts], names: Collection[ResourceName], *, lost: Collection[PodKey]
) -> str:
    """Return ``default/train-7 (2 nvidia.com/gpu)`` for each pod, with only the resources in ``names``."""
    return "\n".join(
        f"{'/'.join(key)} ({_amounts_text({name: has[name] for name in names if has.get(name)})})"
        + star(key, lost)
        for key, has in held.items()
    )


def star(key: PodKey, lost: Collection[PodKey]) -> str:
    """Return the mark that ``lost_legend`` explains, if the pod may not come back."""
    return " *" if key in lost else ""


def lost_legend() -> str:
    return filled(with_installed_paths(f"* Not known to come back. {DELETION_PRICE} ({DELETION_PAGE})."))


def _amounts_text(amounts: Amounts) -> str:
    return ", ".join(f"{amount(name, number)} {name}" for name, number in amounts.items())


def _document(answer: Answer) -> dict[str, Any]:
    room = answer.room
    return {
        "name": answer.name,
        "aligns": answer.aligns,
        "numaNodes": list(nodes_of(room.mask)),
        "leaving": pods_document(answer.held),
        "notComingBack": names_document(answer.lost),
        "problem": room.problem,
        "cause": None if answer.cause is None else cause_document(answer.cause),
        "uncounted": list(room.uncounted),
        "caveats": list(answer.caveats),
    }


def _text(answers: Sequence[Answer], request: Amounts, *, colour: bool) -> str:
    rows = [
        (
            answer.name,
            paint(answer.aligns, GREEN, colour=colour and answer.aligns == NOW),
            ranges(nodes_of(answer.room.mask)) or NOTHING,
            answer.room.problem or pods_text(answer.held, request, lost=answer.lost) or NOTHING,
        )
        for answer in answers
    ]
    table = render_table(("NODE", "CAN ALIGN", "NUMA NODES", "PODS TO EVICT"), rows, colour=colour)
    requested = ", ".join(f"{name}: {quantity_text(name, number)}" for name, number in request.items())
    ready = sum(answer.aligns == NOW for answer in answers)
    lines = [f"{ready} of {len(answers)} nodes could align {{{requested}}} now."]
    for name in request:
        nodes = sorted(answer.name for answer in answers if name in answer.room.uncounted)
        if nodes:
            where = _nodes_text(nodes)
            lines.append(f"{name} is not counted on {where}: the kubelet takes it from any NUMA node there.")
    lines += caveat_lines((answer.name, caveat) for answer in answers for caveat in answer.caveats)
    causes: dict[str, list[str]] = {}
    for answer in answers:
        if answer.cause is not None:
            causes.setdefault(" ".join(cause_lines(answer.cause)), []).append(answer.name)
    lines += [f"On {_nodes_text(nodes)}: {text}" for text, nodes in causes.items()]
    legend = [lost_legend()] if any(answer.lost for answer in answers) else []
    return "\n\n".join((table, *legend, "\n".join(lines)))


def caveat_lines(caveats: Iterable[tuple[str, str]]) -> list[str]:
    """Return one sentence for each distinct caveat, naming its nodes. Each pair is a node and a caveat."""
    nodes: dict[str, set[str]] = {}
    for node, caveat in caveats:
        nodes.setdefault(caveat, set()).add(node)
    return [f"On {_nodes_text(sorted(nodes[caveat]))}, {caveat}." for caveat in sorted(nodes)]


def _nodes_text(nodes: Sequence[str]) -> str:
    return f"{len(nodes)} nodes" if len(nodes) > 3 else ", ".join(nodes)
