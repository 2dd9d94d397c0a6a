"""The facts of a rejected admission: the container, and each resource's request, free amounts and hints."""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from numaplace.core.managers.admission import Outcome
from numaplace.core.managers.amounts import amounts_of
from numaplace.core.managers.cpu.refusal import CpuRefusal
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.memory.static import MemoryRefusal, StaticMemoryPolicy
from numaplace.core.model.mask import mask_of, nodes_of, union_of, width
from numaplace.core.model.names import CPU, ResourceName, is_memory
from numaplace.core.model.pod import Container, ContainerKind, Pod
from numaplace.core.model.quantity import quantity_text
from numaplace.core.model.ranges import ranges
from numaplace.core.model.text import listed
from numaplace.core.prediction.predict import LoadedKubelet
from numaplace.core.topology_manager.hint import Hint

MOST_PLACES = 4

ByMask = Mapping[int, int]
"""Whole CPUs, bytes or devices by the mask of their NUMA nodes; the mask is 0 without topology."""


@dataclass(frozen=True, slots=True)
class Need:
    """One requested resource, in whole CPUs, bytes or devices.

    ``fits`` holds the masks of the resource's preferred hints, or is ``None`` if the resource gave no hints.
    ``free`` is the amount that was available to the container. ``capacity`` includes the reserved CPUs,
    because they count when the kubelet determines the preferred number of NUMA nodes. ``free`` and
    ``capacity`` are empty if they are not known.
    """

    resource: ResourceName
    amount: int
    fits: tuple[int, ...] | None = None
    free: ByMask = frozendict()
    capacity: ByMask = frozendict()

    @property
    def has_topology(self) -> bool:
        return any(self.capacity)

    def free_on(self, mask: int) -> int:
        return _sum_on(self.free, mask) if self.has_topology else sum(self.free.values())

    def capacity_of(self, numa_nodes: int) -> int:
        """Return the total capacity of the ``numa_nodes`` largest NUMA nodes."""
        singles = (1 << node for node in nodes_of(union_of(self.capacity)))
        largest = sorted(singles, key=lambda mask: -_sum_on(self.capacity, mask))
        return _sum_on(self.capacity, union_of(largest[:numa_nodes]))

    @property
    def prefers(self) -> int:
        """The preferred number of NUMA nodes; 0 if unknown, or if the request exceeds the capacity."""
        if self.fits:
            return width(self.fits[0])
        counts = range(1, width(union_of(self.capacity)) + 1)
        return next((count for count in counts if self.capacity_of(count) >= self.amount), 0)


@dataclass(frozen=True, slots=True)
class Reuse:
    """The ``resources`` that init ``containers`` leave to a later container, on the NUMA nodes of ``mask``.

    Each hint for such CPUs or devices includes their NUMA nodes (``generateCPUTopologyHints``,
    ``generateDeviceTopologyHints``). For example, an init container gets one of the last three CPUs of
    NUMA 0. The app container's four CPUs then fit nowhere, although NUMA 1 is empty.
    """

    containers: tuple[str, ...]
    resources: tuple[ResourceName, ...]
    mask: int


@dataclass(frozen=True, slots=True)
class Rejection:
    """Why a pod was rejected.

    ``reason`` is the reason that the kubelet reports. ``container`` is empty under the scope ``pod``.

    If a resource manager rejected the pod, ``error`` is its message, and ``failed`` are the resources
    concerned. Both are empty if the Topology Manager rejected it. ``reuse`` is set only if the resources of
    init containers caused the rejection. That is, the Topology Manager would accept the container if it did
    not have to reuse them.
    """

    reason: str
    container: str
    needs: tuple[Need, ...]
    error: str = ""
    failed: frozenset[ResourceName] = frozenset()
    reuse: Reuse | None = None


