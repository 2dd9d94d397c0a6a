"""Draws NUMA nodes in ASCII. Each device or exclusive CPU is one *slot*, shown as the letter of its pod."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from string import ascii_lowercase, ascii_uppercase

from numaplace.cli.output.table import WIDTH, YELLOW, filled, paint, render_table
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.model.podresources import ids_by_resource
from numaplace.core.state.snapshot import Snapshot

MAX_SLOTS = 256
"""The most slots that are drawn for one resource on one NUMA node.

A resource may have more slots, for example if its devices are time slices of GPUs. Then only the numbers of
free slots and of all slots are shown.
"""
FREE, UNHEALTHY, OTHER = ".", "!", "#"
_MEANINGS = {FREE: "free", UNHEALTHY: "unhealthy", OTHER: "other"}
_LETTERS = ascii_uppercase + ascii_lowercase

Slots = Mapping[tuple[int, ResourceName], Sequence[str]]
"""The slots of each NUMA node and resource. A slot is a pod's name, ``FREE``, ``UNHEALTHY`` or ``OTHER``."""


def slots_of(snapshot: Snapshot) -> Slots:
    """Return a node's slots.

    A device with several NUMA nodes gets a slot on each of them. A device without topology gets no slot.
    """
    slots: dict[tuple[int, ResourceName], list[str]] = defaultdict(list)
    holders = {}
    for pod in sorted(snapshot.pods, key=lambda pod: pod.key):
        name = "/".join(pod.key)
        for container in pod.containers:
            for resource, ids in ids_by_resource(container.devices).items():
                holders.update({(resource, id_): name for id_ in ids})
        for cpu in pod.cpus.union(*(container.cpus for container in pod.containers)):
            for node in nodes_of(snapshot.cpu_masks.get(cpu, 0)):
                slots[node, CPU].append(name)
    for node, usage in snapshot.per_node(CPU).items():
        slots[node, CPU] += [FREE] * usage.free
    for resource in snapshot.device_states:
        for id_, device in snapshot.devices(resource).items():
            unlisted = OTHER if device.allocated else FREE if device.healthy else UNHEALTHY
            for node in nodes_of(device.mask):
                slots[node, resource].append(holders.get((resource, id_), unlisted))
    return {
        place: sorted(slots[place], key=lambda holder: (holder == FREE, holder in _MEANINGS, holder))
        for place in sorted(slots)
        if slots[place]
    }


def draw(
    columns: Mapping[str, Slots],
    *,
    split: Mapping[str, Collection[str]],
    colour: bool,
    in_order: Sequence[str] = (),
) -> str:
    """Draw several states of the same NUMA nodes side by side. ``columns`` has each state by its title.

    ``split`` maps each title to the pods that are split over NUMA nodes. Those pods are highlighted if colour
    is on. The pods in ``in_order`` get the letters A, B, C and so on, instead of their initials.
    """
    places = list(next(iter(columns.values())))
    drawn = [one for slots in columns.values() for one in slots.values() if len(one) <= MAX_SLOTS]
    marks = _marks(dict.fromkeys(holder for one in drawn for holder in one), in_order)
    labels = len("NUMA NODE    ") + max(len(resource) for _, resource in places) + len("    ")
    room = max(16, (WIDTH - labels) // len(columns) // 8 * 8 - 8)
    rows = [
        (
            str(node) if number == 0 or places[number - 1][0] != node else "",
            resource,
            *(
                _cell(slots[node, resource], marks, split=split[title] if colour else (), room=room)
                for title, slots in columns.items()
            ),
        )
        for number, (node, resource) in enumerate(places)
    ]
    table = render_table(("NUMA NODE", "RESOURCE", *columns), rows, colour=colour, wrap=False)
    return f"{table}\n\n{_legend(marks)}" if marks else table


def _marks(holders: Iterable[str], in_order: Sequence[str]) -> dict[str, str]:
    """Give each pod a letter.

    The pods in ``in_order`` get A, B, C and so on. Any other pod gets the first letter of its name. If that
    letter is taken, the pod gets the first unused letter. When no letter is left, a pod gets ``OTHER``.
    """
    marks = dict(zip(in_order, _LETTERS, strict=False))
    unused = list(_LETTERS[len(marks) :])
    for holder in holders:
        if holder in marks:
            continue
        if holder in _MEANINGS:
            marks[holder] = holder
        elif unused:
            initial = holder.rpartition("/")[2][:1].upper()
            marks[holder] = unused.pop(unused.index(initial) if initial in unused else 0)
        else:
            marks[holder] = OTHER
    return marks


def _cell(holders: Sequence[str], marks: Mapping[str, str], *, split: Collection[str], room: int) -> str:
    if len(holders) > MAX_SLOTS:
        return f"{holders.count(FREE)} of {len(holders)} free"
    shown = [paint(marks[holder], YELLOW, colour=holder in split) for holder in holders]
    return "\n".join(f"[{''.join(shown[start : start + room])}]" for start in range(0, len(shown), room))


def _legend(marks: Mapping[str, str]) -> str:
    names = {mark: holder for holder, mark in sorted(marks.items(), key=lambda one: one[1])}
    pods = [f"{mark}={holder}" for mark, holder in names.items() if mark not in _MEANINGS]
    others = [f"{mark}={meaning}" for mark, meaning in _MEANINGS.items() if mark in names]
    return filled("  ".join((*pods, *others)))
