"""Reads the output of ``rocm-smi --showtopo``.

Two of its sections matter::

    ===== Link Type between two GPUs =====
           GPU0   GPU1
    GPU0   0      XGMI
    GPU1   XGMI   0

    ===== Numa Nodes =====
    GPU[0]  : (Topology) Numa Node: 0
    GPU[0]  : (Topology) Numa Affinity: 0
    GPU[1]  : (Topology) Numa Node: 1
    GPU[1]  : (Topology) Numa Affinity: 1

``Numa Affinity`` is the PCI device's NUMA node in sysfs, which AMD's plugin reports to the kubelet.
``--showtoponuma`` prints only the second section.
"""

import re
from collections.abc import Mapping, Sequence
from itertools import combinations

from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.pci import DeviceKind
from numaplace.simulate.scenario.records import NumaNode
from numaplace.simulate.topology.hardware import AMD, MAX_GPUS, Hardware, PciDevice, TopologyError, invalid
from numaplace.simulate.topology.pasted import Line, lines_of

_LINKS, _END = "Link Type between two GPUs", "End of ROCm SMI Log"
_SIGNS = ("between two GPUs", "(Topology) Numa")
_AFFINITY = re.compile(r"GPU\[([0-9]{1,4})\] ?: \(Topology\) Numa (Node|Affinity) ?: ?(.*)")
_NODES = {str(node): node for node in range(MAX_NODE + 1)} | dict.fromkeys(("-1", "4294967295", "N/A"))
"""Maps each valid ``Numa Affinity`` to its NUMA node, or to ``None`` if the NUMA node is unknown.

Old versions of rocm-smi print -1 as the unsigned number 4294967295.
"""
_XGMI = "XGMI"
_LINK_TYPES = (_XGMI, "PCIE", "XXXX", "N/A")
_COMPLETE = "paste the whole output of rocm-smi --showtopo, without wrapped lines"


def read_rocm_smi(text: str, *, source: str) -> Hardware | None:
    """Return the machine; ``None`` if the text is not from rocm-smi. Raises ``TopologyError``."""
    lines = lines_of(text, source=source)
    if not any(sign in line.text for line in lines for sign in _SIGNS):
        return None
    notes = ["rocm-smi shows no NICs or PCI addresses: assuming whole GPUs, in the order of their addresses."]
    types, node_of = _link_types(lines), _numa_nodes(lines)
    for gpu in types or node_of or ["GPU0"]:
        if gpu not in node_of:
            raise TopologyError((f"{lines[-1].where}: the Numa Affinity of {gpu} is missing: {_COMPLETE}",))
    if not types:
        # Without the matrix of link types, the number of GPUs is unknown. Require rocm-smi's closing line,
        # which shows that the text was not cut off.
        if not any(_END in line.text for line in lines):
            raise TopologyError((f'{lines[-1].where}: "{_END}" is missing: {_COMPLETE}',))
        notes.append("The file has no link types: assuming equal links between all GPUs.")
    devices = tuple(PciDevice(DeviceKind.GPU, (gpu,), node, AMD) for gpu, node in node_of.items())
    nodes = sorted({node for node in node_of.values() if node is not None}) or [0]
    links = {
        frozenset((one, other)): 1 for one, other in combinations(types, 2) if types[one][other] == _XGMI
    }
    return Hardware(
        tuple(NumaNode(id_, frozenset(), {}) for id_ in nodes), devices, tuple(notes), links=links
    )


def _numa_nodes(lines: Sequence[Line]) -> dict[str, int | None]:
    node_of: dict[str, int | None] = {}
    named: dict[str, Line] = {}
    for line in lines:
        if not (match := _AFFINITY.search(line.text)):
            continue
        gpu, key, value = f"GPU{match[1]}", match[2], match[3]
        named[gpu] = line
        if key == "Affinity":
            where = f"{line.where}: {gpu}: Numa Affinity"
            if value not in _NODES:
                raise invalid(where, value, expected=f"a NUMA node up to {MAX_NODE}, or -1")
            if node_of.setdefault(gpu, _NODES[value]) != _NODES[value]:
                raise invalid(where, value, expected="the same as above; paste the output of one machine")
    for gpu, line in named.items():
        if gpu not in node_of:
            raise TopologyError((f"{line.where}: the Numa Affinity of {gpu} is missing: {_COMPLETE}",))
    return node_of


def _link_types(lines: Sequence[Line]) -> Mapping[str, Mapping[str, str]]:
    """Return the cells of the matrix by row and column; nothing if there is no matrix."""
    title = next((number for number, line in enumerate(lines[:-1]) if _LINKS in line.text), None)
    if title is None:
        return {}
    heading, *below = lines[title + 1 :]
    gpus = heading.words
    if len(gpus) > MAX_GPUS:
        raise TopologyError((f"{heading.where}: has {len(gpus)} GPUs: expected at most {MAX_GPUS}",))
    types: dict[str, dict[str, str]] = {}
    for number, gpu in enumerate(gpus):
        line = below[number] if number < len(below) else lines[-1]
        name, *cells = line.words
        if name != gpu or len(cells) != len(gpus):
            raise invalid(line.where, line.text, expected=f"a row with {len(gpus)} link types; {_COMPLETE}")
        types[gpu] = {other: cell for other, cell in zip(gpus, cells, strict=True) if other != gpu}
        for other, cell in types[gpu].items():
            where = f"{line.where}: {gpu} to {other}"
            if cell not in _LINK_TYPES:
                raise invalid(where, cell, expected="XGMI or PCIE")
            if other in types and types[other][gpu] != cell:
                raise invalid(where, cell, expected=f"the same as in the row of {other}")
    return types
