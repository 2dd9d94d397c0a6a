"""Validates ``reservedMemory`` as the kubelet does. A kubelet with an invalid value does not start.

For each memory type, the sum over all NUMA nodes must equal the amount that the kubelet keeps back from pods.
That amount is ``systemReserved`` + ``kubeReserved`` + the hard eviction threshold ``memory.available``
(kubernetes/kubernetes#109766).

Reimplements kubelet v1.37.2 ``apis/config/validation``: ``validateReservedMemoryConfiguration``;
``memorymanager/memory_manager.go``: ``getTotalMemoryTypeReserved``, ``validateReservedMemory``,
``convertReserved``; ``cm``: ``GetNodeAllocatableReservation``.
"""

import re
import struct
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from numaplace.core.managers.memory.machine import Sizes
from numaplace.core.model.names import MEMORY, ResourceName, is_memory
from numaplace.core.model.quantity import parse_quantity, rounded_up
from numaplace.util.errors import InputError


@dataclass(frozen=True, slots=True)
class MemoryReservation:
    """One entry of ``reservedMemory``: bytes by type on one NUMA node."""

    node: int
    limits: Sizes


DEFAULT_HARD_EVICTION_BYTES = 100 * 1024**2
"""The kubelet's own default of ``evictionHard: {memory.available}``."""
_PERCENT = re.compile(r"([0-9]+(?:\.[0-9]+)?)%")


def parse_threshold(text: str) -> int | float:
    """Parse an eviction threshold into bytes (``int``), or a fraction of the node's memory (``float``).

    A fraction has the kubelet's 32-bit precision (``parsePercentage``). The result for 100% is 0, because
    that value disables the threshold in the kubelet (``parseThresholdStatement``). Raises ``ValueError`` for
    an invalid text.
    """
    match = _PERCENT.fullmatch(text)
    if match is None:
        size = rounded_up(parse_quantity(text))
        if size < 0:
            raise ValueError(f"negative: {text!r}")
        return size
    percent = float(match[1])
    if percent > 100:
        raise ValueError(f"more than everything: {text!r}")
    return _float32(_float32(percent) / 100) if percent < 100 else 0


def threshold_bytes(threshold: int | float | None, *, capacity_bytes: int) -> int:
    """Return the bytes of a threshold (``GetThresholdQuantity``); ``None`` is the kubelet's default."""
    if threshold is None:
        return DEFAULT_HARD_EVICTION_BYTES
    return int(float(capacity_bytes) * threshold) if isinstance(threshold, float) else threshold


def _float32(value: float) -> float:
    return float(struct.unpack("f", struct.pack("f", value))[0])


def node_allocatable_reservation(
    *, system_reserved: Sizes, kube_reserved: Sizes, hard_eviction_bytes: int
) -> Sizes:
    """Return the bytes that are not allocatable to pods, by memory type. Types with 0 bytes are omitted."""
    total: Counter[ResourceName] = Counter()
    for sizes in (system_reserved, kube_reserved, {MEMORY: hard_eviction_bytes}):
        total.update({type_: size for type_, size in sizes.items() if is_memory(type_)})
    return {type_: size for type_, size in total.items() if size}


def reserved_memory(
    reservations: Sequence[MemoryReservation], *, nodes: Collection[int], reservation: Sizes
) -> dict[int, dict[ResourceName, int]]:
    """Return the reserved bytes of every node by type, for ``machine_memory``.

    ``nodes`` are the machine's NUMA nodes, ``reservation`` comes from ``node_allocatable_reservation``.
    Raises ``InputError`` with a message that has one line for each problem.
    """
    problems = [*_entry_problems(reservations, nodes), *_sum_problems(reservations, reservation)]
    if problems:
        raise InputError("\n".join(problems))
    reserved: dict[int, dict[ResourceName, int]] = {node: {} for node in nodes}
    for one in reservations:
        reserved[one.node].update(one.limits)
    return reserved


def _entry_problems(reservations: Sequence[MemoryReservation], nodes: Collection[int]) -> Iterator[str]:
    seen: set[tuple[int, ResourceName]] = set()
    for one in reservations:
        where = f"reservedMemory of NUMA node {one.node}"
        if one.node not in nodes:
            known = ", ".join(map(str, sorted(nodes)))
            yield f"{where}: the machine has no such NUMA node, only {known}"
        for type_, size in one.limits.items():
            if not is_memory(type_):
                yield f"{where}: {type_} cannot be reserved, only memory and hugepages-<size>"
            if size <= 0:
                yield f"{where}: {type_} must be more than 0 bytes"
            if (one.node, type_) in seen:
                yield f"{where}: {type_} is set twice"
            seen.add((one.node, type_))


def _sum_problems(reservations: Sequence[MemoryReservation], reservation: Sizes) -> Iterator[str]:
    totals: Counter[ResourceName] = Counter()
    for one in reservations:
        totals.update(one.limits)
    expected = {type_: size for type_, size in reservation.items() if is_memory(type_)}
    for type_ in sorted({*totals, *expected}):
        total, wanted = totals[type_], expected.get(type_, 0)
        if total != wanted and is_memory(type_):
            yield (
                f"reservedMemory: {type_} adds up to {total} bytes over all NUMA nodes but must be {wanted},"
                " the sum of systemReserved, kubeReserved and the hard eviction threshold"
            )
