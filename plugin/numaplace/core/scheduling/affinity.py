"""The preferred node affinity that matches the fit labels. The chart's policy computes the same in CEL."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from numaplace.core.model.names import CPU, MARKER
from numaplace.core.model.pod import Pod
from numaplace.core.scheduling.keys import (
    CPUS_BESIDE,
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
    """A preferred scheduling term. A node matches if each label has at least its value."""

    weight: int
    at_least: Mapping[str, int]


def preferred_terms(pod: Pod, *, pack: bool) -> tuple[Term, ...]:
    """Return the pod's terms; with ``pack`` they also prefer NUMA nodes that are in use.

    Each resource has its own terms, so a resource that no node has labels for does not void the others. Room
    for one resource outweighs the leftovers of all others. A pod without devices gets a term only if it has
    the marker: otherwise the term would draw it to the nodes with devices.
    """
    request = labelled_request(pod)
    cpus = min(request.pop(CPU, 0), MAX_CPUS)
    if not request:
        return (Term(1, {FREE_CPUS: cpus}),) if cpus and pod.effective_limits.get(MARKER) else ()
    resources = sorted(request)[:MAX_POD_RESOURCES]
    terms = []
    for resource in resources:
        count = min(request[resource], MAX_DEVICES)
        beside = CPUS_BESIDE[max(step for step in CPUS_BESIDE if step <= count)]
        with_cpus = {key_of(beside, resource): cpus} if cpus else {}
        terms.append(Term(len(resources), {key_of(FREE, resource): count, **with_cpus}))
        if pack:
            terms.append(Term(1, {key_of(LEFTOVER, resource): count, **with_cpus}))
    return tuple(terms)
