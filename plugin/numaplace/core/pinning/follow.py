"""Mode ``follow``: a container with devices runs on the CPUs of their NUMA nodes, and shares them.

Where somebody else has given it CPUs, only its memory follows.

Left alone, the kernel may run a container anywhere. So that none has less than before, the containers that
are pinned to a NUMA node request no more CPUs together than it has: the next one is left alone.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import reduce
from operator import and_

from numaplace.core.model.mask import mask_of, nodes_of, union_of
from numaplace.core.model.names import Amounts
from numaplace.core.model.ranges import ranges
from numaplace.core.pinning.pinning import Pinning


class LeftAlone(StrEnum):
    """Why a container with devices is not pinned."""

    NO_TOPOLOGY = "no-topology"
    """Its devices have no NUMA node, or one without CPUs that it may use."""
    ALL_NODES = "all-nodes"
    """Its devices are on all NUMA nodes."""
    NO_ROOM = "no-room"
    """The containers on these NUMA nodes would request more CPUs than there are."""
    OTHERS = "others"
    """Somebody else has set its CPUs: the kubelet's CPU manager, or another plugin of the runtime."""
    REFUSED = "refused"
    """It was pinned twice, and did not start."""
    UNKNOWN = "unknown"
    """The kubelet did not say in time which devices it has."""
    CLAIMS = "claims"
    """Its pod has ResourceClaims whose devices cannot be located."""


@dataclass(frozen=True, slots=True)
class Host:
    """What containers may use, by NUMA node. Without ``memory_bytes`` their memory is not pinned.

    Containers that share CPUs stay off the ``isolated`` ones. Pinned memory includes ``gpu_memory_nodes``.
    ``memory_bytes`` is ordinary memory, without the ``hugepages``, which are bytes by resource name.
    """

    cpus: Mapping[int, frozenset[int]]
    memory_bytes: Mapping[int, int] = field(default_factory=dict)
    isolated: frozenset[int] = frozenset()
    gpu_memory_nodes: tuple[int, ...] = ()
    hugepages: Mapping[int, Amounts] = field(default_factory=dict)

    @property
    def all_cpus(self) -> frozenset[int]:
        return frozenset[int]().union(*self.cpus.values())

    def cpus_of(self, mask: int) -> frozenset[int]:
        return frozenset[int]().union(*(self.cpus.get(node, ()) for node in nodes_of(mask)))

    def mask_of(self, cpus: frozenset[int]) -> int:
        return mask_of(node for node, has in self.cpus.items() if has & cpus)

    def memory_of(self, mask: int) -> int:
        return sum(self.memory_bytes.get(node, 0) for node in nodes_of(mask))


@dataclass(frozen=True, slots=True)
class Need:
    """A container's CPU request in thousandths, its memory limit (0 for none), and its hugepages in bytes."""

    milli_cpus: int = 0
    memory_bytes: int = 0
    hugepages: Amounts = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Pinned:
    """A container that runs on CPUs of the mask's NUMA nodes; ``in_memory``: its memory is there, too.

    ``given``: somebody else has chosen the CPUs.
    """

    mask: int
    cpus: frozenset[int]
    need: Need = Need()
    in_memory: bool = False
    given: bool = False
    gpu_memory_nodes: tuple[int, ...] = ()

    @property
    def pinning(self) -> Pinning:
        cpus = "" if self.given else ranges(self.cpus)
        return Pinning(cpus, ranges({*nodes_of(self.mask), *self.gpu_memory_nodes}) if self.in_memory else "")


def nodes_beside(masks: Iterable[int]) -> int:
    """Return the NUMA nodes that all devices have in common, or else all of theirs; 0 if none has any."""
    known = [mask for mask in masks if mask]
    return reduce(and_, known) or union_of(known) if known else 0


def follow(host: Host, masks: Iterable[int], need: Need, others: Collection[Pinned]) -> Pinned | LeftAlone:
    """Return where a container runs whose devices have these NUMA nodes; ``others`` are pinned already."""
    mask = nodes_beside(masks)
    cpus = host.cpus_of(mask) - host.isolated
    if not cpus:
        return LeftAlone.NO_TOPOLOGY
    if cpus == host.all_cpus - host.isolated:
        return LeftAlone.ALL_NODES
    load = largest_load(
        mask,
        (
            (one.mask, one.need.milli_cpus, 1000 * len(host.cpus_of(one.mask) - host.isolated))
            for one in others
        ),
    )
    if load + need.milli_cpus / (1000 * len(cpus)) > 1:
        return LeftAlone.NO_ROOM
    in_memory = has_memory(host, mask, need=need, others=others)
    return Pinned(mask, cpus, need, in_memory=in_memory, gpu_memory_nodes=host.gpu_memory_nodes)


def follow_cpus(
    host: Host, cpus: frozenset[int], need: Need, others: Collection[Pinned]
) -> Pinned | LeftAlone:
    """Return where a container's memory comes from whose CPUs somebody else has set.

    A CPU manager gives it as many as it requests. With more it shares them, and they change with what others
    get: its memory is left alone, too.
    """
    mask = host.mask_of(cpus)
    is_alone = need.milli_cpus == 1000 * len(cpus)
    is_everywhere = host.cpus_of(mask) == host.all_cpus
    if not is_alone or is_everywhere or not has_memory(host, mask, need=need, others=others):
        return LeftAlone.OTHERS
    return Pinned(mask, cpus, need, in_memory=True, given=True, gpu_memory_nodes=host.gpu_memory_nodes)


def has_memory(host: Host, mask: int, *, need: Need, others: Collection[Pinned]) -> bool:
    """Return whether the limits of all whose memory is pinned there fit; without a limit, none does."""
    if not need.memory_bytes or not all(host.memory_bytes.get(node) for node in nodes_of(mask)):
        return False
    if not _has_hugepages(host, mask, need=need, others=others):
        return False
    pinned = ((one.mask, one.need.memory_bytes, host.memory_of(one.mask)) for one in others if one.in_memory)
    return largest_load(mask, pinned) + need.memory_bytes / host.memory_of(mask) <= 1


def _has_hugepages(host: Host, mask: int, *, need: Need, others: Collection[Pinned]) -> bool:
    """Return whether the pages of each size are there, wherever the other containers have taken theirs.

    Applications take their hugepages at the start, and the kernel cannot reclaim them. So unbound containers
    count too: of 16 + 16 pages, one with 24 empties its own NUMA node, and takes 8 of the other.
    """
    rivals = [one.need for one in others if not one.in_memory or one.mask & mask]
    for name, wanted in need.hugepages.items():
        capacity = sum(host.hugepages.get(node, {}).get(name, 0) for node in nodes_of(mask))
        if wanted + sum(rival.hugepages.get(name, 0) for rival in rivals) > capacity:
            return False
    return True


def largest_load(mask: int, loads: Iterable[tuple[int, int, int]]) -> float:
    """Return the largest share that is taken of one of the mask's NUMA nodes.

    ``loads`` are (mask, amount, capacity of that mask): each spreads evenly over its own NUMA nodes.
    """
    taken = dict.fromkeys(nodes_of(mask), 0.0)
    for of, amount, capacity in loads:
        for node in nodes_of(of & mask):
            taken[node] += amount / capacity if capacity else 1.0
    return max(taken.values())
