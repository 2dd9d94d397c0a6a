"""Checks the result of the goal ``spread``, whatever has kept pods from following it."""

from collections.abc import Iterator

from numaplace.core.model.marker import OPT_OUT
from numaplace.core.model.text import counted
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding


def balance(facts: Facts) -> Iterator[Finding]:
    found = facts.balance
    if found is None:
        return
    if not found.goal:
        yield Finding.unknown(
            "balance-unknown", "the balance of the NUMA nodes was not checked", found.problem
        )
    elif found.far:
        gaps = "; ".join(
            f"{name}: imbalance {found.now[name]:.0f} %, with the goal {found.goal[name]:.0f} %"
            for name in found.far
        )
        yield Finding.warning(
            "pods-not-spread",
            "the running pods are far less evenly spread over the NUMA nodes than the goal would place them",
            f"{gaps}. Pods to recreate: {', '.join(map('/'.join, found.pods))}",
            f"fix any warning about steering or NRI. Then recreate these {counted(len(found.pods), 'pod')}, "
            f"one at a time and in this order. To exclude a pod from this check, label it {OPT_OUT}",
        )
