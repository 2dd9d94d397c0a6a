"""The NUMA topology of a node."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from itertools import groupby

from numaplace.core.model.mask import mask_of

LOCAL_DISTANCE = 10
REMOTE_DISTANCE = 20


@dataclass(frozen=True)
class NumaTopology:
    """NUMA node ids (ascending, possibly sparse), their CPUs and their distances.

    ``distances[a][b]`` is the firmware's relative distance (10 = local). A missing entry reads as
    10 on the diagonal and 20 elsewhere.
    """

    nodes: tuple[int, ...]
    cpus: Mapping[int, frozenset[int]] = field(default_factory=dict)
    distances: Mapping[int, Mapping[int, int]] = field(default_factory=dict)

    @property
    def mask(self) -> int:
        """The mask of all NUMA nodes (the kubelet's default affinity)."""
        return mask_of(self.nodes)

    def distance(self, a: int, b: int) -> int:
        return self.distances.get(a, {}).get(b, LOCAL_DISTANCE if a == b else REMOTE_DISTANCE)

    @cached_property
    def neighborhoods(self) -> Mapping[int, tuple[str, ...]]:
        """Name the nested groups around each NUMA node, such as its socket; the widest first.

        Each distance of the machine forms groups: two NUMA nodes are in one group if a chain of NUMA nodes
        connects them in which no step is longer than that distance.
        """
        pairs = sorted((self.distance(a, b), a, b) for a in self.nodes for b in self.nodes if a < b)
        group = {node: node for node in self.nodes}
        found: dict[int, tuple[str, ...]] = dict.fromkeys(self.nodes, ())
        for _, steps in groupby(pairs, key=lambda pair: pair[0]):
            before = group
            for _, a, b in steps:
                if group[a] != group[b]:
                    group = {node: group[a] if one == group[b] else one for node, one in group.items()}
            if group is not before and len(set(group.values())) > 1:
                found = {node: (f"around {group[node]}", *inner) for node, inner in found.items()}
        return found

    def node_of_cpu(self) -> dict[int, int]:
        return {cpu: node for node, cpus in self.cpus.items() for cpu in cpus}
