"""Finds the running pods whose owners probably expect exclusive CPUs, or none, and get the opposite."""

from enum import StrEnum

from numaplace.core.managers.cpu.static import pod_exclusive_cpus
from numaplace.core.model.exclusive_label import qualifies, under_nri, why_not_guaranteed
from numaplace.core.model.pod import Pod
from numaplace.core.model.text import listed

FEWEST_CPUS = 2
"""A container with one CPU gains little from a cpuset, and its threads could no longer run side by side."""
MOST_CAUSES = 3


class LabelHint(StrEnum):
    """How a pod's ``EXCLUSIVE_LABEL`` differs from what it needs."""

    MISSING = "missing"
    """The pod may be a database, and only its other containers keep it from being pinned."""
    INEFFECTIVE = "ineffective"
    """The pod has the label ``true``, but no container qualifies."""
    CHANGED = "changed"
    """The label has changed since the pod's start, and a new pod would get other CPUs."""


def label_hint(spec: Pod, *, running: Pod) -> tuple[LabelHint, str] | None:
    """Return a hint, with a clause that follows the pod's name.

    ``spec`` has the label's present value. ``running`` is that pod with the value of its start applied.
    """
    has, would_get = pod_exclusive_cpus(running), pod_exclusive_cpus(under_nri(spec))
    if has != would_get:
        return (
            LabelHint.CHANGED,
            f"started with a label for {has} exclusive CPUs, and now has one for {would_get}",
        )
    if has or spec.wants_exclusive is False:
        return None
    if spec.wants_exclusive:
        return LabelHint.INEFFECTIVE, "has no container that qualifies"
    databases = [
        one.name
        for one in spec.containers
        if qualifies(one) and one.whole_cpus >= FEWEST_CPUS and not why_not_guaranteed(one)
    ]
    if not (spec.is_stateful and databases):
        return None
    causes = list(filter(None, map(why_not_guaranteed, spec.in_order))) or ["it has pod-level resources"]
    return (
        LabelHint.MISSING,
        f"shares the CPUs of {listed(databases)}, as {' and '.join(causes[:MOST_CAUSES])}",
    )
