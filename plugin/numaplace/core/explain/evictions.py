"""Proposes the fewest pods whose eviction frees enough resources.

This module only counts free resources. The caller checks each proposal in the model of the kubelet
(``core.prediction``).
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from math import comb

from numaplace.core.explain.shared_devices import merged_sharers, without_repeats
from numaplace.core.model.mask import is_subset, mask_of, width
from numaplace.core.model.names import Amounts, PodKey, ResourceName, is_memory
from numaplace.core.model.podresources import ContainerUse
from numaplace.core.state.snapshot import Held, Snapshot

MAX_MASKS = 64
MAX_COMBINATIONS = 1000
"""The limit of the exhaustive search for pods to evict.

If there are more sets of pods of one size than this, the pods are picked greedily, largest first.
"""


@dataclass(frozen=True, slots=True)
class Holder:
    """A pod, and the amounts that evicting it would free. ``weight`` is its share of the node's resources."""

    key: PodKey
    frees: Amounts
    weight: float = 0.0


def held_by(snapshot: Snapshot, pods: Sequence[PodKey]) -> Mapping[PodKey, Amounts]:
    """Return the CPUs, bytes and devices that these pods hold."""
    if not pods:
        return {}
    found: dict[PodKey, Counter[ResourceName]] = {key: Counter() for key in pods}
    for pod in snapshot.pods:
        if pod.key in found:
            for container in without_repeats(pod.containers):
                for name, _, number in snapshot.held(container):
                    found[pod.key][name] += number
    return found


Places = Mapping[ResourceName, int]
"""Maps each resource to the NUMA nodes that it should come from, as a *mask* with one bit per NUMA node.

The mask is 0 if the resource's devices have no NUMA node.
"""


def evictions(now: Snapshot, total: Amounts, *, spread: bool) -> list[tuple[PodKey, ...]]:
    """Return sets of pods whose eviction frees enough resources for the request ``total``.

    Sets with fewer pods come first. Among sets of equal size, the set whose pods hold the smaller share of
    the node's resources comes first. ``_places`` explains ``spread``.
    """
    holding = (
        pod for pod in now.pods if any(one.devices or one.cpus or one.memory for one in pod.containers)
    )
    now, members = merged_sharers(replace(now, pods=tuple(holding)))
    capacity = {name: now.usage(name, now.topology.mask).allocatable for name in now.tallies}
    freed: dict[PodKey, list[Held]] = {pod.key: [] for pod in now.pods}
    weights: dict[PodKey, float] = {}
    for pod in now.pods:
        held = _summed(now, pod.containers)
        healthy = tuple(_healthy_part(now, container) for container in pod.containers)
        freed[pod.key] += held if healthy == pod.containers else _summed(now, healthy)
        # The weight is the pod's share of the node, summed over the resources. Pods that share a device must
        # be evicted together, so they were merged into one pod above, which weighs more than any single pod.
        share = sum([amount / (capacity.get(name) or 1) for name, _, amount in held])
        weights[pod.key] = share + (len(members[pod.key]) - 1) * len(capacity)
    found = {}
    for places in _places(now, total, spread=spread):
        leaving = _pods_to_evict(now, total, places, freed=freed, weights=weights)
        if leaving:
            pods = sorted(member for key in leaving for member in members[key])
            found[tuple(pods)] = sum(weights[key] for key in leaving)
    return sorted(found, key=lambda keys: (len(keys), found[keys], keys))


def _pods_to_evict(
    now: Snapshot,
    total: Amounts,
    places: Places,
    *,
    freed: Mapping[PodKey, Sequence[Held]],
    weights: Mapping[PodKey, float],
) -> tuple[PodKey, ...] | None:
    required, others = list[Holder](), list[Holder]()
    for key, held in freed.items():
        if frees := _amounts_within(held, places):
            (required if _blocks_memory(held, places) else others).append(Holder(key, frees, weights[key]))
    lacking = {}
    for name, mask in places.items():
        usage = now.usage(name, mask) if mask else now.off_nodes(name)
        free = usage.free + sum(one.frees.get(name, 0) for one in required)
        if free < total[name]:
            lacking[name] = total[name] - free
    more = fewest(others, lacking)
    return None if more is None else (*keys_of(required), *more)


def _blocks_memory(held: Iterable[Held], places: Places) -> bool:
    """Return whether a pod has memory on a set of NUMA nodes that overlaps the wanted set, but differs.

    Until that pod is gone, the memory manager allocates from these NUMA nodes only to containers that use
    exactly the same set as that pod (``policy_static.go``).
    """
    return any(
        mask & places[name] and mask != places[name]
        for name, mask, _ in held
        if is_memory(name) and name in places
    )


