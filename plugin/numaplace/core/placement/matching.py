"""Matches followers (NICs) with leaders (GPUs) on the tree of a machine's NUMA nodes and PCI bridges.

The NIC that is best for one GPU may be the only NIC near another GPU, so a container's devices are chosen
together. Trying all sets would take too long for an admission. This module uses the following terms:

- From the widest to the narrowest, the subtrees are: groups of near NUMA nodes, NUMA node, host bridge, root
  port, switch, card. A pair is a chosen GPU and a chosen NIC in the same subtree. A subtree with 2 chosen
  GPUs and 3 chosen NICs has 2 pairs.
- A network is a set of NIC ports from which the container gets some devices. It is usually the ports of one
  resource.
- The worth of a choice is one integer with a digit for each criterion in ``_CRITERIA``, the most important
  first. So worths can be added, and they compare in the order of preference.
- A gain is the worth that one more device of a network adds.

For example, a container requests two VFs for two GPUs that share a switch with the port A. The port B is
below another host bridge of their NUMA node. The gains begin with these digits:

                    GPUDIRECT_REACH  NEAR_PORTS  NIC_DISTANCE  ALL_PORTS
    first VF of A   2                1           3             1
    second VF of A  0                0           3             0
    first VF of B   0                0           at most 1     1

The first VF of A is within GPUDirect reach of both GPUs. The second VF of A adds no port, but it forms a pair
with a GPU in three subtrees: the root port, the host bridge and the NUMA node. A VF of B could form a pair
only in the NUMA node, so both VFs come from A.

Once the leaders are fixed, the gains within a subtree never increase: a second follower adds at most as much
worth as the first. So a subtree's gains come from merging the sorted gains of its children, and the largest
gains are the best devices (K. Murota, "Discrete Convex Analysis", 2003, laminar concave functions).

The leaders are chosen from the leaves of the tree upwards. For each number of leaders, a subtree keeps
several partial choices, because which choice is best depends on how many followers the other subtrees supply.
A subtree drops a choice only if another choice is at least as good in every case. The choice of followers and
the choice of leaders are both exact, and are tested against brute force.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from operator import sub
from typing import NamedTuple

from numaplace.core.model.located import Port
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.pci import GPUDIRECT, Level
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.preference import Criterion
from numaplace.util.deadline import Interrupt, never

_BASE = 1 << 24
"""The range of one digit of a worth. No sum over a request's devices carries into the next digit."""

_CRITERIA = (
    Criterion.GPUDIRECT_REACH,
    Criterion.NEAR_PORTS,
    Criterion.NIC_DISTANCE,
    Criterion.ALL_PORTS,
    Criterion.SAME_SWITCH,
    Criterion.LOCAL_CPUS,
    Criterion.GPUS_WITHOUT_A_NIC,
    Criterion.IDLE_PORTS,
    Criterion.EVEN_PORTS,
)


def _unit(criterion: Criterion) -> int:
    """Return the worth of one point in the criterion's digit. The lowest digit is ``_EARLIER_PORT``."""
    return int(_BASE ** (len(_CRITERIA) - sorted(_CRITERIA).index(criterion)))


_GPUDIRECT_REACH = _unit(Criterion.GPUDIRECT_REACH)
_NEAR_PORTS = _unit(Criterion.NEAR_PORTS)
_NIC_DISTANCE = _unit(Criterion.NIC_DISTANCE)
_ALL_PORTS = _unit(Criterion.ALL_PORTS)
_SAME_SWITCH = _unit(Criterion.SAME_SWITCH)
_LOCAL_CPUS = _unit(Criterion.LOCAL_CPUS)
_GPUS_WITHOUT_A_NIC = _unit(Criterion.GPUS_WITHOUT_A_NIC)
_IDLE_PORTS = _unit(Criterion.IDLE_PORTS)
_EVEN_PORTS = _unit(Criterion.EVEN_PORTS)
_EARLIER_PORT = 1
"""The lowest digit prefers earlier ports, because the caller has sorted them by all remaining criteria.

The digit also identifies the port to which a gain belongs.
"""

_MOST_USED = 1023
"""A port's used devices are counted up to this number, so that the sum over a request fits one digit."""

_RIVALS = 4
"""``_unbeaten`` compares each choice with only this many of the best choices.

It may therefore keep a choice that could be dropped. That costs time, but does not change the result.
"""


class PortUse(NamedTuple):
    """How the devices of one port are used.

    The fields count devices. ``allocated`` devices already belong to the container, ``available`` devices may
    be added to it, and ``used_by_others`` counts the port's remaining devices.
    """

    port: Port
    allocated: int
    available: int = 0
    used_by_others: int = 0


