"""Searches all free devices for a better choice than a container's. It must import nothing of numaplace.

A choice is *better* if it has a lower cost in links, near NICs, NUMA nodes or sockets, and a higher cost in
none. Each exception names the page that states it.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from itertools import combinations
from operator import attrgetter

from ground_truth import CPUS_PER_NODE, Hardware, Holding, Outcome, Pod, Pool

LINKS, NUMA_NODES, SOCKETS = "pairs without a link", "NUMA nodes", "sockets"
AREAS = {
    "switch": attrgetter("numa", "switch"),
    "NUMA node": attrgetter("numa"),
    "socket": attrgetter("socket"),
}

Networks = Mapping[str, list[Hardware]]


class BestChoice:
    """A node just before an admission. ``others`` are the outcomes of its running pods."""

    def __init__(
        self, pools: Mapping[str, Pool], others: Collection[Outcome], *, aligns: bool, packs: bool
    ) -> None:
        self._pools = {name: pool for name, pool in pools.items() if not pool.has_tickets}
        self._taken = set().union(*(self._ids(holding) for pod in others for holding in pod.values()))
        self._aligns, self._packs = aligns, packs

    def faults(self, pod: Pod, outcome: Outcome) -> Iterator[str]:
        taken, reused = set(self._taken), set()
        for container in pod.containers if outcome else ():
            holding = outcome[container.name]
            if container.role != "init":
                later = pod.containers[-1].devices if container is not pod.containers[-1] else {}
                yield from self._better_choice(holding, taken=taken, reused=reused, later=later)
                taken |= self._ids(holding)
            elif container.devices != pod.containers[-1].devices:
                # gpudirect.md: the kubelet picks reused devices without a call
                reused = self._ids(holding)

    def _ids(self, holding: Holding) -> set[str]:
        return {id_ for name in self._pools for id_ in holding.devices.get(name, ())}

    def _better_choice(
        self, holding: Holding, *, taken: set[str], reused: set[str], later: Mapping[str, int]
    ) -> Iterator[str]:
        pools = [pool for name, pool in self._pools.items() if name in holding.devices]
        if not pools or pools[0].way == "direct":
            return  # gpudirect.md: without the relay, a VF follows "only if the GPU is allocated first"
        leading, *following = pools
        if leading.is_rail:
            return  # gpudirect.md: "A pod that requests rails has already chosen its NICs"
        held, free = {}, {}
        for pool in following if leading.is_gpu else ():
            ids = holding.devices[pool.name]
            offered = ids if pool.is_rail else self._offer(pool, ids, taken)
            held.setdefault(pool.network, []).extend(map(pool.devices.get, ids))
            free.setdefault(pool.network, []).extend(map(pool.devices.get, offered))

        chosen = holding.devices[leading.name]
        offer = self._offer(leading, chosen, taken)
        costs = _costs(leading, chosen, held, available=held)

        def leaves_room(ids: list[str]) -> bool:
            rest = _numa_nodes(leading, [id_ for id_ in offer if id_ not in ids])
            return max(rest.values(), default=0) >= later.get(leading.name, 0)

        for ids in _distinct_sets(leading, offer, len(chosen), required=reused.intersection(chosen)):
            if leading.is_gpu and leaves_room(chosen) and not leaves_room(ids):
                continue  # placement.md: "Room for a later container"
            theirs = _costs(leading, ids, held, available=free)
            if any(theirs[name] > costs[name] for name in costs):
                continue
            gains = {name for name in costs if theirs[name] < costs[name]}
            if not leading.has_preference:
                gains.discard(LINKS)  # placement.md: without a plugin's choice, links come after the strategy
            if not _compute_nodes(holding) <= _numa_nodes(leading, ids).keys():
                gains.discard(SOCKETS)  # placement.md: the CPUs and the memory come first
            if gains and self._may_replace(leading, chosen, ids, offer=offer):
                cards = " ".join(_cards(leading, ids))
                yield f"{cards} would have fewer {', '.join(sorted(gains))}"
                return

    def _offer(self, pool: Pool, chosen: list[str], taken: set[str]) -> list[str]:
        free = [id_ for id_ in pool.devices if id_ not in taken]
        if not self._aligns:
            return free
        # placement.md: "An aligning policy chooses the NUMA nodes before numaplace is called"
        nodes = _numa_nodes(pool, chosen)
        if len(nodes) > 1 and not pool.is_gpu:
            return chosen  # The kubelet may have taken all NICs of its NUMA nodes without a call.
        return [id_ for id_ in free if pool.devices[id_].numa in nodes]

    def _may_replace(self, pool: Pool, chosen: list[str], ids: list[str], *, offer: list[str]) -> bool:
        """Return whether the manual leaves the choice between these two sets to numaplace."""
        if _cards(pool, ids) == _cards(pool, chosen):
            return True
        if self._aligns and _numa_nodes(pool, ids) != _numa_nodes(pool, chosen):
            return False
        if pool.has_shares:
            return False  # internals/relay.md: "the least busy cards"
        if not pool.has_preference or len(ids) == 1 or pool.has_hives:
            return True
        if not self._packs and any(one.bridge is not None for one in pool.devices.values()):
            return False  # placement.md: under spread, "NVLinks are left to the plugin"
        # relay.md: numaplace decides "between devices that are equally good for the plugin"
        others = [id_ for id_ in offer if id_ not in ids]
        return set(pool.choose(pool.devices, [*ids, *others], (), len(ids))) == set(ids)


def _distinct_sets(pool: Pool, offer: list[str], size: int, *, required: set[str]) -> Iterator[list[str]]:
    """Yield each choice of cards once: the VFs of a port are all alike."""
    seen = set()
    for more in combinations((id_ for id_ in offer if id_ not in required), size - len(required)):
        cards = _cards(pool, more)
        if cards not in seen:
            seen.add(cards)
            yield [*required, *more]


def _costs(pool: Pool, ids: list[str], held: Networks, *, available: Networks) -> dict[str, int]:
    """Return the costs of the leading devices with the best ``available`` NICs, as many as are ``held``.

    The areas nest, so one choice of NICs is the best for all three of them.
    """
    devices = [pool.devices[id_] for id_ in ids]
    costs = {
        LINKS: sum(a.bridge is None or a.bridge != b.bridge for a, b in combinations(devices, 2)),
        NUMA_NODES: len({one.numa for one in devices}),
        SOCKETS: len({one.socket for one in devices}),
    }
    for network, nics in available.items():
        for area, area_of in AREAS.items():
            # gpudirect.md: of ids without a PCI address, "only their NUMA nodes are matched"
            if pool.is_locatable or area != "switch":
                pairs = (Counter(map(area_of, devices)) & Counter(map(area_of, nics))).total()
                costs[f"GPUs without {network} on their {area}"] = len(ids) - min(pairs, len(held[network]))
    return costs


def _cards(pool: Pool, ids: Collection[str]) -> tuple[str, ...]:
    return tuple(sorted(pool.devices[id_].card for id_ in ids))


def _numa_nodes(pool: Pool, ids: list[str]) -> Counter[int]:
    return Counter(pool.devices[id_].numa for id_ in ids)


def _compute_nodes(holding: Holding) -> set[int]:
    return {cpu // CPUS_PER_NODE for cpu in holding.cpus} | holding.memory
