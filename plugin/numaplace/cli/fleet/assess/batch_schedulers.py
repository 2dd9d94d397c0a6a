"""The advice that ``numaplace assess`` prints for users of the batch schedulers KAI, Kueue and Volcano.

These schedulers need extra settings to avoid the nodes on which a pod would be split. A pod is *split* if it
spans more NUMA nodes than it needs.
"""

from collections.abc import Collection

from numaplace.core.scheduling.batch import BatchScheduler
from numaplace.core.scheduling.choice import CHOICE_LABEL, Choice
from numaplace.util.manual import with_installed_paths

_RECIPES = {
    BatchScheduler.KAI: "KAI schedules pods here. It needs NodeResourceTopology objects and its numa plugin "
    "to avoid nodes that split a pod.",
    BatchScheduler.KUEUE: "Kueue admits pods here. If it uses topology-aware scheduling, it needs a feature "
    "gate, and you must add numaplace's node affinity to each Job.",
    BatchScheduler.VOLCANO: "Volcano schedules pods here. They prefer the fullest nodes only if they have "
    f"the label {CHOICE_LABEL}: {Choice.PACK}.",
}


def recipes_text(schedulers: Collection[str]) -> str:
    """Return a line of advice for each of these schedulers that numaplace knows.

    numaplace cannot read a scheduler's settings, so the user may have followed the advice already.
    """
    lines = [text for scheduler, text in _RECIPES.items() if scheduler in schedulers]
    if lines:
        lines.append("Unless you have done so, follow docs/scheduler.md#batch-schedulers.")
    return with_installed_paths("\n".join(lines))
