"""A policy's merge for callers that need the chosen hint, but not the candidates that lose."""

from __future__ import annotations

from math import prod

from numaplace.engine.fast_merge import Limits, fast_merge
from numaplace.engine.merge import ProvidersHints, ResourceHints, filter_providers_hints, merge
from numaplace.engine.options import PolicyName, PolicyOptions
from numaplace.engine.policy import POLICIES, PolicyResult
from numaplace.model.topology import NumaTopology

LIMITS = Limits(pairs=256 * 256)
"""Exact for up to 8 NUMA nodes. With more, only the scores of non-preferred masks are approximate."""
FEW_COMBINATIONS = 8
"""Up to this number the plain merge is the faster one."""


def quick_merge(
    policy: PolicyName, hints: ProvidersHints, topology: NumaTopology, options: PolicyOptions
) -> PolicyResult:
    """Merge the preferred hints first: a preferred result beats all others, and nearly always exists."""
    if policy is PolicyName.SINGLE_NUMA_NODE:
        return POLICIES[policy].merge(hints, topology, options)
    filtered = filter_providers_hints(hints)
    preferred = [
        ResourceHints(entry.resource, tuple([hint for hint in entry.hints if hint.preferred]))
        for entry in filtered
    ]
    if prod(len(entry.hints) for entry in preferred) <= FEW_COMBINATIONS:
        merged = merge(preferred, topology=topology, policy=policy, options=options)
    else:
        merged = fast_merge(preferred, topology=topology, policy=policy, options=options, limits=LIMITS)
    if not merged.hint.preferred:
        merged = fast_merge(filtered, topology=topology, policy=policy, options=options, limits=LIMITS)
    admit = merged.hint.preferred or policy is PolicyName.BEST_EFFORT
    return PolicyResult(merged.hint, admit=admit, selection=merged.selection)