def _places(now: Snapshot, total: Amounts, *, spread: bool) -> Iterator[Places]:
    """Yield each choice of NUMA nodes that the resources may come from.

    Each resource should come from the fewest NUMA nodes that have the capacity for the requested amount. The
    resource that needs the most NUMA nodes determines the *candidates*: each set of that many NUMA nodes that
    can hold this resource is a candidate. Every other resource then comes from the subset of the candidate
    that has the largest free amount. For example, if the GPUs need NUMA nodes 0 and 1 and the CPUs fit on
    one, the CPUs come from whichever of the two has more free CPUs.

    With ``spread``, every resource comes from the whole candidate instead. The candidate then represents the
    NUMA affinity that the Topology Manager would choose.
    """
    anywhere = {
        name: 0
        for name in total
        if not now.usage(name, now.topology.mask).allocatable and now.off_nodes(name).allocatable
    }
    fitting = {name: _narrowest(now, name, amount) for name, amount in total.items() if name not in anywhere}
    if not fitting:
        yield anywhere
        return
    widest = max(fitting.values(), key=lambda masks: width(masks[0]))
    for mask in widest:
        if spread:
            yield anywhere | dict.fromkeys(fitting, mask)
            continue
        inside = {name: [one for one in masks if is_subset(one, mask)] for name, masks in fitting.items()}
        if all(inside.values()):
            yield anywhere | {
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


def _amounts_within(held: Iterable[Held], places: Places) -> Amounts:
    amounts: dict[ResourceName, int] = {}
    for name, mask, amount in held:
        if name in places and (mask & places[name] or not places[name]):
            amounts[name] = amounts.get(name, 0) + amount
    return amounts


def _healthy_part(now: Snapshot, container: ContainerUse) -> ContainerUse:
    """Drop unhealthy devices: an eviction does not make them available."""
    if all(now.devices(block.resource)[id_].healthy for block in container.devices for id_ in block.ids):
        return container
    blocks = (
        replace(block, ids=tuple(id_ for id_ in block.ids if now.devices(block.resource)[id_].healthy))
        for block in container.devices
    )
    return replace(container, devices=tuple(blocks))


def _summed(now: Snapshot, containers: Iterable[ContainerUse]) -> list[Held]:
    """Return what the containers hold, with one entry for each resource and set of NUMA nodes."""
    sums: dict[tuple[ResourceName, int], int] = {}
    for container in containers:
        for name, mask, amount in now.held(container):
            sums[name, mask] = sums.get((name, mask), 0) + amount
    return [(name, mask, amount) for (name, mask), amount in sums.items()]


def fewest(holders: Iterable[Holder], lacking: Amounts) -> tuple[PodKey, ...] | None:
    """Return the fewest pods that free the ``lacking`` amounts; ``None`` if all pods together do not.

    Among sets of equal size, the set with the lowest total ``Holder.weight`` wins.
    """
    if not lacking:
        return ()
    useful = [
        replace(one, frees=capped)
        for one in sorted(holders, key=lambda one: (one.weight, one.key))
        if any((capped := _capped(one.frees, lacking)).values())
    ]
    if not _suffice(useful, lacking):
        return None
    for size in range(_lower_bound(useful, lacking), len(useful) + 1):
        pool = _without_equals(useful, keep=size)
        if comb(len(pool), size) > MAX_COMBINATIONS:
            break
        fitting = [some for some in combinations(pool, size) if _suffice(some, lacking)]
        if fitting:
            return keys_of(min(fitting, key=lambda some: sum(one.weight for one in some)))
    return keys_of(_greedy(useful, lacking))


def keys_of(holders: Iterable[Holder]) -> tuple[PodKey, ...]:
    return tuple(one.key for one in holders)


def _capped(frees: Amounts, lacking: Amounts) -> Amounts:
    return {name: min(frees.get(name, 0), amount) for name, amount in lacking.items()}


def _suffice(holders: Sequence[Holder], lacking: Amounts) -> bool:
    return all(sum(one.frees[name] for one in holders) >= amount for name, amount in lacking.items())


def _lower_bound(useful: Sequence[Holder], lacking: Amounts) -> int:
    """Return a lower bound on the number of pods, by considering each resource alone."""
    least = 1
    for name, amount in lacking.items():
        freed = 0
        for number, one in enumerate(sorted((one.frees[name] for one in useful), reverse=True), start=1):
            freed += one
            if freed >= amount:
                least = max(least, number)
                break
    return least


def _without_equals(useful: Sequence[Holder], *, keep: int) -> list[Holder]:
    """Drop interchangeable pods: of those that free equal amounts, only ``keep`` pods remain.

    The pods with the lowest weights remain, because ``useful`` is sorted by weight.
    """
    seen: dict[tuple[int, ...], int] = {}
    kept = []
    for one in useful:
        frees = tuple(one.frees.values())
        seen[frees] = seen.get(frees, 0) + 1
        if seen[frees] <= keep:
            kept.append(one)
    return kept


def _greedy(useful: Sequence[Holder], lacking: Amounts) -> list[Holder]:
    left, chosen, candidates = dict(lacking), list[Holder](), list(useful)
    while any(left.values()):
        best = max(
            candidates, key=lambda one: sum(min(one.frees[n], a) / lacking[n] for n, a in left.items())
        )
        candidates.remove(best)
        chosen.append(best)
        left = {name: max(0, amount - best.frees[name]) for name, amount in left.items()}
    for one in list(chosen):
        others = [other for other in chosen if other is not one]
        if _suffice(others, lacking):
            chosen = others
    return chosen
