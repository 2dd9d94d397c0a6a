"""The largest requests that a node aligns: for each resource alone, and for all resources together.

A pod needs its GPUs, NICs, CPUs and memory on the *same* NUMA node. The maximum of each resource alone does
not show whether that is possible:

              GPUs   CPUs
    NUMA 0       3     10     <- first
    NUMA 1       1     20     <- other
    alone        3     20     but a pod with 2 GPUs and 16 CPUs fits neither

So there are two sets of limits. The ``first`` limits are those of the NUMA node with the most free resources.
The ``other`` limits are the maximum of each resource over the remaining NUMA nodes. With two NUMA nodes, no
information is lost. With more NUMA nodes, a request within the ``first`` limits still fits for certain. A
request that exceeds both the ``first`` and the ``other`` limits certainly does not fit.

The limits are published as Node labels (``core.scheduling.keys``). A node *splits* a pod if it puts a
container on more NUMA nodes than the container needs.
"""

from collections.abc import Sequence

from numaplace.core.model.mask import nodes_of, union_of
from numaplace.core.model.names import CPU, MEMORY, Amounts, ResourceName, is_memory
from numaplace.core.scheduling.keys import COMPUTE, MAX_DEVICES, MIB, UNLIMITED
from numaplace.core.scheduling.room import Room
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import PolicyName

_MIB_PER_GIB = 1024