@dataclass(frozen=True, slots=True)
class Network:
    """The ports for one kind of traffic, and the number of their devices that the container still needs."""

    port_uses: Sequence[PortUse]
    needed: int = 0


class Match(NamedTuple):
    """The best choice of leaders, and how good it is."""

    worth: int
    """The digits from ``GPUDIRECT_REACH`` to ``SAME_SWITCH``."""
    with_local_cpus: int
    """The digit of ``LOCAL_CPUS``.

    A ``Match`` omits the less important digits, because they do not affect the choice of NUMA nodes.
    """
    taken: Counter[Port]
    """The number of leaders to take from each port."""


class _Member(NamedTuple):
    """A port of leaders or followers in the tree. ``network`` and ``gains`` are only set for followers.

    ``route`` names the port's subtrees, the widest first. An empty name means that the port shares that
    subtree with no other port. Each route ends with an empty name.
    """

    route: tuple[str, ...]
    allocated: int
    available: int
    port: Port
    network: int = 0
    gains: tuple[int, ...] = ()


class _PartialChoice(NamedTuple):
    """The leaders ``taken`` in a subtree, their ``worth`` so far, and each network's gains, largest first."""

    worth: int
    gains: tuple[tuple[int, ...], ...]
    taken: tuple[Port, ...]


_ChoicesByCount = dict[int, list[_PartialChoice]]
"""The choices by their number of leaders. Of equally good ones, that with earlier leaders comes first."""


def best_followers(
    topology: NumaTopology, leaders: Sequence[PortUse], network: Network, *, without_nic: Collection[str]
) -> list[Port]:
    """Return the port of each needed device, the best first. A port may appear several times.

    ``without_nic`` names the root ports whose leaders have no NIC yet. Among equally near ports, a port below
    such a root port wins. Further ties go to the port that other containers use least. After that, they go to
    the port on which this container has the fewest devices, and finally to the port that is listed first.
    """
    size = sum(leader.allocated for leader in leaders)
    (gains,) = Matcher(topology, [network], size=size, without_nic=without_nic).best_choice(leaders).gains
    return [network.port_uses[_fewer_is_better(_digit(gain, _EARLIER_PORT))].port for gain in gains]


def _digit(worth: int, unit: int) -> int:
    return worth // unit % _BASE


def _fewer_is_better(count: int) -> int:
    """Turn a count into a digit that is highest for 0, or such a digit back into its count."""
    return _BASE - 1 - count


