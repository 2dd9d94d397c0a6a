"""Models the scheduler's NodeResourcesFit, NodeAffinity and default spreading, with the product's terms."""

import math
import random
from collections.abc import Collection, Mapping, Sequence
from enum import StrEnum

from numaplace.core.model.names import CPU, ResourceName
from numaplace.core.scheduling.affinity import preferred_terms, score
from numaplace.core.scheduling.choice import Choice
from numaplace.core.scheduling.request import request_of

from study.play import pod_of
from study.worlds import World

AFFINITY_WEIGHT = SPREADING_WEIGHT = 2
"""Of NodeAffinity and PodTopologySpread. NodeResourcesFit has 1, and all score from 0 to 100."""
NODE_SKEW, ZONE_SKEW = 3, 5
"""The ``maxSkew`` of the scheduler's default constraints."""

Shape = tuple[tuple[ResourceName, int], ...]
"""A pod's request."""
Labels = frozenset[tuple[str, str]]
_Appearance = tuple[tuple[int, ...], Labels]
"""The scheduler's view of a node: its free sums, in the order of ``World.capacity``, and its labels."""


class Scoring(StrEnum):
    """The strategy of NodeResourcesFit."""

    DEFAULT = "default"
    MOST_ALLOCATED = "MostAllocated"


class _Group:
    """The nodes that have one appearance, and its scores for each request."""

    def __init__(self, appearance: _Appearance) -> None:
        self.appearance = appearance
        self.nodes: list[int] = []
        self.scores: dict[tuple[Shape, Choice], tuple[int, int] | None] = {}


class Scheduler:
    """Chooses among numbered nodes. A replay has millions of choices, so equal nodes are scored together."""

    def __init__(self, world: World, scoring: Scoring, *, seed: int) -> None:
        self._world, self._scoring = world, scoring
        self._random = random.Random(seed)  # noqa: S311 - a repeatable run is wanted
        self._groups: dict[_Appearance, _Group] = {}
        self._occupied: list[_Group] = []
        self._group_of: dict[int, _Group] = {}

    def see(self, node: int, *, free: tuple[int, ...], labels: Labels) -> None:
        """Add or update a node."""
        if before := self._group_of.get(node):
            before.nodes.remove(node)
            if not before.nodes:
                self._occupied.remove(before)
        appearance = (free, labels)
        group = self._groups.get(appearance) or self._groups.setdefault(appearance, _Group(appearance))
        if not group.nodes:
            self._occupied.append(group)
        group.nodes.append(node)
        self._group_of[node] = group

    def choose(
        self, shape: Shape, choice: Choice, *, excluded: Collection[int], siblings: Mapping[int, int]
    ) -> int | None:
        """Return a random one of the best nodes whose sums fit.

        ``siblings`` has the number of replicas on each node, if the default spreading applies to the pod.
        """
        fitting: list[tuple[int, int, Sequence[int]]] = []
        most_preferred = 1
        for group in self._occupied:
            try:
                scores = group.scores[shape, choice]
            except KeyError:
                scores = group.scores[shape, choice] = self._score(group.appearance, shape, choice)
            if scores and (
                nodes := [n for n in group.nodes if n not in excluded] if excluded else group.nodes
            ):
                fitting.append((*scores, nodes))
                most_preferred = max(most_preferred, scores[1])
        if siblings and fitting:
            spreading = _spreading([node for *_, nodes in fitting for node in nodes], siblings)
            fitting = [
                (fit + SPREADING_WEIGHT * spreading[node], preference, [node])
                for fit, preference, nodes in fitting
                for node in nodes
            ]
        best: list[int] = []
        best_total = 0
        for fit, preference, candidates in fitting:
            total = fit + AFFINITY_WEIGHT * (100 * preference // most_preferred)
            if total > best_total:
                best, best_total = [], total
            if total == best_total:
                best += candidates
        return self._random.choice(best) if best else None

    def _score(self, appearance: _Appearance, shape: Shape, choice: Choice) -> tuple[int, int] | None:
        """Return the scores of NodeResourcesFit and NodeAffinity, or ``None`` if the pod does not fit.

        Pods without CPUs request them in step with devices.
        """
        world, amounts, (sums, labels) = self._world, dict(shape), appearance
        free = dict(zip(world.capacity, sums, strict=True))
        if any(free[name] < amount for name, amount in shape):
            return None
        scored = CPU if CPU in amounts else world.device
        idle = 100 * (free[scored] - amounts[scored]) // (world.nodes * world.capacity[scored])
        fit = idle if self._scoring is Scoring.DEFAULT else 100 - idle
        if choice is Choice.NONE:
            return fit, 0
        terms = preferred_terms(request_of(pod_of(0, amounts)), pack=choice is Choice.PACK)
        return fit, score(terms, dict(labels))


def _spreading(nodes: Sequence[int], siblings: Mapping[int, int]) -> dict[int, int]:
    """Follow ``Score`` and ``NormalizeScore`` of PodTopologySpread, for nodes of one zone."""

    def penalty(pods: int, *, domains: int, max_skew: int) -> float:
        return pods * math.log(domains + 2) + max_skew - 1

    of_zone = penalty(sum(siblings.values()), domains=1, max_skew=ZONE_SKEW)
    penalties = {
        node: round(of_zone + penalty(siblings.get(node, 0), domains=len(nodes), max_skew=NODE_SKEW))
        for node in nodes
    }
    lowest, highest = min(penalties.values()), max(penalties.values())
    return {node: 100 * (highest + lowest - own) // highest for node, own in penalties.items()}
