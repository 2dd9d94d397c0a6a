"""Computes the distance between the NUMA nodes of an affinity mask. Follows kubelet ``numa_info.go``."""

from numaplace.core.model.mask import nodes_of
from numaplace.core.model.topology import NumaTopology


def average_distance(topology: NumaTopology, mask: int) -> float:
    """Return the mean distance over all ordered pairs of the mask's NUMA nodes (``CalculateAverageFor``).

    The pair of each NUMA node with itself is included. The result is 0 for the empty mask. As in the kubelet,
    the sum is a whole number and only the final division is rounded. So two masks tie here exactly when they
    tie in the kubelet.
    """
    nodes = nodes_of(mask)
    if not nodes:
        return 0.0
    total = sum(topology.distance(a, b) for a in nodes for b in nodes)
    return total / (len(nodes) * len(nodes))
