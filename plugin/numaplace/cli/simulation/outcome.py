"""Renders the results of a simulated run as tables."""

from collections.abc import Iterable, Iterator, Sequence

from numaplace.cli.output.table import NOTHING, YELLOW, amount, paint, render_table, sizes, table_with_details
from numaplace.cli.simulation.steering_reasons import steered_reason, unsteered_reason
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.model.ranges import ranges
from numaplace.core.model.text import counted, listed
from numaplace.core.placement.text import pairs_text, why
from numaplace.core.topology_manager.score import utilization_score
from numaplace.simulate.simulator.chance import Spread
from numaplace.simulate.simulator.results import (
    ContainerResult,
    Created,
    Deleted,
    HealthChanged,
    Moved,
    NodeUse,
    StepResult,
)

MOST_SETS, MOST_NAMES = 4, 5
_HEADINGS = ("STEP", "POD", "CONTAINER", "ADMITTED", "NUMA", "CPUS", "MEMORY")

Row = tuple[tuple[str, ...], str]
"""One row of the table of steps: its cells, and the text that is printed below them."""


def numa(mask: int | None) -> str:
    """Format a bit mask of NUMA nodes as text, such as ``0-1``. ``None`` becomes ``any``."""
    return "any" if mask is None else ranges(nodes_of(mask))


def steps_table(steps: Sequence[StepResult], *, colour: bool = False) -> str:
    """Return a table with a row for each step, or for each container of a pod that the step admits.

    A container's devices and the reason for its placement are printed below its row.
    """
    rows: list[Row] = []
    for step in steps:
        match step:
            case Created():
                *others, (cells, details) = _created(step, colour=colour)
                rows += [*others, (cells, _with_moves(details, step.moved))]
            case Deleted():
                note = "deleted" if step.held else "deleted (was rejected)"
                rows.append((_padded(str(step.step), step.pod), _with_moves(note, step.moved)))
            case HealthChanged():
                health = "healthy" if step.healthy else "unhealthy"
                what = f"{step.resource}: {' '.join(step.ids)}"
                rows.append((_padded(str(step.step)), f"{what} became {health}"))
    return table_with_details(_HEADINGS, rows, right=("STEP",), colour=colour)


def _with_moves(details: str, moved: Iterable[Moved]) -> str:
    return "\n".join(filter(None, (details, *map(moved_text, moved))))


def moved_text(moved: Moved) -> str:
    names = listed([f"{key[1]}/{name}" for key, name in moved.containers], most=MOST_NAMES)
    return f"moves {names} to {counted(len(moved.cpus), 'shared CPU')}: {ranges(moved.cpus)}"


def cpus_cell(exclusive: frozenset[int], shared: frozenset[int]) -> str:
    return f"{ranges(shared)} (shared)" if shared else ranges(exclusive) or NOTHING


def _padded(*cells: str) -> tuple[str, ...]:
    return cells + ("",) * (len(_HEADINGS) - len(cells))


def summary(steps: Iterable[StepResult]) -> str:
    created = [step for step in steps if isinstance(step, Created)]
    refused = [step.reason for step in created if not step.admitted]
    text = f"{len(created) - len(refused)} of {len(created)} pods admitted"
    reasons = ", ".join(f"{refused.count(reason)} {reason}" for reason in sorted(set(refused)))
    return f"{text}; rejected: {reasons}" if reasons else text


def _created(step: Created, *, colour: bool) -> Iterator[Row]:
    first = (str(step.step), step.pod)
    if not step.admitted:
        failed = step.containers[-1].name if step.containers else ""
        yield (
            _padded(*first, failed, paint("no", YELLOW, colour=colour)),
            f"{step.reason}: {step.message}",
        )
        return
    for container in step.containers:
        touched = container.numa_nodes
        cells = (
            *first,
            container.name,
            "yes",
            paint(ranges(touched), YELLOW, colour=colour and len(touched) > 1) or NOTHING,
            cpus_cell(container.cpus, container.shared_cpus),
            sizes(container.memory) + (" (not bound)" if container.unbound_memory else ""),
        )
        details = [f"{name}: {' '.join(held.ids)}" for name, held in container.devices.items()]
        yield cells, "\n".join((*details, *_why_of(step, container)))
        first = ("", "")


def _why_of(step: Created, container: ContainerResult) -> Iterator[str]:
    """Yield lines that say why the container got its NUMA nodes, and how close its paired devices are."""
    for reason in _decided_by(step, container).splitlines():
        if reason not in ("", NOTHING):
            yield f"reason: {reason}"
    if container.pairs:
        yield f"pairs: {pairs_text(container.pairs)}"
    for one in container.lacking:
        yield f"runs without: {one}"


