"""Where a node could align a request, now or after evicting pods. The result is advice for people.

Counts propose the pods to evict. The reimplemented kubelet managers then check each proposal, so no advice
leads to a request that the kubelet would still spread.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import combinations
from math import comb

from numaplace.engine.options import PolicyName
from numaplace.managers.admission import Scope
from numaplace.managers.cpu.policy import NoneCpuPolicy
from numaplace.managers.memory.static import StaticMemoryPolicy
from numaplace.model.mask import is_subset, mask_of, width
from numaplace.model.names import CPU, MEMORY, Amounts, PodKey, ResourceName, is_memory
from numaplace.model.podresources import ContainerUse, MemoryBlock, PodUse
from numaplace.prediction.demand import demand_of
from numaplace.prediction.fewest_pods import Holder, fewest, keys_of
from numaplace.prediction.forecast import Budget, Forecast
from numaplace.prediction.harm import Prediction, harm
from numaplace.prediction.model import KubeletModel, memory_policy_from
from numaplace.prediction.pod_request import managed_part
from numaplace.prediction.predict import predict
from numaplace.prediction.request import Request
from numaplace.prediction.state import StateUnknown, SteeringState, state_of
from numaplace.state.snapshot import Snapshot
from numaplace.state.view import NodeView

MAX_MASKS = 64
NO_LIMIT = 1 << 60
MAX_TRIES = 4
"""How many sets of pods to evict the managers check, smallest first."""


@dataclass(frozen=True, slots=True)
class Room:
    """The ``mask`` of the NUMA nodes that would hold the request after evicting the pods ``leaving``.

    The mask is 0 if nothing helps, or if that is not ``known``; ``problem`` is a clause that says why.
    ``uncounted`` are the requested resources that no manager of this node pins.
    """

    mask: int
    leaving: tuple[PodKey, ...] = ()
    problem: str = ""
    uncounted: tuple[ResourceName, ...] = ()
    known: bool = True


def find_room(node: NodeView, request: Amounts, *, but: Collection[PodKey] = ()) -> Room:
    """Return where a container with this request would be aligned; ``but`` are pods that count as deleted.

    Aligned means as good as on the empty node: all resources from the same NUMA nodes where possible, and
    from as few as the hardware allows. Amounts are whole CPUs, bytes and devices.
    """
    allocatable = node.allocatable
    model = KubeletModel(
        node.topology,
        node.policy.name if node.policy else None,
        cpu=node.cpu_policy if allocatable.cpus else NoneCpuPolicy(),
        memory=memory_policy_from(allocatable, node.topology, static=bool(allocatable.memory)),
    )
    if model.cpu is None or model.memory is None:
        return Room(0, problem="the kubelet's managers are not known", known=False)
    wanted = managed_part(Request.of(request), model)
    total = wanted.total
    uncounted = tuple(sorted(name for name, amount in request.items() if amount and name not in total))
    now = node.without(but)
    for name, amount in request.items():
        capacity = _capacity(node, name, pinned=name in total)
        if capacity is not None and capacity < amount:
            problem = f"it has {'too little' if capacity else 'no'} {name}"
            return Room(0, problem=problem, uncounted=tuple(other for other in uncounted if other != name))
    if not total:
        return Room(now.topology.mask, uncounted=uncounted)
    try:
        return replace(_room(node, _Judge(model, wanted), now, but=but), uncounted=uncounted)
    except _UnknownError as unknown:
        return Room(0, problem=str(unknown), uncounted=uncounted, known=False)


def _room(node: NodeView, judge: _Judge, now: Snapshot, *, but: Collection[PodKey]) -> Room:
    if mask := judge.mask(now):
        return Room(mask)
    if not judge.compare_with(node.without({pod.key for pod in node.pods})):
        return Room(0, problem=f"its policy ({judge.policy}) rejects this even on the empty node")
    if mask := judge.mask(now):
        return Room(mask)
    for leaving in _evictions(now, judge.total, spread=judge.spreads)[:MAX_TRIES]:
        if mask := judge.mask(node.without({*but, *leaving})):
            return Room(mask, leaving)
    return Room(0, problem="no eviction was found that would make room")


class _UnknownError(Exception):
    """Says why the managers' state is not known (``StateUnknown``)."""