def rejection_of(outcome: Outcome, pod: Pod, managers: LoadedKubelet | None = None) -> Rejection:
    """Describe a rejected admission.

    The free amounts are read from ``managers``, which must be in the state in which the admission failed.
    """
    error = outcome.error
    hints: dict[ResourceName, Sequence[Hint] | None] = {}
    if error is None:
        name = outcome.decisions[-1].container
        hints = {resource: offered for of in outcome.decisions[-1].hints for resource, offered in of.items()}
    else:
        name = next(reversed(list(outcome.affinities)))
    container = next((one for one in pod.in_order if one.name == name), None)
    needs = []
    for resource, amount in sorted(amounts_of(pod, container).items(), key=lambda one: _order(one[0])):
        free, capacity = ({}, {}) if managers is None else _free_and_capacity(managers, resource, pod, name)
        offered = hints.get(resource)
        if capacity or offered is not None:
            fits = None if offered is None else sorted({h.mask for h in offered if h.preferred and h.mask})
            needs.append(Need(resource, amount, None if fits is None else tuple(fits), free, capacity))
    if error is None:
        reuse = _fatal_reuse(managers, pod, container) if managers and container else None
        return Rejection(outcome.reason, name, tuple(needs), reuse=reuse)
    return Rejection(outcome.reason, name, tuple(needs), str(error), frozenset(_failed(error.reason, needs)))


def _fatal_reuse(managers: LoadedKubelet, pod: Pod, container: Container) -> Reuse | None:
    """Return the init containers' resources that the container must reuse, if they caused its rejection."""
    left = {
        (one.name, resource): mask
        for one in pod.init_containers
        if one.kind is ContainerKind.INIT
        for resource in sorted(amounts_of(pod, container), key=_order)
        if (mask := _reusable_mask(managers, resource, pod, one.name))
    }
    if not left or not managers.aligns_without_reuse(pod, container):
        return None
    names = tuple(dict.fromkeys(name for name, _ in left))
    resources = tuple(dict.fromkeys(resource for _, resource in left))
    return Reuse(names, resources, union_of(left.values()))


def _reusable_mask(managers: LoadedKubelet, resource: ResourceName, pod: Pod, name: str) -> int:
    """Return the NUMA nodes of an init container's CPUs or devices that no later container has kept."""
    cpu, devices = managers.cpu, managers.devices
    if resource != CPU:
        held, reusable = devices.held(pod.uid, name).get(resource, {}), devices.reusable(pod.uid, resource)
        return union_of(mask_of(nodes) for id_, nodes in held.items() if id_ in reusable)
    if not isinstance(cpu.policy, StaticCpuPolicy):
        return 0
    left = cpu.state.assigned_bits.get((pod.uid, name), 0) & cpu.state.reusable(pod.uid)
    return mask_of(node for node, bits in cpu.policy.topology.numa.items() if bits & left)


def _order(resource: ResourceName) -> tuple[bool, bool, str]:
    """Sort as the managers are called: devices, CPUs, memory."""
    return is_memory(resource), resource == CPU, resource


def _failed(reason: str, needs: Sequence[Need]) -> Iterator[ResourceName]:
    for need in needs:
        if need.resource == CPU:
            failed = isinstance(reason, CpuRefusal)
        elif is_memory(need.resource):
            failed = isinstance(reason, MemoryRefusal)
        else:
            failed = sum(need.free.values()) < need.amount
        if failed:
            yield need.resource


def _free_and_capacity(
    managers: LoadedKubelet, resource: ResourceName, pod: Pod, name: str
) -> tuple[ByMask, ByMask]:
    """Return the resource's free amounts and its capacity.

    Amounts that this container already holds, or can reuse from init containers, count as free.
    """
    free, capacity = Counter[int](), Counter[int]()
    cpu, memory = managers.cpu, managers.memory
    if resource == CPU:
        if isinstance(cpu.policy, StaticCpuPolicy):
            own = cpu.state.reusable(pod.uid) | cpu.state.assigned_bits.get((pod.uid, name), 0)
            for node, bits in cpu.policy.topology.numa.items():
                free[1 << node] = (bits & (cpu.policy.available_bits(cpu.state) | own)).bit_count()
                capacity[1 << node] = bits.bit_count()
    elif is_memory(resource):
        if isinstance(memory.policy, StaticMemoryPolicy):
            reusable = memory.state.reusable.sizes_of(pod.uid)
            for node, of_node in memory.state.machine.nodes.items():
                table = of_node.table(resource)
                free[1 << node] = table.free + reusable.get((1 << node, resource), 0)
                capacity[1 << node] = table.allocatable
    else:
        devices = managers.devices
        usable = devices.free(resource) | devices.reusable(pod.uid, resource)
        usable |= frozenset(devices.held(pod.uid, name).get(resource, ()))
        for id_, device in (devices.published(resource) or {}).items():
            free[device.mask] += id_ in usable
            capacity[device.mask] += 1
    return dict(sorted(free.items())), dict(capacity)


