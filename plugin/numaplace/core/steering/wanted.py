"""Chooses the NUMA nodes to which a request is steered.

This is the choice of a kubelet with KEP-6007, with one exception. A NUMA node without CPUs has slow memory,
as with CXL, or the memory of a GPU. It is usually the emptiest, so the KEP's ``least-allocated`` gives it to
a database with 3.5 CPUs, whose memory alone is aligned. Steering leads a request to such a NUMA node only if
the kubelet alone would choose it.
"""

from __future__ import annotations

from collections.abc import Callable

from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.merge import ProvidersHints
from numaplace.core.topology_manager.policy import PolicyResult


def wanted_result(
    hints: ProvidersHints,
    topology: NumaTopology,
    *,
    stock: Callable[[], PolicyResult],
    by_strategy: Callable[[ProvidersHints], PolicyResult],
) -> PolicyResult:
    """Return the strategy's choice. ``stock`` returns the result of the kubelet alone for the same hints."""
    if not topology.without_cpus:
        return by_strategy(hints)
    alone = stock()
    if not alone.preferred:
        # Such a request is never steered. Fewer hints could change the rank of non-preferred candidates.
        return alone
    avoided = topology.without_cpus_outside(alone.hint.mask)
    allowed = [
        {
            name: some and [one for one in some if not (one.mask or 0) & avoided]
            for name, some in found.items()
        }
        for found in hints
    ]
    return by_strategy(allowed)
