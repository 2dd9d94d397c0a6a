"""Warns if a strategy *separates* a pod, that is, puts its containers on different NUMA nodes.

Under the Topology Manager scope ``container``, the strategy (KEP-6007) is applied to each container
separately. A pod's first container makes its NUMA node more allocated, so the strategy ``least-allocated``
sends the second container to another NUMA node. That is unwanted if the two containers share hugepages, for
example.
"""

from collections.abc import Iterator, Sequence

from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import Strategy
from numaplace.core.model.scope_advice import pod_scope_advice
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.records import Enforcement, Scenario
from numaplace.simulate.simulator.comparison import Compared, Setting, compare, settings_for, with_setting
from numaplace.util.manual import with_installed_paths

BASELINE_RUNS = 10
"""The number of runs without numaplace under the policy ``none``, where the kubelet takes random devices."""


def separation_notes(scenario: Scenario, separated: float, *, seed: int) -> Iterator[str]:
    """Yield a note if the scenario separates more pods than the kubelet alone does.

    ``separated`` is the scenario's number of pods whose containers are on different NUMA nodes.
    """
    if not separated or scenario.enforcement is Enforcement.OFF:
        return
    runs = BASELINE_RUNS if scenario.kubelet.policy is PolicyName.NONE else 1
    (alone,) = compare(scenario, [Setting(Enforcement.OFF)], runs=runs, seed=seed)
    if separated > alone.separated and (remedy := _remedy(scenario)):
        yield _note("the goal", separated, alone=alone.separated, remedy=remedy)


def compared_separation_notes(scenario: Scenario, found: Sequence[Compared]) -> Iterator[str]:
    """Yield notes about the compared settings that separate more pods than the kubelet alone does.

    Each note advises a remedy. If several settings have the same remedy, only the first setting gets a note.

    If the scenario has a strategy, the settings with a different strategy are ignored.
    """
    separated = {one.setting: one.separated for one in found}
    alone = separated[Setting(Enforcement.OFF)]
    notes: dict[str, str] = {}
    for setting in settings_for(scenario):
        is_wanted = scenario.placement.strategy in (Strategy.NONE, setting.strategy)
        if is_wanted and separated[setting] > alone and (remedy := _remedy(with_setting(scenario, setting))):
            subject = f'the setting "{setting.title}"'
            notes.setdefault(remedy, _note(subject, separated[setting], alone=alone, remedy=remedy))
    yield from notes.values()


def _note(subject: str, separated: float, *, alone: float, remedy: str) -> str:
    pods = f"{round(separated, 2):g} {'pod' if separated == 1 else 'pods'}"
    return with_installed_paths(
        f"{subject} puts the containers of {pods} on different NUMA nodes, against {round(alone, 2):g} "
        f"without numaplace. To keep them together, {remedy}"
    )


def _remedy(scenario: Scenario) -> str:
    """Return advice on how to align whole pods.

    It is empty if the scope is ``pod`` already. Containers are then separated only because the pod is too
    large for one NUMA node.
    """
    nri = scenario.enforcement is Enforcement.NRI
    settings = scenario.placement if nri else scenario.kubelet
    advice = pod_scope_advice(single_numa_node=settings.policy is PolicyName.SINGLE_NUMA_NODE, nri=nri)
    if settings.policy is PolicyName.NONE:
        return f"{advice}, with an aligning topologyManagerPolicy"
    return "" if settings.scope is Scope.POD else advice
