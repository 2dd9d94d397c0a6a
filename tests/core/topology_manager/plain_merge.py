"""The reference for the merge: kubelet 1.37's, which tries every combination of one hint per resource."""

from collections.abc import Sequence
from itertools import product

from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.merge import (
    Merged,
    ResourceHints,
    max_of_min_affinity_counts,
    merge_permutation,
)
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.select import select


def plain_merge(
    filtered: Sequence[ResourceHints], *, topology: NumaTopology, policy: str, options: PolicyOptions
) -> Merged:
    """Return the best merged hint; all nodes, not preferred, if no combination has a common node."""
    resources = [entry.resource for entry in filtered]
    selection = select(
        (
            merge_permutation(topology.mask, resources, hints, weights=options.weights)
            for hints in product(*(entry.hints for entry in filtered))
        ),
        topology=topology,
        policy=policy,
        options=options,
        best_non_preferred=max_of_min_affinity_counts(filtered),
    )
    if selection is None:
        return Merged(Hint(topology.mask, preferred=False), None)
    return Merged(selection.chosen, selection)
