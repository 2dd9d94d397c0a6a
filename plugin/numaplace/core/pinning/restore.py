"""Rebuilds the ledger of exclusive CPUs and memory from the containers that the runtime lists.

The pod's spec decides how many exclusive CPUs a container is entitled to. The container's current cpuset
decides which CPUs it keeps. numaplace's annotation on the container is used only where the cpuset is
ambiguous, for example if two containers have the same CPUs, or if memory is not bound. The module ``ledger``
defines the terms *ledger* and *holding*.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import reduce
from operator import or_

from numaplace.core.managers.cpu.state import ContainerKey
from numaplace.core.model.mask import mask_of
from numaplace.core.model.names import MEMORY, ResourceName
from numaplace.core.model.pod import PodUid
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.pinning.allocator import Allocator
from numaplace.core.pinning.ledger import EMPTY, Holding, Ledger


@dataclass(frozen=True, slots=True)
class RunningContainer:
    """A container's cpuset (empty if none is set), and the CPUs and memory that its spec entitles it to.

    ``annotated`` is the holding that numaplace's annotation records. It may be outdated, because a
    container's annotations cannot change after its creation.
    """

    key: ContainerKey
    cpu_bits: int = 0
    memory_nodes: frozenset[int] = frozenset()
    annotated: Holding | None = None
    whole_cpus: int = 0
    memory_bytes: Mapping[ResourceName, int] = frozendict()

    @property
    def is_foreign(self) -> bool:
        return self.cpu_bits != 0 and self.annotated is not None and self.annotated.foreign

    @property
    def is_as_annotated(self) -> bool:
        return self.annotated is not None and self.annotated.cpu_bits == self.cpu_bits


def restore(allocator: Allocator, running: Iterable[RunningContainer], ledger: Ledger = EMPTY) -> Ledger:
    """Return the ledger with the holdings that these containers keep. Their order does not matter.

    If a container is entitled to exclusive CPUs and has an exclusive cpuset, it keeps that cpuset. That holds
    even if the cpuset comes from an earlier daemon with other settings, or from a kubelet with the ``static``
    policy. The caller must resize a cpuset whose size differs from the request. The caller also assigns CPUs
    to each entitled container that has no exclusive cpuset.

    All other containers belong in the shared pool, unless their annotation says that another component sets
    their cpuset.
    """
    containers = sorted(running, key=lambda container: (not container.is_as_annotated, container.key))
    pools = {container.cpu_bits for container in containers if not container.whole_cpus}
    holdings, taken = dict(ledger.holdings), 0
    for holding in holdings.values():
        taken |= 0 if holding.foreign else holding.cpu_bits
    for container in containers:
        if container.is_foreign:
            holdings[container.key] = foreign_holding(allocator, container.cpu_bits)
            continue
        bits = container.cpu_bits & allocator.usable_bits
        if bits & taken or not _is_own(allocator, container, pools):
            bits = 0
        taken |= bits
        is_binding = not allocator.settings.unbound_memory
        bound = _bound_memory(allocator, container) if is_binding else ()
        # Under ``nri.memory: true``, the caller plans and binds a Guaranteed container without a holding.
        may_count = bits or not is_binding or MEMORY not in container.memory_bytes
        memory = bound or (_annotated_memory(allocator, container) if may_count else ())
        if bits or memory:
            unbound = is_binding and bool(memory) and not bound
            holdings[container.key] = Holding(bits, memory, created=True, unbound=unbound)
    return Ledger(holdings, ledger.planned_at)


def with_idle(restored: Ledger, previous: Ledger, existing: Collection[ContainerKey]) -> Ledger:
    """Return ``restored`` plus the ``previous`` holdings of containers that do not exist at the moment.

    A previous holding is dropped if another pod now runs on its CPUs. It is also dropped if another
    component had set its CPUs, or if the runtime had not yet created any container of its pod.
    """
    by_pod: dict[PodUid, int] = {}
    for (uid, _), holding in restored.holdings.items():
        by_pod[uid] = by_pod.get(uid, 0) | holding.cpu_bits
    taken = reduce(or_, by_pod.values(), 0)
    idle = {
        key: holding
        for key, holding in previous.holdings.items()
        if key not in existing
        and not holding.foreign
        and key[0] not in previous.planned_at
        and not holding.cpu_bits & taken & ~by_pod.get(key[0], 0)
    }
    return Ledger({**restored.holdings, **idle})


def within(allocator: Allocator, ledger: Ledger) -> Ledger:
    """Return the ledger without the CPUs and the memory that the allocator can no longer use."""
    nodes = allocator.memory.initial_state().machine.nodes.keys()
    holdings = {
        key: replace(
            holding,
            cpu_bits=holding.cpu_bits & allocator.usable_bits,
            memory=holding.memory if nodes >= set(holding.memory_nodes) else (),
        )
        for key, holding in ledger.holdings.items()
    }
    return replace(ledger, holdings=holdings)


def foreign_holding(allocator: Allocator, cpu_bits: int) -> Holding:
    """Return the holding of a container whose cpuset another component sets.

    If the cpuset includes all CPUs that numaplace never assigns (``always_shared_bits``), it is taken to be
    the other component's shared pool. The holding then has no CPUs, so numaplace can still assign them to
    other containers.
    """
    is_pool = not allocator.always_shared_bits & ~cpu_bits
    return Holding(0 if is_pool else cpu_bits & allocator.cpu.topology.all_bits, created=True, foreign=True)


def _is_own(allocator: Allocator, container: RunningContainer, pools: set[int]) -> bool:
    """Return whether the cpuset is an earlier exclusive allocation, as opposed to a shared pool."""
    bits, always_shared = container.cpu_bits, allocator.always_shared_bits
    if not container.whole_cpus:
        return False
    if container.is_as_annotated:
        return True
    if bits in pools:
        return False
    was_created_sharing = container.annotated is not None and not container.annotated.cpu_bits
    if bits.bit_count() == container.whole_cpus and not was_created_sharing:
        return always_shared & ~bits != 0
    # The cpuset can be smaller than the request, if a resize found no more CPUs.
    return bits.bit_count() <= container.whole_cpus and not bits & always_shared


def _bound_memory(allocator: Allocator, container: RunningContainer) -> tuple[MemoryBlock, ...]:
    machine = allocator.memory.initial_state().machine
    nodes = tuple(sorted(container.memory_nodes.difference(allocator.gpu_memory_nodes)))
    if not nodes or not machine.nodes.keys() >= set(nodes):
        return ()
    # The ``cpuset.mems`` of a container with unbound memory also lists all NUMA nodes. So if all are listed,
    # the annotation decides whether the memory is bound.
    is_bound = len(nodes) < len(machine.nodes) or nodes == (container.annotated or Holding()).memory_nodes
    if not is_bound or not machine.satisfies(mask_of(nodes), container.memory_bytes):
        return ()
    return tuple(MemoryBlock(type_, size, nodes) for type_, size in container.memory_bytes.items())


def _annotated_memory(allocator: Allocator, container: RunningContainer) -> tuple[MemoryBlock, ...]:
    """Return the memory that the container was created with, unless the machine has lost its NUMA nodes.

    A container that has shrunk since is counted with its present size. The caller resizes one that has grown,
    once the others' memory is known.
    """
    annotated, sizes = container.annotated or Holding(), container.memory_bytes
    nodes = allocator.memory.initial_state().machine.nodes
    blocks = [one for one in annotated.memory if one.type in sizes]
    is_complete = {one.type for one in blocks} >= {type_ for type_, size in sizes.items() if size}
    if not is_complete or not set(annotated.memory_nodes).issubset(nodes):
        return ()
    return tuple(replace(one, size_bytes=min(one.size_bytes, sizes[one.type])) for one in blocks)