class Limits:
    """The largest aligned request for each of ``devices`` and of ``COMPUTE``, in the labels' units.

    If the node can align the whole free amount of a resource, the limit becomes ``UNLIMITED``. That saves
    label updates, and is safe because the scheduler sends no larger request anyway.

    ``attracts_pods`` says that the node has labels that make the scheduler prefer it to emptier nodes. Such a
    node states its real limits instead of ``UNLIMITED``. The scheduler's own check is not enough for such a
    node, because the Node's allocatable resources in the API server can be out of date.
    """

    def __init__(
        self, view: NodeView, room: Room, *, devices: Sequence[ResourceName], attracts_pods: bool
    ) -> None:
        self._room = room
        self._devices = devices
        self._attracts_pods = attracts_pods
        self._nri = view.nri
        self._policy = None if view.policy is None else view.policy.name
        self._with_pinned_memory = room.with_pinned_memory
        self._in_memory_groups = nodes_of(union_of(view.memory_groups))
        self._is_idle = all(room.devices[name].is_idle for name in devices)

    def alone(self, resource: ResourceName) -> int:
        """Return the limit for a pod that requests nothing else."""
        stock = self._room.stocks.get(resource)
        if stock is None:
            return UNLIMITED
        order = stock.best_order()
        aligned = max(self._limit(resource, _beginning_with(node, order)) for node in order)
        return self._linked(resource, aligned)

    def together(self) -> tuple[Amounts, Amounts]:
        """Return the limits of the first NUMA node, and the limits of the other NUMA nodes.

        Both are equal if no other NUMA node has more of any resource than the first.
        """
        room = self._room
        with_devices = [n for n in room.nodes if any(room.devices[name].on(n) for name in self._devices)]
        order = room.devices[self._devices[0]].best_order() if self._devices else room.nodes
        ranked = sorted(with_devices or room.nodes, key=self._rank_by_free, reverse=True)
        possible = [self._of_whole_request(_beginning_with(node, order)) for node in ranked]
        # If the free GPUs lack direct links, such as NVLink bridges, only the ``first`` limits are lowered.
        # So a node with unlinked GPUs next to their NICs still ranks above a node that would split the pod.
        first = {name: self._linked(name, n) for name, n in self._certain(ranked[0], possible[0]).items()}
        others = [one for one in possible if any(one[name] > first[name] for name in first)]
        return first, {name: max(one[name] for one in others) for name in first} if others else first

    def _linked(self, resource: ResourceName, limit: int) -> int:
        """Reduce a limit to the largest request whose GPUs are as well linked as on an empty node.

        Links are direct connections between GPUs, such as NVLink bridges (``core.scheduling.links``).
        """
        links = self._room.links.get(resource)
        return min(limit, links.limit or limit) if links else limit

    def _certain(self, node: int, possible: Amounts) -> Amounts:
        """Reduce the amounts that a NUMA node could hold to those that the kubelet is certain to align.

        The ``other`` labels still show the unreduced amounts. So a pod that needs more than the certain
        amounts neither avoids the node nor is attracted to it.
        """
        room = self._room
        if not self._attracts_pods or len(room.nodes) == 1 or len(room.stocks) == 1:
            return possible
        if self._policy in (PolicyName.BEST_EFFORT, PolicyName.RESTRICTED):
            # If the resources need different numbers of NUMA nodes, their merged hint is not preferred. Its
            # NUMA nodes may then be too small for the request. So count only this one NUMA node.
            return self._of_whole_request([node])
        if self._policy is PolicyName.NONE and not self._nri:
            # The static managers choose their NUMA node without regard to devices.
            return {**possible, **dict.fromkeys(room.compute, 0)}
        return possible

    def _rank_by_free(self, node: int) -> list[float]:
        """Return a sort key that is higher for a NUMA node with more free resources.

        The key begins with the free fraction of the scarcest main resource. The main resources are the first
        device resource, CPUs and memory. The free amounts of all resources break ties.
        """
        stocks = self._room.stocks
        main = [stocks[name] for name in (*self._devices[:1], CPU, MEMORY) if name in stocks]
        scarcest = min((stock.on(node) / max(*stock.capacity.values(), 1) for stock in main), default=0.0)
        return [scarcest, *(stocks[name].on(node) for name in (*self._devices, *self._room.compute))]

    def _of_whole_request(self, order: Sequence[int]) -> dict[ResourceName, int]:
        if self._policy is not PolicyName.NONE:
            # The Topology Manager makes a pod's memory span the NUMA nodes of its other resources.
            order = self._joinable_for_memory(order)
        return {
            name: UNLIMITED if self._is_as_on_an_empty_node(name) else self._limit(name, order)
            for name in (*self._devices, *COMPUTE)
        }

    def _is_as_on_an_empty_node(self, resource: ResourceName) -> bool:
        """Return whether the resource is as free as on an empty node, so that it needs no limit.

        Even an empty node splits some pods, such as a pod that requests a NIC of each NUMA node. No node with
        the same hardware can do better. A limit would only rank this node below a node without a daemon,
        which has no labels.

        There are two exceptions. Under ``single-numa-node``, the node rejects such pods. And for DRA devices
        another node may do better, because their order of allocation differs between nodes.
        """
        stock = self._room.stocks.get(resource)
        return stock is None or (
            self._is_idle
            and not (stock.in_use or stock.unhealthy)
            and not (is_memory(resource) and self._with_pinned_memory)
            and resource not in self._room.claimable
            and self._policy is not PolicyName.SINGLE_NUMA_NODE
        )

    def _limit(self, resource: ResourceName, order: Sequence[int]) -> int:
        stock = self._room.stocks[resource]
        if self._policy is PolicyName.SINGLE_NUMA_NODE and resource not in self._room.claimable:
            order = order[:1]
        if is_memory(resource):
            order = () if order[0] in self._in_memory_groups else self._joinable_for_memory(order)
        amount = stock.largest_aligned(order)
        # The scheduler does not know the CPUs and memory that numaplace reserves under NRI.
        scheduler_checks = not self._attracts_pods and not (self._nri and resource in COMPUTE)
        if amount >= stock.total_free and scheduler_checks:
            return UNLIMITED
        return _in_label_units(resource, amount)

    def _joinable_for_memory(self, order: Sequence[int]) -> Sequence[int]:
        """Keep the NUMA nodes that memory can span: those without pinned memory (``calculateHints``)."""
        if order[0] in self._with_pinned_memory:
            return order[:1]
        return [node for node in order if node not in self._with_pinned_memory]


def _beginning_with(node: int, order: Sequence[int]) -> list[int]:
    return [node, *(other for other in order if other != node)]


def _in_label_units(resource: ResourceName, amount: int) -> int:
    if resource not in COMPUTE:
        return amount if amount < MAX_DEVICES else UNLIMITED
    if resource == CPU:
        return amount
    mib = min(amount // MIB, UNLIMITED)
    # Round down to whole GiB, so that small pods seldom cause an update of the Node's labels.
    return mib - mib % _MIB_PER_GIB if resource == MEMORY and mib > _MIB_PER_GIB else mib