def _decided_by(step: Created, container: ContainerResult) -> str:
    """Return why the container is on its NUMA nodes, and whether ``core.steering`` directed it there."""
    steered = {one.container: one for one in step.steering}
    one = steered.get(container.name, steered.get(""))
    if one is None:
        return _why(container)
    if reason := steered_reason(one, container.affinity):
        return f"{reason}\n{_by_plugin(container)}"
    return f"{unsteered_reason(one, container.affinity)}\n{_why(container)}"


def _by_plugin(container: ContainerResult) -> str:
    """Return why numaplace chose the devices of each resource.

    A resource is left out if the Topology Manager's decision left numaplace only one choice.
    """
    return "\n".join(
        f"{resource}: {why(one)}" if len(container.placements) > 1 else why(one)
        for resource, one in container.placements.items()
        if not container.had_no_choice(resource)
    )


def _why(container: ContainerResult) -> str:
    by_plugin = _by_plugin(container)
    if by_plugin:
        return by_plugin
    if by_chance(container):
        reasons = (
            "vendor's plugin" if name in container.with_preference else "random" for name in container.devices
        )
        return ", ".join(dict.fromkeys(reasons))
    if container.rule is None or not container.candidates:
        return NOTHING
    if len(container.candidates) == 1:
        return "only choice"
    chosen = next((hint for hint in container.candidates if hint.mask == container.affinity), None)
    score = f" {chosen.score}" if chosen is not None and container.rule == "score" else ""
    text = f"{container.rule}{score}"
    if container.structural is not None and container.structural != container.affinity:
        text += f", else NUMA {numa(container.structural)}"
    return text if container.preferred else f"{text} (not preferred)"


def by_chance(container: ContainerResult) -> bool:
    """Return true if the devices were chosen without any influence of numaplace or the Topology Manager.

    The kubelet then picks them at random, or follows the preference of a vendor's plugin.
    """
    return bool(container.devices) and container.affinity is None and not container.placements


def spread_table(spreads: Sequence[Spread], runs: int, *, colour: bool = False) -> str:
    """Return a table of each container's outcomes over all runs.

    It shows how often the container was admitted, how often it was on a single NUMA node, and which NUMA
    nodes it got most often.
    """
    headings = ("POD", "CONTAINER", "ADMITTED", "ON ONE NUMA NODE", "NUMA NODES")
    rows = []
    for one in spreads:
        most = sorted(one.nodes.items(), key=lambda item: (-item[1], item[0]))
        where = [f"{ranges(nodes) or NOTHING}: {percent(count, runs)}" for nodes, count in most[:MOST_SETS]]
        if len(most) > MOST_SETS:
            where.append(f"{len(most) - MOST_SETS} others")
        counts = (percent(one.admitted, runs), NOTHING if one.is_unplaced else percent(one.on_one_node, runs))
        rows.append((one.pod, one.container, *counts, ", ".join(where) or NOTHING))
    return render_table(headings, rows, right=headings[2:4], colour=colour)


def percent(count: int, runs: int) -> str:
    return f"{100 * count / runs:.0f} %"


def node_table(node: Sequence[NodeUse], *, colour: bool = False) -> str:
    """Return a table with a row for each resource on each NUMA node.

    The row is left out if the NUMA node does not have the resource, because some machines have many empty
    NUMA nodes.
    """
    headings = ("RESOURCE", "NUMA", "ALLOCATABLE", "ALLOCATED", "FREE", "SCORE")
    rows = []
    resources = sorted({*one.allocatable for one in node})
    if not resources:
        return f"NUMA nodes {ranges(one.id for one in node)}; no resource manager has allocatable resources."
    for resource in resources:
        label: str = resource
        for one in node:
            allocatable, allocated = one.allocatable.get(resource, 0), one.allocated.get(resource, 0)
            if not allocatable and not allocated:
                continue
            numbers = (allocatable, allocated, max(0, one.free(resource)))
            score = utilization_score(allocatable, allocated)
            shown = (amount(resource, number) for number in numbers)
            rows.append((label, str(one.id), *shown, str(score) if score else NOTHING))
            label = ""
    return render_table(headings, rows, right=headings[1:], colour=colour)


def request_text(needs: Iterable[tuple[ResourceName, int]]) -> str:
    return ", ".join(
        counted(number, "CPU") if resource == CPU else f"{amount(resource, number)} {resource}"
        for resource, number in needs
        if number
    )