class _Judge:
    """Says where a request would be aligned in a state.

    At first that takes NUMA nodes that all resources prefer, which is quick to find out. Where not even the
    empty node has them, such as for 8 GPUs of two nodes with one CPU, it is measured by what that one gives.
    """

    def __init__(self, model: KubeletModel, wanted: Request) -> None:
        self.policy = model.policy
        self._refuses = model.refuses
        self._strict = model if model.refuses else replace(model, policy=PolicyName.RESTRICTED)
        self._lenient = replace(model, policy=PolicyName.BEST_EFFORT)
        self._wanted = wanted
        self._demand = demand_of(wanted, Scope.CONTAINER)
        self._best: Prediction | None = None
        # A container with exclusive CPUs is Guaranteed, so it also has pinned memory if it names none.
        pins_memory = isinstance(model.memory, StaticMemoryPolicy)
        self.total = {**dict(self._demand.memory if pins_memory else ()), **wanted.total}

    @property
    def spreads(self) -> bool:
        """Whether even the empty node has no NUMA nodes that all resources prefer."""
        return self._best is not None

    def compare_with(self, empty: Snapshot) -> bool:
        """Use the empty node's result as the standard; return whether that node admits the request."""
        if self._preferred(empty):
            return True
        if self._refuses:
            return False
        self._best = predict(self._lenient, self._state(empty), self._wanted)
        return self._best.admitted

    def mask(self, snapshot: Snapshot) -> int:
        """Return the NUMA nodes on which the request would be aligned, 0 for none."""
        if self._best is None:
            return self._preferred(snapshot)
        found = predict(self._lenient, self._state(snapshot), self._wanted)
        return 0 if harm(found, instead_of=self._best) else self._nodes(found)

    def _preferred(self, snapshot: Snapshot) -> int:
        forecast = Forecast(
            self._strict, self._state(snapshot), strategic=self._strict.options, budget=Budget(NO_LIMIT)
        )
        found = forecast.outcome(self._demand)
        return self._nodes(found) if found.admitted else 0

    def _nodes(self, found: Prediction) -> int:
        return found.mask or self._strict.topology.mask

    def _state(self, snapshot: Snapshot) -> SteeringState:
        assert self._strict.cpu is not None  # noqa: S101 - ``find_room`` has checked it
        assert self._strict.memory is not None  # noqa: S101
        state = state_of(_merged(snapshot), cpu=self._strict.cpu, memory=self._strict.memory)
        if isinstance(state, StateUnknown):
            raise _UnknownError(state.what)
        return state


def _merged(snapshot: Snapshot) -> Snapshot:
    """Merge all CPUs and memory into one holder: the prediction is the same, and its state is built faster.

    Pods with pod-level resources stay as they are, because ``state_of`` checks them.
    """
    kept, cpus, sizes = [], set[int](), Counter[tuple[ResourceName, tuple[int, ...]]]()
    for pod in snapshot.pods:
        if pod.cpus or pod.memory:
            kept.append(pod)
            continue
        for container in pod.containers:
            cpus |= container.cpus
            for block in container.memory:
                sizes[block.type, block.nodes] += block.size_bytes
    memory = tuple(MemoryBlock(name, size, nodes) for (name, nodes), size in sizes.items())
    holder = PodUse("", "", (ContainerUse("", cpus=frozenset(cpus), memory=memory),))
    return replace(snapshot, pods=(*kept, holder))


def _capacity(node: NodeView, name: ResourceName, *, pinned: bool) -> int | None:
    """Return the most that a container can get of a resource on the empty node; ``None`` if unknown."""
    if pinned:
        return node.snapshot.usage(name, node.topology.mask).allocatable
    if name == CPU:
        return sum(map(len, node.topology.cpus.values())) or None
    if not is_memory(name) or not node.machine_memory:
        return None
    sizes = sum(map(Counter, node.machine_memory.values()), Counter[ResourceName]())
    hugepages = sizes.total() - sizes[MEMORY]
    return sizes[name] - hugepages if name == MEMORY else sizes[name]


