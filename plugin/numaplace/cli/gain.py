"""The answer of ``simulate --from-topology --compare``: what a goal changes on this machine."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from numaplace.cli.slots import FREE, Slots, draw
from numaplace.core.model.names import GOALS, ResourceName, Strategy
from numaplace.core.model.text import counted
from numaplace.simulate.scenario.records import Create, Enforcement, Machine, Scenario
from numaplace.simulate.simulator.comparison import Compared, Setting, with_setting
from numaplace.simulate.simulator.results import Created
from numaplace.simulate.simulator.run import Run, simulate

NIC_CONDITION = "if pods also request exclusive NICs or VFs from one pool"
SHARED_NICS = (
    "NICs gain nothing if each pod sees all of them, as with shared RDMA devices or the host's network."
)


@dataclass(frozen=True, slots=True)
class _Change:
    """A measure of which less is better, rounded as in the table."""

    name: str
    before: float
    after: float
    unit: str = ""

    def __str__(self) -> str:
        return f"{self.name}: {self.after:g}{self.unit} instead of {self.before:g}{self.unit}."


def settings_of(goal: str) -> tuple[Setting, Setting, Setting]:
    """Return the settings that the answer needs: without numaplace, with the goal, and with NRI too."""
    strategy = GOALS[goal]
    return (
        Setting(Enforcement.OFF),
        Setting(Enforcement.PREFERRED, strategy),
        Setting(Enforcement.NRI, strategy),
    )


def gain_sentences(
    found: Sequence[Compared], *, without_nics: Sequence[Compared], goal: str
) -> Iterator[str]:
    """Yield what is better and what is worse than without numaplace, and what NRI adds.

    If the pods request NICs beside GPUs, ``without_nics`` has the results without these requests. They come
    first, because they hold with any network.
    """
    alone, placed, pinned = _results(found, goal)
    first = _changes(*(without_nics or (alone, placed)))
    subject = f"with goal: {goal}{', for GPUs alone' if without_nics else ''}"
    yield from list(_verdicts(first, subject)) or [
        f"No gain {subject}: these pods are placed as well without it."
    ]
    if without_nics and (second := _changes(alone, placed)) != first:
        verdicts = list(_verdicts(second, NIC_CONDITION))
        yield from (*verdicts, SHARED_NICS) if verdicts else [f"No gain {NIC_CONDITION}."]
    more = round(placed.measures.unpinned - pinned.measures.unpinned)
    if more and not (pinned.problems or pinned.measures.rejected):
        yield f"On request, {counted(more, 'container')} can also get exclusive CPUs (nri.mode: exclusive)."


def _results(found: Sequence[Compared], goal: str) -> list[Compared]:
    by_setting = {compared.setting: compared for compared in found}
    return [by_setting[setting] for setting in settings_of(goal)]


def _verdicts(changes: Sequence[_Change], subject: str) -> Iterator[str]:
    if better := [str(change) for change in changes if change.after < change.before]:
        yield "\n  ".join((f"Gain {subject}:", *better))
    if worse := [str(change) for change in changes if change.after > change.before]:
        yield "\n  ".join((f"Loss {subject}:", *worse))


def _changes(alone: Compared, placed: Compared) -> list[_Change]:
    changes = [
        _Change(name, round(before, 1), round(after, 1))
        for name, before, after in (
            ("GPUs without a near NIC", alone.measures.far, placed.measures.far),
            ("Split containers", alone.measures.split, placed.measures.split),
            ("Containers that miss a link between their GPUs", alone.poorly_linked, placed.poorly_linked),
        )
    ]
    # Packing is uneven on purpose.
    if placed.setting.strategy is Strategy.LEAST_ALLOCATED:
        for resource, before in alone.measures.imbalance.items():
            after = placed.measures.imbalance.get(resource, 0)
            changes.append(_Change(f"Imbalance of {resource}", round(before), round(after), " %"))
    return [change for change in changes if change.before != change.after]


def picture(scenario: Scenario, found: Sequence[Compared], *, goal: str, colour: bool) -> str:
    """Draw a typical run without numaplace, and the goal's. Empty if no device has a NUMA node."""
    runs = {
        one.setting.title: simulate(with_setting(scenario, one.setting), seed=one.typical_seed)
        for one in _results(found, goal)[:2]
    }
    columns = {title: _slots(scenario.machine, run) for title, run in runs.items()}
    if not any(columns.values()):
        return ""
    pods = [step.pod.name for step in scenario.steps if isinstance(step, Create)]
    return draw(columns, split=dict.fromkeys(columns, ()), colour=colour, in_order=pods)


def _slots(machine: Machine, run: Run) -> Slots:
    """Return the devices in the file's order, so that a GPU is usually drawn above its nearest NIC."""
    holders = {
        (resource, id_): step.pod
        for step in run.steps
        if isinstance(step, Created)
        for container in step.containers
        for resource, held in container.devices.items()
        for id_ in held.ids
    }
    slots: dict[tuple[int, ResourceName], list[str]] = defaultdict(list)
    for node in machine.ids:
        for resource, devices in machine.devices.items():
            for device in devices:
                if node in device.nodes:
                    slots[node, resource].append(holders.get((resource, device.id), FREE))
    return slots
