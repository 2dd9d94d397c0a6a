"""Utilization scores (KEP-6007, "Topology Hint Score Plumbing" and "Per-Resource Weights").

A score is the allocated share of the allocatable amount, as a whole percentage from 1 to 100. An empty NUMA
node scores 1, so that 0 can mean "no score". Hints without a score are left out of averages, where they would
make a NUMA node look emptier than it is.
"""

from collections.abc import Iterable

from numaplace.core.model.names import ResourceName
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.weights import Weights

UNSCORED = 0


def utilization_score(allocatable: int, assigned: int) -> int:
    """Return how full a NUMA node set is: 1 to 100, or 0 where nothing is allocatable.

    Both arguments must have the same unit: exclusive CPUs, bytes or devices.
    """
    if allocatable <= 0:
        return UNSCORED
    return max(1, assigned * 100 // allocatable)


def weighted_mean(scores: Iterable[tuple[int, int]]) -> int:
    """Return the weighted mean of (score, weight) pairs, rounded down; 0 if the weights add up to 0."""
    total = applied = 0
    for score, weight in scores:
        total += weight * score
        applied += weight
    return total // applied if applied else UNSCORED


def aggregate(scored: Iterable[tuple[ResourceName, Hint]], weights: Weights) -> int:
    """Return the weighted mean of the hints' scores, rounded down; 0 if none of them counts.

    A hint counts if it has an affinity, a score above 0 and a weight above 0. The divisor is the sum of these
    hints' weights. So only the ratios of the weights matter, and the result lies between the lowest and the
    highest score.
    """
    return weighted_mean(
        (hint.score, weights.of(resource))
        for resource, hint in scored
        if hint.mask is not None and hint.score > 0
    )