Places = Mapping[ResourceName, int]
"""The mask of the NUMA nodes that a resource is to come from."""


def _evictions(now: Snapshot, total: Amounts, *, spread: bool) -> list[tuple[PodKey, ...]]:
    """Return sets of pods whose eviction frees enough, sorted by size and then by what they hold."""
    weights = {pod.key: _weight(now, pod) for pod in now.pods}
    found = {}
    for places in _places(now, total, spread=spread):
        leaving = _leaving(now, total, places, weights)
        if leaving:
            found[tuple(sorted(leaving))] = sum(weights[key] for key in leaving)
    return sorted(found, key=lambda keys: (len(keys), found[keys], keys))


def _leaving(
    now: Snapshot, total: Amounts, places: Places, weights: Mapping[PodKey, float]
) -> tuple[PodKey, ...] | None:
    must, others = list[Holder](), list[Holder]()
    for pod in now.pods:
        if holder := _holder(now, pod, places, weights[pod.key]):
            (must if _ties_memory(now, pod, places) else others).append(holder)
    lacking = {}
    for name, mask in places.items():
        free = now.usage(name, mask).free + sum(one.frees.get(name, 0) for one in must)
        if free < total[name]:
            lacking[name] = total[name] - free
    more = fewest(others, lacking)
    return None if more is None else (*keys_of(must), *more)


def _ties_memory(now: Snapshot, pod: PodUse, places: Places) -> bool:
    """Return whether a pod has memory of a set of NUMA nodes that is not the wanted one.

    The kubelet gives memory of these nodes only as that set until it has left (``policy_static.go``).
    """
    return any(
        mask & places[name] and mask != places[name]
        for container in pod.containers
        for name, mask, _ in now.held(container)
        if is_memory(name) and name in places
    )


def _places(now: Snapshot, total: Amounts, *, spread: bool) -> Iterator[Places]:
    """Yield where the resources may come from: each from as few NUMA nodes as have the capacity for it.

    The narrower ones are among the nodes of the widest, where most is free. With ``spread`` the Topology
    Manager's affinity is the widest mask, and all resources come from it.
    """
    fitting = {name: _narrowest(now, name, amount) for name, amount in total.items()}
    widest = max(fitting.values(), key=lambda masks: width(masks[0]))
    for mask in widest:
        if spread:
            yield dict.fromkeys(total, mask)
            continue
        inside = {name: [one for one in masks if is_subset(one, mask)] for name, masks in fitting.items()}
        if all(inside.values()):
            yield {
                name: max(masks, key=lambda one, name=name: now.usage(name, one).free)  # type: ignore[misc]
                for name, masks in inside.items()
            }


def _narrowest(now: Snapshot, name: ResourceName, amount: int) -> list[int]:
    nodes = now.topology.nodes
    for size in range(1, len(nodes) + 1):
        if comb(len(nodes), size) <= MAX_MASKS:
            masks = map(mask_of, combinations(nodes, size))
            if found := [mask for mask in masks if now.usage(name, mask).allocatable >= amount]:
                return found
    return [now.topology.mask]


def _holder(now: Snapshot, pod: PodUse, places: Places, weight: float) -> Holder | None:
    frees: dict[ResourceName, int] = {}
    for container in pod.containers:
        for name, mask, amount in now.held(_healthy_part(now, container)):
            if mask & places.get(name, 0):
                frees[name] = frees.get(name, 0) + amount
    return Holder(pod.key, frees, weight) if frees else None


def _healthy_part(now: Snapshot, container: ContainerUse) -> ContainerUse:
    """Drop unhealthy devices: an eviction does not make them available."""
    if not container.devices:
        return container
    blocks = (
        replace(block, ids=tuple(id_ for id_ in block.ids if now.devices(block.resource)[id_].healthy))
        for block in container.devices
    )
    return replace(container, devices=tuple(blocks))


def _weight(now: Snapshot, pod: PodUse) -> float:
    """Return the share of the node that a pod has, summed over the resources."""
    everywhere = now.topology.mask
    return sum(
        amount / max(1, now.usage(name, everywhere).allocatable)
        for container in pod.containers
        for name, _, amount in now.held(container)
    )
