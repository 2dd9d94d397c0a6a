"""Combinations of the providers' hints, one hint per resource. Follows kubelet ``policy.go``.

The kubelet iterates over a provider's resources in Go's random map order. Here they are sorted by name, so
that equal hints always merge to equal results. The order matters only if several merged hints have the same
mask, because the comparison keeps the first of them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from numaplace.core.model.names import ResourceName
from numaplace.core.topology_manager.hint import ANY_NODE, NO_NODE, Hint, preferred_of
from numaplace.core.topology_manager.score import UNSCORED, aggregate
from numaplace.core.topology_manager.select import Selection
from numaplace.core.topology_manager.weights import Weights

ProvidersHints = Sequence[Mapping[ResourceName, Sequence[Hint] | None]]
"""Per provider, the hints of each resource; ``None`` for a resource means no preference."""

NO_RESOURCE = ResourceName("")


@dataclass(frozen=True, slots=True)
class ResourceHints:
    """The hints of one resource. ``resource`` is empty if the provider named no resource."""

    resource: ResourceName
    hints: Sequence[Hint]


@dataclass(frozen=True, slots=True)
class Merged:
    """A merged hint and how it was selected. ``selection`` is ``None`` if no hints have a node in common."""

    hint: Hint
    selection: Selection | None


def aligned_resources(hints: ProvidersHints) -> list[ResourceName]:
    """Return the device resources that have topology. The device manager's hints are ``hints[0]``."""
    return [name for name, offered in hints[0].items() if offered is not None]


def filter_providers_hints(providers_hints: ProvidersHints) -> tuple[ResourceHints, ...]:
    """Flatten the providers' hints to one entry per resource (``filterProvidersHints``).

    A provider without resources has no preference. The same is true of a resource whose hints are ``None``.
    Both get a preferred hint that accepts any NUMA node. A resource with an empty list of hints cannot be
    allocated. Its hint also accepts any NUMA node, but is not preferred.
    """
    flat: list[ResourceHints] = []
    for provider in providers_hints:
        if not provider:
            flat.append(ResourceHints(NO_RESOURCE, (ANY_NODE,)))
        for resource in sorted(provider):
            hints = provider[resource]
            offered = (ANY_NODE,) if hints is None else hints or (NO_NODE,)
            flat.append(ResourceHints(resource, offered))
    return tuple(flat)


def max_of_min_affinity_counts(filtered: Sequence[ResourceHints]) -> int:
    """Return the number of NUMA nodes that the most demanding resource needs (``maxOfMinAffinityCounts``).

    Each resource needs as many NUMA nodes as its narrowest hint has. The result is the largest of these
    numbers, or 0 if no hint has a mask.
    """
    narrowest = (
        min((hint.mask.bit_count() for hint in entry.hints if hint.mask is not None), default=0)
        for entry in filtered
    )
    return max(narrowest, default=0)


def merge_permutation(
    default_mask: int, resources: Sequence[ResourceName], hints: Sequence[Hint], *, weights: Weights
) -> Hint:
    """Merge one hint of each resource (``mergePermutation``, with the aggregated score).

    The mask is the intersection within ``default_mask``. The result is preferred if all hints are preferred
    and all their masks are equal. ``resources`` names the resource of each hint, which determines its weight.
    """
    merged, first, preferred = default_mask, None, True
    for hint in hints:
        preferred = preferred and hint.preferred
        if hint.mask is not None:
            first = hint.mask if first is None else first
            preferred = preferred and hint.mask == first
            merged &= hint.mask
    score = aggregate(zip(resources, hints, strict=True), weights) if merged else UNSCORED
    return Hint(merged, preferred, score)


def merge_preferred(filtered: Sequence[ResourceHints], default_mask: int, weights: Weights) -> list[Hint]:
    """Return the merged hints that are preferred and not empty, in the order of their combinations."""
    combinations: list[tuple[int | None, tuple[Hint, ...]]] = [(None, ())]
    for entry in filtered:
        preferred = preferred_of(entry.hints)
        agreeing = _agreeing(preferred)
        combinations = [
            (hint.mask if mask is None else mask, (*hints, hint))
            for mask, hints in combinations
            for hint in (preferred if mask is None else agreeing.get(mask, agreeing[None]))
        ]
    resources = [entry.resource for entry in filtered]
    merged = (merge_permutation(default_mask, resources, hints, weights=weights) for _, hints in combinations)
    return [hint for hint in merged if hint.mask]


def _agreeing(hints: Sequence[Hint]) -> dict[int | None, list[Hint]]:
    """Return, for each mask, the hints that have that mask or no mask at all, in their original order."""
    agreeing: dict[int | None, list[Hint]] = {hint.mask: [] for hint in (ANY_NODE, *hints)}
    for hint in hints:
        for mask in agreeing if hint.mask is None else (hint.mask,):
            agreeing[mask].append(hint)
    return agreeing
