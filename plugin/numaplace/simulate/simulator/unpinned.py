"""Finds a scenario's databases that their sidecars keep from exclusive CPUs.

``core.pinning.label_hints`` has the rule, by which ``doctor`` names the same pods on a real node.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL, REQUIREMENT, qualifies, under_nri
from numaplace.core.model.pod import Pod
from numaplace.core.model.text import listed
from numaplace.core.pinning.label_hints import FEWEST_CPUS, LabelHint, label_hint
from numaplace.simulate.scenario.not_applied import MOST_NAMED
from numaplace.simulate.scenario.records import Create, Scenario

_REMEDIES = {
    LabelHint.MISSING: f'Under nri.mode: exclusive, the label {EXCLUSIVE_LABEL}: "true" pins it',
    LabelHint.INEFFECTIVE: f"The label {EXCLUSIVE_LABEL} needs {REQUIREMENT}",
}


def unpinned_databases(pods: Iterable[Pod]) -> int:
    """Count the containers that lack only the label."""
    return sum(
        qualifies(one) and one.whole_cpus >= FEWEST_CPUS
        for pod in pods
        if (hint := _hint(pod)) and hint[0] is LabelHint.MISSING
        for one in pod.containers
    )


def label_notes(scenario: Scenario) -> Iterator[str]:
    """Yield a note for each group of new pods whose label is missing or has no effect, for the same cause."""
    names: defaultdict[tuple[LabelHint, str], list[str]] = defaultdict(list)
    for step in scenario.steps:
        if isinstance(step, Create) and (hint := _hint(step.pod)):
            names[hint].append(step.pod.name)
    for (kind, clause), pods in names.items():
        named = listed(dict.fromkeys(pods), most=MOST_NAMED)
        yield f"not pinning {named}: the pod {clause}. {_REMEDIES[kind]}"


def _hint(pod: Pod) -> tuple[LabelHint, str] | None:
    return label_hint(pod, running=under_nri(pod))
