"""Searches for a withheld set under which the kubelet puts each request where the strategy prefers.

The *strategy* is the configured NUMA allocation strategy, such as ``most-allocated``. A *withheld set* names,
for each resource, the NUMA nodes whose free devices are published without topology.

The search starts with an empty set. It then looks for a request that the kubelet would put on the wrong NUMA
nodes, that is, not where the strategy prefers. It withholds one of the wrong NUMA nodes for one of that
request's resources, and repeats. The search never withholds a NUMA node on which another request needs that
resource. Each step adds one (resource, NUMA node) pair, which bounds the work. If no pair can be added, no
set exists.

Although the search is greedy, it does not overlook a smaller set that would work. The kubelet picks the first
NUMA mask that all resources prefer, and withholding only removes masks. So any set that works must remove
each wrong mask that the kubelet picks.

However, withholding can turn a mask with more NUMA nodes into a preferred mask. If that harms a request, the
search makes one more attempt, in which it withholds every pair that no request needs. If that fails too, it
gives up.

Finally, the search removes the pairs that are not needed, so that no subset of the result would work.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.model.mask import nodes_of, width
from numaplace.core.model.names import MARKER, MEMORY, ResourceName
from numaplace.core.placement.settings import Headroom
from numaplace.core.prediction.harm import Harm, Prediction
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld
from numaplace.core.prediction.preferred_masks import PreferredMasks
from numaplace.core.prediction.request import Request
from numaplace.core.prediction.state import ManagersState
from numaplace.core.steering.decision import Reason, Refusal

Pair = tuple[ResourceName, int]
"""A resource and the bit of a NUMA node."""


class Outcomes(Protocol):
    """Predicts the kubelet's decision on a request in one state of the node."""

    @property
    def state(self) -> ManagersState: ...

    @property
    def preferred(self) -> PreferredMasks: ...

    def outcome(self, unit: Request, withheld: Withheld, /) -> Prediction:
        """Return the decision of an unmodified kubelet."""

    def wanted(self, unit: Request, /) -> Prediction:
        """Return the strategy's decision (``core.steering.wanted``)."""

    def worse(self, unit: Request, withheld: Withheld, /) -> Harm | None:
        """Return how the request is worse off than with true topology, if it is."""


