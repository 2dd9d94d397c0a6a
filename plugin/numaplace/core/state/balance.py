"""Decides when to warn of an uneven node under the goal ``spread``, because running pods never move.

The imbalance of a resource is the gap between the used shares of its fullest and its emptiest NUMA node, in
percentage points (``measures.Measures.imbalance``). ``simulate.rebalancing`` computes a ``Balance``.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import median_low

from numaplace.core.model.names import CPU, PodKey, ResourceName

FAR_PODS, FAR_CPU_POINTS, FAR_DEVICE_POINTS = 2, 50, 75
"""A resource is far from its balance if recreating at least this many pods gains this many points.

Devices get more leeway. They are few, and the strategy evens out only the mean of a pod's resources, so 6 + 2
of 8 + 8 VFs is common on a healthy node.
"""

LOPSIDED_SHARE, LOPSIDED_PODS = 0.8, 3
"""It is also far from it if at least this many pods gain this share of the fullest NUMA node's use.

That finds small pods: eight pods with 2 CPUs on one of two NUMA nodes with 64 CPUs are only 25 points apart.
Deletions alone seldom leave a node in either state (``tests/simulate/test_healthy_histories.py``).
"""

HOLE_SHARE = 0.25
"""The least depth of a hole (``has_hole``), as a share of the imbalance."""

Percents = Mapping[ResourceName, float]


@dataclass(frozen=True, slots=True)
class Balance:
    """The imbalance of each spread resource that is in use.

    - ``now`` is that of the running pods, and ``fullest`` the used share of their fullest NUMA node.
    - ``goal`` is the imbalance if the goal had placed these pods. It is empty if that is unknown.
    - ``after`` is the imbalance once ``pods`` have been recreated, one at a time and in this order.
    - ``problem`` is a clause that says why ``goal`` is unknown, or why new pods would not be spread now.
    - ``with_holes`` are the resources that get no warning, because ended pods explain them (``has_hole``).
    """

    now: Percents
    fullest: Percents
    goal: Percents = frozendict()
    after: Percents = frozendict()
    pods: tuple[PodKey, ...] = ()
    problem: str = ""
    with_holes: frozenset[ResourceName] = frozenset()

    @property
    def may_be_far(self) -> bool:
        """Whether ``far`` could name a resource after a replay."""
        least = {name: min(_far_points(name), LOPSIDED_SHARE * one) for name, one in self.fullest.items()}
        return any(gap >= least[name] for name, gap in self.now.items() if name not in self.with_holes)

    @property
    def far(self) -> tuple[ResourceName, ...]:
        """The resources that are worth a warning. Only a gain that the named pods achieve counts."""
        names = (name for name in self.goal if name not in self.with_holes)
        gains = {name: self.now[name] - max(self.goal[name], self.after[name]) for name in names}
        return tuple(
            name
            for name, gain in gains.items()
            if (len(self.pods) >= FAR_PODS and gain >= _far_points(name))
            or (len(self.pods) >= LOPSIDED_PODS and gain >= LOPSIDED_SHARE * self.fullest[name])
        )


def has_hole(shares: Sequence[float]) -> bool:
    """Return whether one of many NUMA nodes is much emptier than a later one, and the pods are not piled up.

    ``shares`` are in the order of the NUMA nodes. Pods that miss the goal fill them in that order, as in
    100 + 100 + 40 + 0. Pods that end leave holes anywhere, as in 90 + 10 + 100 + 90, and new pods fill those.
    With more than two NUMA nodes, a healthy node that runs Jobs often has a hole.
    """
    is_piled = shares[-1] == 0 or median_low(shares) == 0
    depth = max(max(shares[number:]) - share for number, share in enumerate(shares))
    return len(shares) > 2 and not is_piled and depth > HOLE_SHARE * (max(shares) - min(shares))


def _far_points(resource: ResourceName) -> int:
    return FAR_CPU_POINTS if resource == CPU else FAR_DEVICE_POINTS