class Matcher:
    """Finds the best leaders for a container that will have ``size`` leaders in total.

    ``cpu_capacity`` is the number of leaders for which each NUMA node has enough free CPUs. Only
    ``best_followers`` passes ``without_nic``, which turns on the digits that break ties between followers.
    Use one instance for all sets of NUMA nodes that a request compares, so that each subtree is computed only
    once.
    """

    def __init__(
        self,
        topology: NumaTopology,
        networks: Sequence[Network],
        *,
        size: int,
        cpu_capacity: Mapping[int, int] | None = None,
        without_nic: Collection[str] | None = None,
        interrupt: Interrupt = never,
    ) -> None:
        self._neighborhoods = topology.neighborhoods
        self._numa_depth = len(next(iter(self._neighborhoods.values()), ()))
        self._root_port_depth = self._numa_depth + Level.NODE - GPUDIRECT
        self._pair_worths = (*[_NIC_DISTANCE] * (self._root_port_depth + 1), *[_SAME_SWITCH] * GPUDIRECT)
        self._size, self._cpu_capacity = size, cpu_capacity or {}
        self._without_nic, self._interrupt = without_nic, interrupt
        self._networks = networks
        self._needed = [network.needed for network in networks]
        # Each network's devices per leader, rounded up.
        self._per_leader = [
            -(-(network.needed + sum(use.allocated for use in network.port_uses)) // max(size, 1))
            for network in networks
        ]
        self._choices_cache: dict[tuple[int, tuple[_Member, ...], int, int], _ChoicesByCount] = {}
        self._numa_routes: dict[int, tuple[str, ...]] = {}
        self._root_port_masks: dict[str, int] = {}
        self._followers: list[_Member] | None = None

    def best(self, leaders: Sequence[PortUse]) -> Match:
        """Return the best available leaders to add to the allocated ones. Earlier ports win a tie."""
        choice = self.best_choice(leaders)
        total = _total(choice)
        return Match(total // _SAME_SWITCH, _digit(total, _LOCAL_CPUS), Counter(choice.taken))

    def best_choice(self, leaders: Sequence[PortUse]) -> _PartialChoice:
        if self._followers is None:
            # A plugin may publish a device without a NUMA node. It then gets the NUMA node of another device
            # below its root port.
            port_uses = (*leaders, *(use for network in self._networks for use in network.port_uses))
            self._root_port_masks = {
                use.port.site[GPUDIRECT]: use.port.mask for use in port_uses if use.port.mask
            }
            self._root_port_masks.pop("", None)
            self._followers = list(self._follower_members())
        members = tuple(
            _Member(self._route(port), allocated, available, port)
            for port, allocated, available, _ in leaders
        )
        count = min(self._size - sum(one.allocated for one in members), sum(one.available for one in members))
        return max(
            self._choices_in_subtree(0, members, self._followers, least=count, most=count)[count], key=_total
        )

    def _route(self, port: Port) -> tuple[str, ...]:
        mask = port.mask or self._root_port_masks.get(port.site[GPUDIRECT], 0)
        if mask not in self._numa_routes:
            node = nodes_of(mask)[0] if mask else -1
            self._numa_routes[mask] = (
                *self._neighborhoods.get(node, ("unknown",) * self._numa_depth),
                str(node),
            )
        return (*self._numa_routes[mask], *port.site[Level.PHB :: -1], "")

    def _follower_members(self) -> Iterable[_Member]:
        """Yield each port of the networks, with the gains that do not depend on the leaders."""
        for number, network in enumerate(self._networks):
            for position, (port, allocated, available, used_by_others) in enumerate(network.port_uses):
                gains = [_IDLE_PORTS * max(0, _MOST_USED - used_by_others)] * min(available, network.needed)
                if self._without_nic is not None and gains:
                    tie_break = _EARLIER_PORT * _fewer_is_better(position)
                    tie_break += _EVEN_PORTS * _fewer_is_better(allocated)
                    gains = [gain + tie_break - _EVEN_PORTS * turn for turn, gain in enumerate(gains)]
                    if not allocated and port.site[GPUDIRECT] in self._without_nic:
                        gains[0] += _GPUS_WITHOUT_A_NIC
                if gains and not allocated:
                    gains[0] += _ALL_PORTS
                yield _Member(self._route(port), allocated, available, port, number, tuple(gains))

    def _choices_in_subtree(
        self, depth: int, leaders: tuple[_Member, ...], followers: Sequence[_Member], *, least: int, most: int
    ) -> _ChoicesByCount:
        """Return the choices to take ``least`` to ``most`` of the leaders of one subtree.

        The routes of all ``leaders`` are equal before the index ``depth``.
        """
        key = (depth, leaders, least, most)
        if key in self._choices_cache:
            return self._choices_cache[key]
        self._interrupt()
        # Nested subtrees that contain the same ports are handled in one step, down to the depth ``split``.
        routes = [one.route for one in (*leaders, *followers)]
        first, last, split = min(routes), max(routes), depth
        while first[split] and first[split] == last[split]:
            split += 1
        choices = self._combine_children(split, leaders, followers, least=least, most=most)
        if split > depth:
            allocated = sum(one.allocated for one in leaders)
            for count, found in choices.items():
                choices[count] = self._add_pair_worth(
                    found, range(depth, split), first, allocated + count, followers
                )
        self._choices_cache[key] = choices
        return choices

    def _combine_children(
        self, depth: int, leaders: tuple[_Member, ...], followers: Sequence[_Member], *, least: int, most: int
    ) -> _ChoicesByCount:
        """Return the choices of a subtree from those of its children, which are the subtrees at ``depth``."""
        children: dict[str, tuple[list[_Member], list[_Member]]] = {}
        # Within a NUMA node, a leader's subtree matters only if it contains a follower. The leaders of all
        # other subtrees are equally good, so they are collected under the empty name.
        names = {one.route[depth] for one in (followers if depth > self._numa_depth else leaders)}
        for leader in leaders:
            name = leader.route[depth]
            children.setdefault(name if name in names else "", ([], []))[0].append(leader)
        gains: list[list[int]] = [[] for _ in self._needed]
        ports_in_use = 0
        for follower in followers:
            if (name := follower.route[depth]) and name in children:
                children[name][1].append(follower)
            else:
                gains[follower.network] += follower.gains
                ports_in_use += bool(follower.allocated)
        alike, _ = children.pop("", ([], []))
        ports = tuple([leader.port for leader in alike for _ in range(min(leader.available, most))][:most])
        own_gains = self._largest_gains(gains)
        choices = {
            count: [_PartialChoice(_ALL_PORTS * ports_in_use, own_gains, ports[:count])]
            for count in range(len(ports) + 1)
        }
        later = sum([leader.available for leader in leaders]) - sum([leader.available for leader in alike])
        for child_leaders, child_followers in children.values():
            available = sum([leader.available for leader in child_leaders])
            later -= available
            child = self._choices_in_subtree(
                depth, tuple(child_leaders), child_followers, least=0, most=min(most, available)
            )
            choices = self._join_choices(choices, child, least=least - later, most=most)
        return choices

    def _largest_gains(self, gains: Iterable[Iterable[int]]) -> tuple[tuple[int, ...], ...]:
        return tuple(
            [
                tuple(sorted(some, reverse=True)[:needed])
                for some, needed in zip(gains, self._needed, strict=True)
            ]
        )

    def _join_choices(
        self, earlier: _ChoicesByCount, later: _ChoicesByCount, *, least: int, most: int
    ) -> _ChoicesByCount:
        """Combine the choices of two disjoint subtrees, for totals of ``least`` to ``most`` leaders."""
        joined: _ChoicesByCount = {}
        for before in sorted(earlier, reverse=True):
            self._interrupt()
            for more, others in later.items():
                if least <= before + more <= most:
                    joined.setdefault(before + more, []).extend(
                        _PartialChoice(
                            one.worth + other.worth,
                            self._largest_gains(map(tuple.__add__, one.gains, other.gains, strict=True)),
                            one.taken + other.taken,
                        )
                        for one in earlier[before]
                        for other in others
                    )
        return {count: _unbeaten(choices) for count, choices in joined.items()}

    def _add_pair_worth(
        self,
        choices: list[_PartialChoice],
        levels: range,
        route: Sequence[str],
        leaders: int,
        followers: Sequence[_Member],
    ) -> list[_PartialChoice]:
        """Add the worth of the pairs that this number of leaders can form in the subtrees at ``levels``."""
        if not leaders:
            return choices
        pair = sum(self._pair_worths[levels.start : levels.stop])
        worth = 0
        if self._numa_depth in levels:
            worth += _LOCAL_CPUS * min(leaders, self._cpu_capacity.get(int(route[self._numa_depth]), 0))
        bonuses: list[list[int]] = []
        for number, per_leader in enumerate(self._per_leader):
            ports = [one for one in followers if one.network == number]
            allocated = sum(one.allocated for one in ports)
            # Each award is a tuple of three numbers: its worth, how many followers can earn it, and how many
            # allocated followers have already earned it.
            awards = [(pair, per_leader * leaders, allocated)]
            if self._root_port_depth in levels:
                in_use = sum(bool(one.allocated) for one in ports)
                awards += [
                    (_NEAR_PORTS, min(per_leader * leaders, len(ports)), in_use),
                    (_GPUDIRECT_REACH * leaders, 1, allocated),
                ]
            bonus = [0] * len(choices[0].gains[number])
            for award, room, filled in awards:
                worth += award * min(room, filled)
                for position in range(min(room - filled, len(bonus))):
                    bonus[position] += award
            bonuses.append(bonus)
        return [
            _PartialChoice(
                choice.worth + worth,
                tuple(map(_with_bonus, choice.gains, bonuses, strict=True)),
                choice.taken,
            )
            for choice in choices
        ]


def _with_bonus(gains: Sequence[int], bonus: Sequence[int]) -> tuple[int, ...]:
    return tuple(map(int.__add__, gains, bonus, strict=True))


def _total(choice: _PartialChoice) -> int:
    return choice.worth + sum(map(sum, choice.gains))


def _unbeaten(choices: list[_PartialChoice]) -> list[_PartialChoice]:
    """Drop each choice that another equals or beats, for any number of followers from this subtree."""
    if len(choices) == 1:
        return choices
    kept: dict[object, _PartialChoice] = {}
    rivals: list[_PartialChoice] = []
    for choice in sorted(choices, key=_total, reverse=True):
        if choice.gains not in kept and not any(_beats(rival, choice) for rival in rivals):
            kept[choice.gains] = choice
            rivals = [*rivals, choice][:_RIVALS]
    return list(kept.values())


def _beats(one: _PartialChoice, other: _PartialChoice) -> bool:
    """Return whether ``one`` is at least as good as ``other``, for any number of followers."""
    lead = one.worth - other.worth
    for mine, theirs in zip(one.gains, other.gains, strict=True):
        lead += min(accumulate(map(sub, mine, theirs, strict=True), initial=0))
    return lead >= 0
