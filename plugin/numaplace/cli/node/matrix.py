"""Renders the PCIe levels between devices as a table and as a JSON document, without any I/O.

A *level* is the distance between two devices, as in ``nvidia-smi topo -m`` (``core.model.pci.Level``).
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from numaplace.api.topology import PciDevices
from numaplace.cli.output.table import GREEN, NOTHING, paint, render_table
from numaplace.core.model.device import natural_key
from numaplace.core.model.pci import GPUDIRECT, DeviceKind, Level, level_between, nodes_of_site
from numaplace.core.model.ranges import ranges
from numaplace.core.model.topology import NumaTopology

SELF = "X"
MAX_IDS = 3
_PREFIXES = {DeviceKind.GPU: "GPU", DeviceKind.NIC: "NIC", DeviceKind.OTHER: "DEV"}
_LEGEND = (
    "PIX: under one PCIe switch, PXB: one root port, PHB: one host bridge, NODE: one NUMA node, SYS: none of "
    "these.\nGPUDirect RDMA works up to PXB by default."
)


@dataclass(frozen=True, slots=True)
class Matrix:
    """The devices by their short names, such as ``GPU0``, in the order of the PCI bus."""

    devices: Mapping[str, PciDevices]
    topology: NumaTopology

    def levels(self, name: str) -> Mapping[str, Level]:
        """Return the level between the device ``name`` and each of the other devices."""
        place = self.devices[name].place
        return {
            other: level_between(place, one.place) for other, one in self.devices.items() if other != name
        }

    def cpus(self, name: str) -> Sequence[int]:
        nodes = nodes_of_site(self.devices[name].place)
        return sorted(cpu for node in nodes for cpu in self.topology.cpus.get(node, ()))


def matrix_of(devices: Iterable[PciDevices], topology: NumaTopology) -> Matrix:
    """Name the devices: GPUs first, then NICs, each in the order of the PCI bus."""
    kinds = list(_PREFIXES)

    def order(one: PciDevices) -> tuple[object, ...]:
        return kinds.index(one.kind), natural_key(one.place[0]), natural_key(one.ids[0])

    numbers: Counter[str] = Counter()
    named = {}
    for one in sorted(devices, key=order):
        prefix = _PREFIXES[one.kind]
        named[f"{prefix}{numbers[prefix]}"] = one
        numbers[prefix] += 1
    return Matrix(named, topology)


def as_document(matrix: Matrix) -> dict[str, Any]:
    """Return the document of ``-o json``; its keys are in ``docs/internals/json.md``."""
    return {
        "devices": [
            {
                "name": name,
                "kind": one.kind,
                "resource": one.resource or None,
                "ids": list(one.ids),
                "numaNodes": list(nodes_of_site(one.place)),
                "cpus": matrix.cpus(name),
                "levels": {other: level.label for other, level in matrix.levels(name).items()},
            }
            for name, one in matrix.devices.items()
        ]
    }


def as_text(matrix: Matrix, *, colour: bool = False) -> str:
    if not matrix.devices:
        return "No GPU or NIC with a known PCI path was found."
    names = list(matrix.devices)
    rows = []
    for name, one in matrix.devices.items():
        levels = matrix.levels(name)
        cells = [SELF if other == name else _cell(levels[other], colour=colour) for other in names]
        nodes = ranges(nodes_of_site(one.place)) or NOTHING
        rows.append((name, *cells, nodes, ranges(matrix.cpus(name)) or NOTHING))
    table = render_table(("DEVICE", *names, "NUMA NODE", "CPUS"), rows, colour=colour)
    listed = [(name, one.resource or NOTHING, _ids(one.ids)) for name, one in matrix.devices.items()]
    return "\n\n".join((table, render_table(("NAME", "RESOURCE", "DEVICES"), listed, colour=colour), _LEGEND))


def _cell(level: Level, *, colour: bool) -> str:
    return paint(level.label, GREEN, colour=colour and level <= GPUDIRECT)


def _ids(ids: Sequence[str]) -> str:
    shown = " ".join(sorted(ids, key=natural_key)[:MAX_IDS]) if len(ids) > MAX_IDS else " ".join(ids)
    return f"{shown} and {len(ids) - MAX_IDS} more" if len(ids) > MAX_IDS else shown
