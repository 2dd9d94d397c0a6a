"""The preferred node affinity that matches the fit labels. The chart's policy computes the same in CEL."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from numaplace.core.model.names import CPU, MARKER
from numaplace.core.model.pod import Pod
from numaplace.core.scheduling.keys import (
    CPUS_BESIDE,
    FEWEST_CPUS,
    FREE,
    FREE_CPUS,
    LEFTOVER,
    MAX_CPUS,
    MAX_DEVICES,
    key_of,
)
from numaplace.core.scheduling.request import labelled_request

MAX_POD_RESOURCES = 4
"""A pod's further device resources, in the order of their names, get no terms."""


@dataclass(frozen=True, slots=True)
class Term:
    """A preferred scheduling term. A node matches if its labels have at least, or exactly, these values."""

    weight: int
    at_least: Mapping[str, int]
    exactly: Mapping[str, int] = field(default_factory=dict)


def preferred_terms(pod: Pod, *, pack: bool) -> tuple[Term, ...]:
    """Return the pod's terms; with ``pack`` they also prefer NUMA nodes that are in use.

    Each resource has its own terms, so a resource that no node has labels for does not void the others. Room
    for one resource outweighs the further terms of all others. A pod without devices gets a term only if it
    has the marker: otherwise the term would draw it to the nodes with devices.

    In a burst the labels are stale, and the scheduler knows only each node's sums. So a pod with CPUs also
    prefers an exact fit, which leaves no remainders that add up to false room, and without ``pack`` a NUMA
    node with room for a second such pod.
    """
    request = labelled_request(pod)
    cpus = min(request.pop(CPU, 0), MAX_CPUS)
    if not request:
        return (Term(1, {FREE_CPUS: cpus}),) if cpus and pod.effective_limits.get(MARKER) else ()
    resources = sorted(request)[:MAX_POD_RESOURCES]
    weight = 1 + (len(resources) - 1) * (4 if cpus else 1)
    terms = []
    for resource in resources:
        count = min(request[resource], MAX_DEVICES)
        free, beside = key_of(FREE, resource), key_of(CPUS_BESIDE[_step(count)], resource)
        with_cpus = {beside: cpus} if cpus else {}
        room = {free: count, **with_cpus}
        terms.append(Term(weight, room))
        if pack:
            terms.append(Term(1, {key_of(LEFTOVER, resource): count, **with_cpus}))
        elif cpus:
            for_two = key_of(CPUS_BESIDE[_step(2 * count)], resource)
            terms.append(Term(1, {free: count, for_two: min(2 * cpus, MAX_CPUS)}))
        if cpus:
            exact = {free: count, beside: cpus, key_of(FEWEST_CPUS[_step(count)], resource): cpus}
            terms += (Term(1, room, {key: amount}) for key, amount in exact.items())
    return tuple(terms)


def _step(count: int) -> int:
    return max(step for step in CPUS_BESIDE if step <= count)
