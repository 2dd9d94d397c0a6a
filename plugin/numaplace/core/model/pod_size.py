"""Limits for the pod specs that are kept in memory. Any tenant can create a pod of 1.5 MiB."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from numaplace.core.model.names import Amounts
from numaplace.core.model.pod import Pod

MAX_CONTAINERS = 512
MAX_AMOUNTS = 4096
"""The limit on the number of requests and limits, over all containers of a pod."""

MAX_RESOURCE_NAMES_BYTES = 8 * 1024
"""The limit on the total size of a pod's distinct resource names.

It allows about 100 names. The limit exists because each name slows down the choice of devices.
"""

LARGE_POD_BYTES = 32 * 1024
BUDGET_BYTES = 12 * 1024 * 1024
"""The memory limit for each of two groups of pod specs: those above ``LARGE_POD_BYTES``, and all others.

The groups are counted separately, so that a few large pods cannot displace the ordinary pods.
"""

# The memory that CPython needs for each of these objects, rounded up.
_POD_BYTES, _CONTAINER_BYTES, _ENTRY_BYTES, _NAME_BYTES = 1024, 640, 128, 64


def is_oversized(pod: Pod) -> bool:
    """Return whether the spec is so large that choosing devices for the pod would take too long."""
    return (
        len(pod.in_order) > MAX_CONTAINERS
        or sum(map(len, _amounts(pod))) > MAX_AMOUNTS
        or sum(_NAME_BYTES + len(name) for name in set().union(*_amounts(pod))) > MAX_RESOURCE_NAMES_BYTES
    )


def size_bytes(pod: Pod) -> int:
    """Estimate the memory that the spec takes."""
    texts = (
        *(name for amounts in _amounts(pod) for name in amounts),
        *(container.name for container in pod.in_order),
        *(text for ref in pod.claims for text in (ref.claim, ref.request, ref.container)),
        *pod.annotations.values(),
        *filter(None, [pod.controller]),
    )
    return (
        _POD_BYTES
        + _CONTAINER_BYTES * len(pod.in_order)
        + sum(_ENTRY_BYTES + len(text) * (1 if text.isascii() else 4) for text in texts)
    )


def _amounts(pod: Pod) -> Iterator[Amounts]:
    yield from (pod.pod_requests, pod.overhead)
    for container in pod.in_order:
        yield from (container.requests, container.limits)


@dataclass(slots=True)
class SpecBudget:
    """Counts the bytes of a collection of pod specs, such as one list of pods, against ``BUDGET_BYTES``."""

    _taken: dict[bool, int] = field(default_factory=lambda: {False: 0, True: 0})

    def take(self, size: int) -> bool:
        """Count a spec of this size if it fits; return whether it does."""
        large = size > LARGE_POD_BYTES
        fits = self._taken[large] + size <= BUDGET_BYTES
        if fits:
            self._taken[large] += size
        return fits
