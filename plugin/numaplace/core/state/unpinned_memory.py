"""Counts memory that nothing pins on the NUMA nodes of each container's exclusive CPUs.

Linux takes a page from the NUMA node of the CPU that first touches it, and from another NUMA node once that
one is full. For example, four caches with 2 CPUs and 25 GiB fit the CPUs of one NUMA node. If it has 64 GiB,
36 GiB of their memory are remote. Steering avoids that (``core.steering.wanted``), and ``doctor`` and
``simulate`` report what remains.

The amounts are requests, of memory and of hugepages. Containers without exclusive CPUs run on all NUMA nodes,
and an init container's memory is soon free again, so those count nowhere. Neither does a pod whose spec is
not known.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from numaplace.core.managers.cpu.state import CpuState
from numaplace.core.managers.cpu.static import exclusive_cpus
from numaplace.core.managers.memory.machine import machine_memory
from numaplace.core.managers.memory.requests import container_requests
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import MEMORY, Amounts, PodKey, ResourceName
from numaplace.core.model.pod import ContainerKind, Pod
from numaplace.core.model.podresources import PodUse
from numaplace.core.model.quantity import binary_text
from numaplace.core.model.text import listed
from numaplace.core.model.topology import NumaTopology

MemoryLeft = Mapping[int, Amounts]
"""The bytes that each NUMA node has left, by type. An excess of requests is negative."""


def all_left(sizes: Mapping[int, Amounts]) -> MemoryLeft:
    """Return what empty NUMA nodes have left. In the physical ``sizes``, ``memory`` includes the hugepages.

    Nothing is kept back for the kernel. Pods are often sized to their share of a node, and a reserve would
    send the last pod that fits a NUMA node to an empty one, which a large pod needs.
    """
    return {
        node: {type_: table.allocatable for type_, table in memory.tables.items()}
        for node, memory in machine_memory(sizes, {}).nodes.items()
    }


class Holding(NamedTuple):
    """A container's exclusive CPUs, and the bytes that count beside them."""

    pod: PodKey
    container: str
    cpus: frozenset[int]
    amounts: Amounts


def counted_memory(pod: Pod) -> dict[str, Amounts]:
    """Return the bytes that count if the CPU manager is static, by container."""
    lasting = (one for one in pod.in_order if one.kind is not ContainerKind.INIT)
    return {one.name: container_requests(one) for one in lasting if exclusive_cpus(pod, one)}


def listed_holdings(pods: Iterable[PodUse], specs: Mapping[PodKey, Pod]) -> Iterator[Holding]:
    for use in pods:
        cpus = {one.name: one.cpus for one in use.containers if one.cpus and not one.memory}
        if cpus and use.key in specs:
            counted = counted_memory(specs[use.key])
            yield from (Holding(use.key, name, cpus[name], counted[name]) for name in cpus if name in counted)


def planned_holdings(pod: Pod, state: CpuState) -> Iterator[Holding]:
    """Yield the pod's containers to which a model of the CPU manager has given CPUs so far."""
    for name, amounts in counted_memory(pod).items():
        if cpus := state.cpus(pod.uid, name):
            yield Holding(pod.key, name, cpus, amounts)


def left_after(left: MemoryLeft, holdings: Iterable[Holding], topology: NumaTopology) -> MemoryLeft:
    """Subtract the holdings. A container on several NUMA nodes counts in proportion to its CPUs there.

    An empty ``left`` says that memory is not counted, and stays empty.
    """
    after = {node: Counter(amounts) for node, amounts in left.items()}
    for holding in holdings if left else ():
        for node, cpus in topology.cpus.items():
            if local := len(holding.cpus & cpus):
                part = {type_: size * local // len(holding.cpus) for type_, size in holding.amounts.items()}
                after.setdefault(node, Counter()).subtract(part)
    return after


def remote_bytes(left: MemoryLeft, needed: Amounts, mask: int) -> tuple[int, ...]:
    """Return how much of each needed type does not fit on the NUMA nodes of ``mask``, hugepages first.

    They come first because a program that binds its hugepages, as DPDK does, fails without local ones.
    """
    nodes = [left.get(node, {}) for node in nodes_of(mask)]
    return tuple(
        max(needed[type_] - sum(max(node.get(type_, 0), 0) for node in nodes), 0)
        for type_ in sorted(needed, key=lambda type_: (type_ == MEMORY, type_))
    )


@dataclass(frozen=True, slots=True)
class Overcommit:
    """The containers on the CPUs of NUMA ``node`` request more of ``resource`` than it has."""

    node: int
    resource: ResourceName
    requested_bytes: int
    size_bytes: int
    pods: tuple[PodKey, ...]

    @property
    def summary(self) -> str:
        return (
            f"the containers on the CPUs of NUMA {self.node} request {binary_text(self.requested_bytes)} of "
            f"{self.resource}, but it has {binary_text(self.size_bytes)}"
        )

    @property
    def detail(self) -> str:
        pods = listed(["/".join(key) for key in self.pods])
        return f"memory is not pinned, so the rest comes from other NUMA nodes if it is used; pods: {pods}"


OVERCOMMIT_REMEDY = (
    "lower requests that the pods do not use, or run fewer of these pods on this node "
    "(docs/steering.md#limits)"
)


def overcommits(
    topology: NumaTopology, sizes: Mapping[int, Amounts], holdings: Iterable[Holding]
) -> Iterator[Overcommit]:
    """Yield each excess over the physical ``sizes``, in which ``memory`` includes the hugepages."""
    held, physical = tuple(holdings), all_left(sizes)
    if not any(amounts[MEMORY] for amounts in physical.values()):
        return
    for node, left in sorted(left_after(physical, held, topology).items()):
        for type_ in sorted(type_ for type_ in left if left[type_] < 0):
            size = physical.get(node, {}).get(type_, 0)
            pods = {one.pod for one in held if one.amounts.get(type_) and one.cpus & topology.cpus[node]}
            yield Overcommit(node, type_, size - left[type_], size, tuple(sorted(pods)))
