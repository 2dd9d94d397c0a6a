"""Finds the NUMA nodes of devices that a vendor's plugin lists without topology.

The configuration names a *rule* for finding them. The rule ``file`` looks each device id up in a file that
the user provides. The other rules resolve the id to a PCI function, and use that function's NUMA node.
Nothing is guessed: a device is left out of the result if its id does not resolve, or if its NUMA node does
not exist on this host.
"""

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Protocol

from numaplace.adapters.host.files import collecting_read_errors
from numaplace.adapters.host.functions_by_id import (
    Rule,
    by_any_rule,
    by_gpu_uuid,
    by_parent_id,
    by_pci_address,
)
from numaplace.adapters.host.numa import NumaCheck
from numaplace.adapters.host.numa_file import FILE_RULE, NumaFile
from numaplace.adapters.host.pci import read_numa_node
from numaplace.adapters.host.places import PciPlaces
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.spec import NumaFromSpec
from numaplace.core.model.names import DeviceId
from numaplace.util.errors import InputError

Claim = tuple[DeviceId, Iterable[int | None]]
"""A device's id, and its NUMA nodes according to the kernel or the file, before they are checked."""


class NumaLookup(Protocol):
    """Finds NUMA nodes by device id. It reads files, so call it in a thread, one call at a time."""

    @property
    def problems(self) -> tuple[str, ...]:
        """The problems of the last call, as complete sentences."""

    def nodes_of(self, ids: Collection[DeviceId]) -> Mapping[DeviceId, tuple[int, ...]]:
        """Return the sorted NUMA nodes of each device for which they are known. Never raises."""


HOST_RULES: Mapping[str, Rule] = {
    "pciAddress": by_pci_address,
    "gpuUuid": by_gpu_uuid,
    "parentId": by_parent_id,
}
"""The rules that read the host, by their name in the configuration."""

RULES = (*HOST_RULES, FILE_RULE)


def make_numa_lookup(spec: NumaFromSpec, roots: HostRoots) -> NumaLookup:
    """Return the lookup for a rule, without reading anything; raise ``InputError`` for an unknown rule."""
    if spec.rule in HOST_RULES:
        return _HostLookup(HOST_RULES[spec.rule], roots)
    if spec.rule == FILE_RULE and spec.file is not None:
        return _FileLookup(spec.file, roots)
    raise InputError(
        f"{spec.rule}: no rule for NUMA nodes: expected one of {', '.join(RULES)} (with its file)"
    )


def rule_for(roots: HostRoots, ids: Collection[DeviceId]) -> str:
    """Return the name of a rule that finds NUMA nodes for these ids; empty if none does."""
    return next((name for name, rule in HOST_RULES.items() if _HostLookup(rule, roots).nodes_of(ids)), "")


def topology_file_lookup(roots: HostRoots) -> NumaLookup:
    """Return the lookup for a resource without a rule.

    It finds NUMA nodes only in the NCCL topology file (``topology_file``), and only for devices that have
    none in sysfs.
    """
    return _HostLookup(by_any_rule, roots, from_sysfs=False)


class _HostLookup:
    def __init__(self, rule: Rule, roots: HostRoots, *, from_sysfs: bool = True) -> None:
        self._rule = rule
        self._from_sysfs = from_sysfs
        self._places = PciPlaces(roots)
        self._roots = roots
        self.problems: tuple[str, ...] = ()

    def nodes_of(self, ids: Collection[DeviceId]) -> Mapping[DeviceId, tuple[int, ...]]:
        with collecting_read_errors() as unread:
            self._places.refresh()
            claims = ((id_, (self._node_of(address),)) for id_, address in self._rule(self._roots, ids))
            found, warnings = _existing(claims, self._roots.sysfs)
        self.problems = (*dict.fromkeys(unread), *warnings, *self._places.problems)
        return found

    def _node_of(self, address: str) -> int | None:
        kernel_node = read_numa_node(self._roots.sysfs, address) if self._from_sysfs else None
        return self._places.node_of(address, kernel_node)


class _FileLookup:
    def __init__(self, file: Path, roots: HostRoots) -> None:
        self._file = NumaFile(file)
        self._roots = roots
        self.problems: tuple[str, ...] = ()

    def nodes_of(self, ids: Collection[DeviceId]) -> Mapping[DeviceId, tuple[int, ...]]:
        wrong = self._file.refresh()
        found, warnings = _existing(((id_, self._file.nodes(id_)) for id_ in ids), self._roots.sysfs)
        self.problems = (*wrong, *warnings)
        return found


def _existing(
    claims: Iterable[Claim], sysfs: Path
) -> tuple[dict[DeviceId, tuple[int, ...]], tuple[str, ...]]:
    """Drop the NUMA nodes that this host lacks. Return each device's remaining nodes, and the warnings."""
    check = NumaCheck(sysfs)
    found: dict[DeviceId, tuple[int, ...]] = {}
    for id_, claimed in claims:
        if nodes := check.nodes(id_ if id_.isprintable() else repr(id_), claimed):
            found[id_] = nodes
    return found, tuple(check.warnings)
