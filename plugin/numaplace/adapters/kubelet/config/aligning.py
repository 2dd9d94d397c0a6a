"""Derives the settings with which a node's kubelet aligns whole pods, as the stories of KEP-6007 need.

The static managers need reservations, and the kubelet does not start unless these agree with its other
settings. The node's own reservations stay as they are: a flag may have set them, and flags override files.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from numaplace.adapters.kubelet.config.reservation import reservation_of
from numaplace.adapters.kubelet.config.start_up import HostMachine, start_up_refusals
from numaplace.adapters.kubelet.config.values import Document, mapping, merge_patch
from numaplace.core.managers.memory.reserved import threshold_bytes
from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.model.quantity import binary_text

POLICIES = {
    "topologyManagerPolicy": "single-numa-node",
    "topologyManagerScope": "pod",
    "cpuManagerPolicy": "static",
}
PINNED_MEMORY = {"memoryManagerPolicy": "Static"}
_DEFAULT_THRESHOLDS = {
    "memory.available": "100Mi",
    "nodefs.available": "10%",
    "nodefs.inodesFree": "5%",
    "imagefs.available": "15%",
    "imagefs.inodesFree": "5%",
}
_MIB, _GIB = 1 << 20, 1 << 30


def aligning(document: Document, machine: HostMachine, *, pin_memory: bool) -> dict[str, Any]:
    """Return the whole configuration with the policies, and with the reservations that they need.

    Without ``pin_memory``, the memory manager's settings stay as they are.
    """
    result = {**document, **POLICIES}
    # A new reservation goes under a key that is empty, if there is one, because no flag has set that key.
    is_taken = document.get("systemReserved") and not document.get("kubeReserved")
    key = "kubeReserved" if is_taken else "systemReserved"
    if not reservation_of(result).millicores:
        # A number, because reservedSystemCPUs is invalid beside a reserved cgroup, which EKS and k0s have.
        # One whole core, so that no exclusive CPU shares its core with the system.
        result = merge_patch(result, {key: {CPU: str(machine.cpus.cpus_per_core if machine.cpus else 1)}})
    return _with_reserved_memory(result | PINNED_MEMORY, machine, key=key) if pin_memory else result


def _with_reserved_memory(document: dict[str, Any], machine: HostMachine, *, key: str) -> dict[str, Any]:
    """Keep a valid ``reservedMemory``, or else derive it. ``key`` gets a reservation if there is none."""
    sizes = machine.memory or {}
    reservation = reservation_of(document)
    is_valid = bool(reservation.numa_memory) and not any(
        failure.key == "memoryManagerPolicy" for failure in start_up_refusals(document, machine)
    )
    if isinstance(reservation.hard_eviction, float):
        # The memory differs between boots. A percentage of it would then miss the sum of reservedMemory.
        size = threshold_bytes(reservation.hard_eviction, capacity_bytes=_capacity_bytes(machine))
        size += 0 if is_valid else -size % _MIB
        text = binary_text(size) if size else "0%"
        document = merge_patch(document, {"evictionHard": {"memory.available": text}})
    if is_valid:
        return document
    usable = {
        node: size
        for node, one in sizes.items()
        if (size := one[MEMORY] - sum(pages for name, pages in one.items() if name != MEMORY)) > 0
    }
    near = {node: size for node, size in usable.items() if machine.topology.cpus.get(node)} or usable
    if not reservation.system.get(MEMORY) and not reservation.kube.get(MEMORY):
        added = sum(min(_GIB, size // 8 // _MIB * _MIB) for size in near.values())
        document = merge_patch(document, {key: {MEMORY: binary_text(added)}})
    entries = [
        {"numaNode": node, "limits": {"memory": binary_text(size)}}
        for node, size in _shares(reserved_bytes(document, machine), near, usable).items()
        if size
    ]
    return {**document, "reservedMemory": entries}


def reserved_bytes(document: Document, machine: HostMachine) -> int:
    """Return the sum that ``reservedMemory`` must have."""
    return reservation_of(document).memory(capacity_bytes=_capacity_bytes(machine)).get(MEMORY, 0)


def _capacity_bytes(machine: HostMachine) -> int:
    return sum(sizes[MEMORY] for sizes in (machine.memory or {}).values())


def _shares(total: int, near: Mapping[int, int], usable: Mapping[int, int]) -> dict[int, int]:
    """Divide the reserved bytes among NUMA nodes, in whole MiB except for the remainder.

    ``usable`` has each NUMA node's bytes without hugepages, and ``near`` only the NUMA nodes with CPUs, where
    the system runs. Equal shares come first, because they also suit the node's siblings, whose sizes differ
    slightly. If a share would take more than half of a NUMA node, the shares follow the sizes instead.
    """
    if all(2 * total <= size * len(near) for size in near.values()):
        weights: Mapping[int, int] = dict.fromkeys(near, 1)
    else:
        weights = near if 2 * total <= sum(near.values()) else usable
    shares = {
        node: total * weight // sum(weights.values()) // _MIB * _MIB for node, weight in weights.items()
    }
    if shares:
        shares[max(weights, key=weights.__getitem__)] += total - sum(shares.values())
    return shares


def changes(old: Document, new: Document) -> dict[str, Any]:
    """Return the keys that differ, with ``None`` for a removed key or entry.

    A mapping is whole, so the result is right in a drop-in file, which merges mappings, and in the main
    file, where an ``evictionHard`` with one signal would turn the others off.
    """
    keys = {**POLICIES, **PINNED_MEMORY, **new, **old}
    differing = (key for key in keys if _value(old, key) != _value(new, key))
    return {key: _replacing(old.get(key), new.get(key)) for key in differing}


def _replacing(old: object, new: object) -> object:
    if isinstance(old, dict) and isinstance(new, dict):
        return {name: _replacing(old.get(name), new.get(name)) for name in {**old, **new}}
    return new


def _value(document: Document, key: str) -> object:
    """Return a key's value, so that an empty one equals a missing one: configz omits empty values."""
    value = document.get(key)
    return None if value in ("", [], {}) else value


def with_thresholds(document: Document, *, from_configz: bool) -> Document:
    """Return the configuration with its hard eviction thresholds spelled out.

    A file without ``evictionHard`` gets the kubelet's defaults (``loadConfigFile``). configz shows the
    thresholds in force, and omits the key if there is none.
    """
    own = document.get("evictionHard")
    has_defaults = not from_configz and (own is None or document.get("mergeDefaultEvictionSettings"))
    thresholds = {**(_DEFAULT_THRESHOLDS if has_defaults else {}), **mapping(document, "evictionHard")}
    return merge_patch(document, {"evictionHard": thresholds, "mergeDefaultEvictionSettings": None})
