"""The summary of ``simulate --from-topology --compare``: the effect of a goal on this machine.

The *goal* is the chart's value ``goal``, which is ``pack`` or ``spread``.

A *split* container uses more NUMA nodes than it needs (``core.state.misaligned``).
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import comb

from numaplace.cli.output.slots import FREE, Slots, draw
from numaplace.core.model.located import packable_gpus
from numaplace.core.model.names import GOALS, ResourceName, Strategy
from numaplace.core.model.pci import DeviceKind, Level, Site, level_between, nodes_of_site
from numaplace.core.model.ranges import ranges
from numaplace.core.model.text import counted
from numaplace.simulate.scenario.records import Create, Enforcement, Machine, Scenario
from numaplace.simulate.simulator.comparison import Compared, Setting, with_setting
from numaplace.simulate.simulator.results import Created
from numaplace.simulate.simulator.run import Run, simulate
from numaplace.util.manual import with_installed_paths

NIC_CONDITION = "if pods request exclusive NICs or VFs from one pool"
SHARED_NICS = (
    "NICs gain nothing if each pod sees all of them, as with shared RDMA devices or the host's network."
)
ALL_LINKED = "NVLink or XGMI joins all these GPUs, so a split alone matters little: docs/gains.md."
REMOTE_NICS = (
    "NUMA {nodes} has GPUs but no NIC, so pods there get a NIC of another NUMA node, also with numaplace.\n"
    "The figures count that neither as a split nor as a GPU without a near NIC: docs/gains.md."
)
BETWEEN_NODES = (
    "This compares one node. In a cluster, pack also prefers the nodes that can align a pod, and keeps\n"
    "whole nodes free for large pods: docs/gains.md."
)


@dataclass(frozen=True, slots=True)
class _Change:
    """A measure without numaplace (``before``) and with numaplace (``after``). Lower values are better.

    Both values are rounded as in the tables of ``simulate --compare``.
    """

    name: str
    before: float
    after: float
    unit: str = ""

    def __str__(self) -> str:
        return f"{self.name}: {self.after:g}{self.unit} instead of {self.before:g}{self.unit}."


def settings_of(goal: str) -> tuple[Setting, Setting, Setting]:
    """Return the settings that the summary needs: without numaplace, with the goal, and with NRI too."""
    strategy = GOALS[goal]
    return (
        Setting(Enforcement.OFF),
        Setting(Enforcement.PREFERRED, strategy),
        Setting(Enforcement.NRI, strategy),
    )


def gain_sentences(
    found: Sequence[Compared], machine: Machine, *, without_nics: Sequence[Compared], goal: str
) -> Iterator[str]:
    """Yield sentences that say which measures numaplace improves, and which it makes worse.

    A last sentence counts the further containers that ``nri.mode: exclusive`` would give exclusive CPUs.

    If the pods request both GPUs and NICs, ``without_nics`` has the results for the same pods without their
    NIC requests. Those results also apply to a cluster whose pods do not request NICs as devices. The results
    with NICs are shown first, because a nearby NIC brings the largest gain.
    """
    alone, placed, pinned = _results(found, goal)
    subject = f"with goal: {goal}"
    changes = _changes(alone, placed)
    if without_nics and (for_gpus := _changes(*without_nics)) != changes:
        yield from _verdicts(changes, f"{subject}, {NIC_CONDITION}")
        if changes:
            yield SHARED_NICS
        yield from _verdicts(for_gpus, "for GPUs alone")
    else:
        yield from _verdicts(changes, subject)
    yield from machine_notes(machine, found)
    if GOALS[goal] is Strategy.MOST_ALLOCATED and packable_gpus(machine.located):
        yield with_installed_paths(BETWEEN_NODES)
    more = round(placed.measures.unpinned - pinned.measures.unpinned)
    if more and not (pinned.problems or pinned.measures.rejected):
        yield with_installed_paths(
            f"On request, {counted(more, 'container')} can also get exclusive CPUs (nri.mode: exclusive; "
            "see docs/nri.md#limits)."
        )


def machine_notes(machine: Machine, found: Sequence[Compared]) -> Iterator[str]:
    """Yield the properties of the machine that change what the figures of a comparison mean."""
    yield from filter(None, (_remote_nic_note(machine, found), _split_note(machine, found)))


def _remote_nic_note(machine: Machine, found: Sequence[Compared]) -> str:
    """Return a note if pods pair GPUs with NICs, and some GPUs have all NICs on other NUMA nodes; else "".

    The measures excuse such a GPU, because no placement could give it a nearer NIC (``core.state.gpu_nics``).
    So with all NICs on socket 0, a pod on socket 1 counts neither as split nor as lacking a near NIC.
    """
    sites: dict[DeviceKind, set[Site]] = defaultdict(set)
    for located in machine.located.values():
        sites[located.kind].update(located.sites.values())
    nodes = {
        *nodes_of_site(gpu)
        for gpu in sites[DeviceKind.GPU]
        if all(level_between(gpu, nic) is Level.SYS for nic in sites[DeviceKind.NIC])
    }
    if not nodes or not any(one.measures.gpus for one in found):
        return ""
    return with_installed_paths(REMOTE_NICS.format(nodes=ranges(nodes)))


def _split_note(machine: Machine, found: Sequence[Compared]) -> str:
    """Return a note that splits matter little on this machine, or "" if the note does not apply.

    The note applies if some containers are split, and NVLink or XGMI connects every pair of GPUs. Traffic
    between the GPUs then bypasses the CPU sockets.
    """
    linked = [
        len(machine.links.get(resource, ())) == comb(len(machine.devices[resource]), 2)
        for resource in packable_gpus(machine.located)
    ]
    has_splits = any(one.measures.split for one in found)
    return with_installed_paths(ALL_LINKED) if has_splits and linked and all(linked) else ""


def _results(found: Sequence[Compared], goal: str) -> list[Compared]:
    by_setting = {compared.setting: compared for compared in found}
    return [by_setting[setting] for setting in settings_of(goal)]


def _verdicts(changes: Sequence[_Change], subject: str) -> Iterator[str]:
    if not changes:
        yield f"No gain {subject}, on this one node."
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
    # Compare the imbalance only for ``spread``, because ``pack`` fills the NUMA nodes unevenly on purpose.
    if placed.setting.strategy is Strategy.LEAST_ALLOCATED:
        for resource, before in alone.measures.imbalance.items():
            after = placed.measures.imbalance.get(resource, 0)
            changes.append(_Change(f"Imbalance of {resource}", round(before), round(after), " %"))
    return [change for change in changes if change.before != change.after]


def picture(scenario: Scenario, found: Sequence[Compared], *, goal: str, colour: bool) -> str:
    """Draw a typical run without numaplace beside a run with the goal.

    Return an empty string if no device has a NUMA node.
    """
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
    """Return the pod that holds each device, by NUMA node and resource.

    The devices keep their order in the scenario, so that a GPU is usually drawn above its nearest NIC.
    """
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