class Search:
    """One search for a group of requests that share resources.

    Each request in ``units`` gets one decision of the Topology Manager (``Request.units``). ``forecast``
    predicts these decisions for the current state. ``others`` predict them for the node's other possible
    states, in which no request may be harmed either. The NUMA nodes in ``kept`` keep their true topology.
    ``preferring`` is the withheld set that is already published. The search tries its pairs first, because an
    unchanged device list need not be sent.
    """

    def __init__(
        self,
        node: KubeletModel,
        units: Sequence[Request],
        *,
        forecast: Outcomes,
        others: Sequence[Outcomes],
        kept: Withheld,
        headroom: Headroom,
        preferring: Withheld = NOTHING_WITHHELD,
    ) -> None:
        self._node = node
        self._units = units
        self._forecast = forecast
        self._others = others
        self._kept = kept
        self._preferring = preferring
        self._headroom = headroom
        self._steered = {
            unit: tuple(
                one for one, _ in unit.devices if one in node.steerable and one in forecast.state.devices
            )
            for unit in units
        }
        # The marker (the placeholder device, see ``core.steering``) comes last. Withholding it adds hints,
        # and the kubelet must combine each of them with the hints of all other resources.
        self._resources = sorted(set().union(*self._steered.values()), key=lambda one: (one == MARKER, one))
        self._wanted = {unit: forecast.wanted(unit) for unit in units}
        self._needed_nodes = dict.fromkeys(self._resources, 0)
        self._uses: Counter[ResourceName] = Counter()
        for unit in units:
            for resource in self._steered[unit]:
                self._uses[resource] += 1
                self._needed_nodes[resource] |= self._wanted[unit].mask or 0

    @property
    def resources(self) -> frozenset[ResourceName]:
        return frozenset(self._resources)

    def run(self, *, rivals: int = 0) -> Withheld | Refusal:
        """Return the withheld set, or the reason why there is none.

        For a single request, ``rivals`` may name the NUMA nodes that the kubelet would pick before the wanted
        one.
        """
        if all(self._follows_strategy(unit, NOTHING_WITHHELD) for unit in self._units):
            return self._refusal(Reason.NOTHING_TO_GAIN)
        if (direct := self._withhold_rivals(rivals)) is not None:
            return self._room_refusal(direct) or direct
        found = self._grow_set()
        if isinstance(found, Refusal):
            return found
        problem = self._problem(found, self._units)
        if problem is not None:
            found = self._withhold_all_unneeded()
            if self._problem(found, self._units) is not None:
                return problem
        found = self._without_unneeded_pairs(found)
        return self._room_refusal(found) or found

    def _withhold_rivals(self, rivals: int) -> Withheld | None:
        """Return the set that withholds all ``rivals`` at once, if the full search would find the same set.

        This shortcut saves most predictions.
        """
        resource = self._resources[0] if rivals and self._resources else None
        if resource is None or rivals & ~self._withholdable_nodes(resource):
            return None
        # A device on several NUMA nodes is withheld on all of them, so a smaller set may be enough.
        if any(width(group.mask) > 1 for group in self._forecast.state.devices[resource]):
            return None
        withheld = {resource: rivals}
        return withheld if self._problem(withheld, self._units) is None else None

    def _grow_set(self) -> dict[ResourceName, int] | Refusal:
        withheld: dict[ResourceName, int] = {}
        while True:
            misplaced = next((one for one in self._units if not self._follows_strategy(one, withheld)), None)
            if misplaced is None:
                return withheld
            taken = self._forecast.outcome(misplaced, withheld).mask
            if taken is None:
                return self._withhold_all_unneeded()
            pair = self._next_pair(misplaced, taken, withheld)
            if pair is None:
                return self._conflict(misplaced, taken)
            withheld[pair[0]] = withheld.get(pair[0], 0) | pair[1]

    def _next_pair(self, unit: Request, taken: int, withheld: Withheld) -> Pair | None:
        """Return a pair to withhold, so that the request no longer gets the NUMA nodes ``taken``.

        Pairs in ``preferring`` come first, and then the resources that most requests use.
        """
        found = [
            (resource, taken & self._withholdable_nodes(resource) & ~withheld.get(resource, 0))
            for resource in sorted(
                self._steered[unit], key=lambda one: (one == MARKER, -self._uses[one], one)
            )
        ]
        for among in (self._preferring, None):
            for resource, nodes in found:
                nodes &= -1 if among is None else among.get(resource, 0)
                if nodes:
                    return resource, nodes & -nodes
        return None

    def _withholdable_nodes(self, resource: ResourceName) -> int:
        """Return the NUMA nodes that may be withheld: they have free devices, and no request needs them."""
        free = self._forecast.preferred.free_nodes(resource)
        return free & ~self._needed_nodes[resource] & ~self._kept.get(resource, 0)

    def _withhold_all_unneeded(self) -> dict[ResourceName, int]:
        spare = {resource: self._withholdable_nodes(resource) for resource in self._resources}
        return {resource: nodes for resource, nodes in spare.items() if nodes}

    def _follows_strategy(self, unit: Request, withheld: Withheld) -> bool:
        wanted = self._wanted[unit]
        outcome = self._forecast.outcome(unit, withheld)
        return not wanted.admitted or outcome.mask == wanted.mask

    def _problem(self, withheld: Withheld, units: Sequence[Request]) -> Refusal | None:
        # Most sets that fail here misplace a request. Finding that takes one prediction for each request,
        # whereas finding a harm takes two for each request and each possible state. So harm is checked last.
        for unit in units:
            if not self._follows_strategy(unit, withheld):
                return self._refusal(Reason.CONFLICT, request=unit)
        for unit in units:
            for forecast in (self._forecast, *self._others):
                worse = forecast.worse(unit, withheld)
                if worse is not None:
                    return Refusal(Reason.UNSAFE, self.resources, request=unit, harm=worse)
        return None

    def _without_unneeded_pairs(self, withheld: dict[ResourceName, int]) -> dict[ResourceName, int]:
        """Remove the pairs that are not needed.

        Pairs with high NUMA node ids are tried first. The kubelet prefers low ids, so the pairs with low ids
        are more likely to be needed.
        """
        pairs = sorted(_pairs(withheld), key=lambda pair: (self._is_preferred(pair), -pair[1], pair[0]))
        for resource, bit in pairs:
            less = {**withheld, resource: withheld[resource] & ~bit}
            if not less[resource]:
                del less[resource]
            concerned = [one for one in self._units if resource in self._steered[one]]
            if self._problem(less, concerned) is None:
                withheld = less
        return withheld

    def _is_preferred(self, pair: Pair) -> bool:
        return bool(self._preferring.get(pair[0], 0) & pair[1])

    def _room_refusal(self, withheld: Withheld) -> Refusal | None:
        for unit in self._units:
            mask = self._wanted[unit].mask
            touched = any(resource in withheld for resource in self._steered[unit])
            if not touched or mask is None:
                continue
            if mask & self._forecast.state.unsettled:
                return self._refusal(Reason.UNDER_ADMISSION, request=unit)
            if not self._has_headroom(unit, mask):
                return Refusal(Reason.HEADROOM, self.resources, request=unit, mask=mask)
        return None

    def _has_headroom(self, unit: Request, mask: int) -> bool:
        preferred, headroom = self._forecast.preferred, self._headroom
        exclusive = unit.cpus if isinstance(self._node.cpu, StaticCpuPolicy) else 0
        if exclusive and preferred.free_cpus(mask) < exclusive + headroom.cpus:
            return False
        if not unit.memory or not isinstance(self._node.memory, StaticMemoryPolicy):
            return True
        free = preferred.free_bytes(MEMORY, mask)
        return free >= dict(unit.memory).get(MEMORY, 0) + headroom.memory_bytes

    def _conflict(self, unit: Request, taken: int) -> Refusal:
        """Explain why the request cannot be kept off the NUMA nodes ``taken``.

        Either an admission in progress needs these NUMA nodes, or the strategy prefers them for another
        request.
        """
        steered = self._steered[unit]
        if any(taken & self._kept.get(resource, 0) & ~self._needed_nodes[resource] for resource in steered):
            return self._refusal(Reason.UNDER_ADMISSION, request=unit)
        for other in self._units:
            shared = other is not unit and set(self._steered[other]) & set(steered)
            if shared and (self._wanted[other].mask or 0) & taken:
                return Refusal(Reason.CONFLICT, self.resources, request=unit, other=other)
        return self._refusal(Reason.CONFLICT, request=unit)

    def _refusal(self, reason: Reason, *, request: Request | None = None) -> Refusal:
        return Refusal(reason, self.resources, request=request)


def _pairs(withheld: Mapping[ResourceName, int]) -> Iterator[Pair]:
    for resource, mask in withheld.items():
        for node in nodes_of(mask):
            yield resource, 1 << node
