"""The memory of each NUMA node, from ``/sys/devices/system/node``."""

import re
from collections.abc import Mapping
from pathlib import Path

from numaplace.adapters.host.files import names_in, read_int, read_text
from numaplace.core.model.names import HUGEPAGES_PREFIX, MEMORY, Amounts, ResourceName

_TOTAL = re.compile(r"MemTotal:\s*([0-9]{1,19}) kB", re.ASCII)
_PAGES = re.compile(r"hugepages-([0-9]{1,19})kB", re.ASCII)
_SUFFIXES = (("Gi", 1 << 20), ("Mi", 1 << 10))


def read_memory(sysfs: Path, nodes: tuple[int, ...]) -> Mapping[int, Amounts]:
    """Return the bytes of each memory type on each NUMA node. Never raises.

    The type ``memory`` is the total, including hugepages. NUMA nodes without memory are left out.
    """
    base = sysfs / "devices/system/node"
    found = {node: _amounts(base / f"node{node}") for node in nodes}
    return {node: amounts for node, amounts in found.items() if amounts[MEMORY]}


def _amounts(node: Path) -> dict[ResourceName, int]:
    total = _TOTAL.search(read_text(node / "meminfo"))
    amounts = {MEMORY: int(total[1]) << 10 if total else 0}
    for name in names_in(node / "hugepages"):
        if match := _PAGES.fullmatch(name):
            pages = read_int(node / "hugepages" / name / "nr_hugepages") or 0
            amounts[_type_of(int(match[1]))] = pages * int(match[1]) << 10
    return amounts


def _type_of(page_kib: int) -> ResourceName:
    """Return ``hugepages-2Mi`` for 2048, as Kubernetes spells it."""
    for suffix, unit in _SUFFIXES:
        if page_kib % unit == 0:
            return ResourceName(f"{HUGEPAGES_PREFIX}{page_kib // unit}{suffix}")
    return ResourceName(f"{HUGEPAGES_PREFIX}{page_kib}Ki")