def _sum_on(amounts: ByMask, mask: int) -> int:
    return sum(amount for nodes, amount in amounts.items() if nodes & mask)


def rejection_text(outcome: Outcome, pod: Pod) -> str:
    """Return the cause of a rejected admission in one clause, without free amounts."""
    text = clause(rejection_of(outcome, pod))
    return text if outcome.error else f"{outcome.message}: {text}"


def clause(rejection: Rejection) -> str:
    """Return a clause that names the rejected container, and says where each of its resources fits.

    If a resource manager rejected the container, the clause has that manager's error instead.
    """
    subject = f"container {rejection.container}" if rejection.container else "the pod"
    if rejection.error:
        failed = (need for need in rejection.needs if need.resource in rejection.failed)
        amounts = "".join(
            f"; it requests {quantity_text(need.resource, need.amount)} {need.resource}{_free(need)}"
            for need in failed
        )
        return f"for {subject}, {rejection.error}{amounts}"
    hinted = [need for need in rejection.needs if need.fits is not None]
    # Name the failing resource first. That is a resource that fits nowhere, or else the resource that needs
    # the most NUMA nodes.
    hinted.sort(key=lambda need: width(need.fits[0]) if need.fits else math.inf, reverse=True)
    places = ", ".join(f"{_requested(need)} {_fits(need)}" for need in hinted)
    if (reuse := rejection.reuse) is None:
        return f"for {subject} {places}"
    # The cause comes first, because numaplace's admission webhook (the gate) truncates a long denial message.
    return (
        f"{subject} must reuse the {listed(reuse.resources)} of {init_containers_text(reuse.containers)}"
        f" on NUMA {numa_text(reuse.mask)}, so {places}"
    )


def init_containers_text(names: Sequence[str]) -> str:
    return f"init container{'s' if len(names) > 1 else ''} {listed(names, most=MOST_PLACES)}"


def _requested(need: Need) -> str:
    return f"{need.resource} ({quantity_text(need.resource, need.amount)})"


def _fits(need: Need) -> str:
    if not need.fits:
        return f"fits nowhere{_free(need)}"
    shown = " or ".join(numa_text(mask) for mask in need.fits[:MOST_PLACES])
    shown += " or others" if len(need.fits) > MOST_PLACES else ""
    count = width(need.fits[0])
    return f"fits on NUMA {shown}" if count == 1 else f"needs {count} NUMA nodes ({shown})"


def _free(need: Need) -> str:
    masks: dict[str, list[int]] = {}
    for mask, amount in need.free.items():
        masks.setdefault(free_text(need.resource, amount), []).append(mask)
    places = []
    for text, alike in masks.items():
        if len(alike) > 2 and all(width(mask) == 1 for mask in alike):
            places.append(f"{text} on each of NUMA {numa_text(union_of(alike))}")
        else:
            places += [f"{text} on NUMA {numa_text(m)}" if m else f"{text} without topology" for m in alike]
    return f" (free: {', '.join(places)})" if need.free else ""


def numa_text(mask: int) -> str:
    return ranges(nodes_of(mask))


def free_text(resource: ResourceName, amount: int) -> str:
    """Return an amount as a quantity; bytes are rounded down to Mi, or to hundredths of a Gi."""
    if not is_memory(resource) or not amount:
        return str(amount)
    return f"{(amount * 100 >> 30) / 100:g}Gi" if amount >> 30 else f"{amount >> 20}Mi"
