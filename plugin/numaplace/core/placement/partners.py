"""The role of a request's devices in their container: they lead, follow, or have no partner."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from numaplace.core.model.located import Located, LocatedResources, Port, kinds_of
from numaplace.core.model.mask import union_of
from numaplace.core.model.names import NO_IDS, Amounts, Ids, IdsByResource, ResourceName
from numaplace.core.model.pairs import Closeness
from numaplace.core.model.pci import GPUDIRECT, NOWHERE, Site
from numaplace.core.placement.matching import Network, Spot
from numaplace.core.placement.sparing import Sites
from numaplace.core.state.snapshot import Snapshot

Offer = Callable[[ResourceName, int], tuple[Ids, Ids]]
"""Predicts for a resource and an amount the devices that the kubelet takes in any case, and its offer."""


@dataclass(frozen=True, slots=True)
class Leads:
    """The devices are to allow the best ``networks``, which the resources ``followers`` form.

    ``fellows`` are the container's other leading devices. ``beside`` is the mask of all its devices but the
    followers. ``required``: the match outranks the strategy.
    """

    networks: Sequence[Network] = ()
    followers: Collection[ResourceName] = ()
    fellows: Sequence[Spot] = ()
    beside: int = 0
    required: bool = False


@dataclass(frozen=True, slots=True)
class Follows:
    """The devices are matched with ``leaders``. The pod's other containers have ``fellows`` of the resource.

    ``lacking`` are the leaders' root ports without any other following device of the container. ``promised``
    are the root ports with free leaders, whose NICs later containers will need.
    """

    leaders: Sequence[Spot]
    fellows: Ids = NO_IDS
    lacking: frozenset[str] = frozenset()
    promised: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Spares:
    """The container needs no partners, and leaves pairs with these ``free`` ones to others."""

    free: Sites


Role = Leads | Follows | Spares | None


def role_of(
    resource: ResourceName,
    *,
    closeness: Closeness,
    located: LocatedResources,
    held: IdsByResource,
    wanted: Amounts,
    offer: Offer,
    snapshot: Snapshot | None,
    spares: bool,
) -> Role:
    """Return the resource's role, given the other devices that the container has and is still to get."""
    if resource not in located:
        return None
    kinds = kinds_of(located)
    partners = {name: how for name, how in closeness.partners_of(resource, kinds).items() if name in located}
    leading = [name for name in partners if closeness.leads(name, resource, kinds)]

    def peers(of: Collection[ResourceName]) -> list[ResourceName]:
        return [name for name in held if name in located and closeness.partners_of(name, kinds).keys() & of]

    if leaders := [spot for spot in _held(leading, held, located) if spot.port.site != NOWHERE]:
        has = {spot.port.site[GPUDIRECT] for spot in _held(peers(leading), held, located)}
        return Follows(
            leaders,
            held.get(resource, NO_IDS),
            frozenset(spot.port.site[GPUDIRECT] for spot in leaders) - has - {""},
            frozenset(site[GPUDIRECT] for site in _free(leading, located, snapshot)),
        )
    if followers := [name for name in partners if name not in leading and (held.get(name) or name in wanted)]:
        networks = [
            _network(located[name], held.get(name, NO_IDS), name, wanted, offer) for name in followers
        ]
        others = [name for name in held if name in located and name not in followers]
        return Leads(
            _with_rails(networks, [located[name] for name in followers]),
            followers,
            _held(peers(followers), held, located),
            union_of(spot.port.mask for spot in _held(others, held, located)),
            required=any(partners[name] for name in followers),
        )
    if spares and located[resource].sites and not partners.keys() & wanted.keys():
        free = _free(partners, located, snapshot)
        return Spares(free) if free else None
    return None


def spots_of(there: Located, held: Ids, free: Mapping[Port, Ids] | None = None) -> list[Spot]:
    """Return the ports with devices that are ``free``, in that order, or ``held``."""
    has, may = there.by_port(held), free or {}
    spots = []
    for port in {**may, **has}:
        counts = len(has.get(port, ())), len(may.get(port, ()))
        # Devices without a port's name share no link that numaplace knows of.
        spots.append(Spot(port, *counts, max(0, len(there.ports[port]) - sum(counts)) if port.name else 0))
    return spots


def free_devices(snapshot: Snapshot | None, resource: ResourceName) -> Ids:
    state = None if snapshot is None else snapshot.device_states.get(resource)
    return NO_IDS if state is None else frozenset(state.table.healthy).difference(state.in_use)


def _held(names: Iterable[ResourceName], held: IdsByResource, located: LocatedResources) -> list[Spot]:
    return [spot for name in names for spot in spots_of(located[name], held.get(name, NO_IDS))]


def _network(there: Located, held: Ids, name: ResourceName, wanted: Amounts, offer: Offer) -> Network:
    amount = wanted.get(name, 0)
    forced, offered = offer(name, amount) if amount else (NO_IDS, NO_IDS)
    return Network(
        spots_of(there, held | forced, there.by_port(offered)), min(amount - len(forced), len(offered))
    )


def _with_rails(networks: Sequence[Network], located: Sequence[Located]) -> list[Network]:
    """Join the resources of one card each into one network: they are its rails, and leave no choice."""
    found: list[Network] = []
    rails: list[Spot] = []
    for network, there in zip(networks, located, strict=True):
        if len({port.site for port in there.ports}) > 1:
            found.append(network)
            continue
        turns = sorted((held + turn, port) for port, held, free, _ in network.spots for turn in range(free))
        taken = Counter(port for _, port in turns[: network.wanted])
        rails += [Spot(port, held + taken[port]) for port, held, *_ in network.spots if held or taken[port]]
    return [*found, Network(rails)] if rails else found


def _free(names: Iterable[ResourceName], located: LocatedResources, snapshot: Snapshot | None) -> Sites:
    free: Counter[Site] = Counter()
    for name in names:
        if located[name].sites:
            for port, ids in located[name].by_port(free_devices(snapshot, name)).items():
                free[port.site] += len(ids)
    return free
