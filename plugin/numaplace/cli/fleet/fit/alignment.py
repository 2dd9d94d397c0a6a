"""Tells the eviction planner of ``numaplace fit`` whether a node can align a pod.

A node *aligns* a pod if it takes the pod's resources from as few NUMA nodes as the hardware allows. The
answers come from each daemon's ``/state``. The planner is in ``core.scheduling.drain``.
"""

import sys
from collections.abc import Collection, Mapping

from numaplace.cli.fleet.advice import advise
from numaplace.cli.fleet.daemons import Fleet
from numaplace.core.model.names import Amounts, PodKey, ResourceName, is_extended_resource
from numaplace.core.scheduling.room import Room
from numaplace.core.scheduling.stock import Stock
from numaplace.core.state.claims import NO_CLAIMS


class FleetAlignment:
    """Implements ``core.scheduling.drain.slots.Alignment``.

    It caches only its results, because the decoded nodes would take too much memory.
    """

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._nri: dict[str, bool] = {}
        self._stocks: dict[str, Mapping[ResourceName, Stock]] = {}
        self._slots: dict[tuple[str, frozenset[tuple[ResourceName, int]]], int] = {}

    def is_nri(self, node: str) -> bool:
        if node not in self._nri:
            state = self._fleet.node(node).state
            self._nri[node] = state is not None and state.nri
        return self._nri[node]

    def slots(self, node: str, request: Amounts) -> int:
        """Return how many pods with this request the node can align.

        The number is estimated from the free resources of each NUMA node. If the estimate is above 0, a
        simulation of the kubelet's admission also checks that the first pod is aligned.
        """
        key = node, frozenset(request.items())
        if key not in self._slots:
            counted = self._counted_slots(node, request)
            self._slots[key] = counted if counted and self.has_room(node, request, without=()) else 0
        return self._slots[key]

    def has_room(self, node: str, request: Amounts, *, without: Collection[PodKey]) -> bool:
        found = self._fleet.node(node)
        if found.state is None or found.view is None:
            return False
        # Leave out extended resources without a device plugin, because they have no NUMA node. The planner
        # checks them as the scheduler does, by adding up the pods' requests.
        devices = found.view.snapshot.resources
        managed = {
            name: n for name, n in request.items() if name in devices or not is_extended_resource(name)
        }
        room = advise(found.state, found.view, request=managed or request, but=without).room
        return bool(room.mask) and not room.leaving

    def doubts(self, node: str, request: Amounts) -> tuple[str, ...]:
        """Return the reasons why a pod may get more NUMA nodes than it needs, although the node has room."""
        found = self._fleet.node(node)
        return advise(found.state, found.view, request=request).doubts if found.state and found.view else ()

    def _counted_slots(self, node: str, request: Amounts) -> int:
        if node not in self._stocks:
            view = self._fleet.node(node).view
            self._stocks[node] = Room(view, NO_CLAIMS).stocks if view else {}
        needs = [(stock, request[name]) for name, stock in self._stocks[node].items() if name in request]
        if not needs:  # No requested resource has NUMA nodes, so only the scheduler's sums limit it.
            return sys.maxsize
        numa_nodes = needs[0][0].capacity
        if not any(all(stock.capacity[numa] >= amount for stock, amount in needs) for numa in numa_nodes):
            # The request needs several NUMA nodes. Count one pod, which ``slots`` checks by simulation.
            return 1
        return sum(min(stock.free[numa] // amount for stock, amount in needs) for numa in numa_nodes)
