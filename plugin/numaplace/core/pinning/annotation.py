"""Stores a container's exclusive CPUs and memory in its annotation, so the daemon needs no state on disk.

Together, those CPUs and that memory are the container's *holding* (see the module ``ledger``).
"""

import json
from typing import Any

from numaplace.core.managers.cpu.bits import bits_of, cpu_list
from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.names import ResourceName, is_memory
from numaplace.core.model.podresources import MemoryBlock
from numaplace.core.model.ranges import parse_range
from numaplace.core.pinning.ledger import Holding

ANNOTATION = "numaplace.io/allocation"
HIGHEST_CPU = 65535
_ENCODER = json.JSONEncoder(separators=(",", ":"))


def to_annotation(holding: Holding, why: str = "") -> str:
    """Return the value of ``ANNOTATION``, which is a JSON object.

    ``cpus`` lists the exclusive CPUs, and is empty for a container in the shared pool. ``memory`` lists the
    memory blocks, bound or not, and ``why`` is an optional explanation of the placement. ``foreign`` marks a
    container whose cpuset another component had already set when the runtime called numaplace.
    """
    document: dict[str, Any] = {"cpus": cpu_list(holding.cpu_bits)}
    if holding.memory:
        document["memory"] = [
            {"type": one.type, "size": one.size_bytes, "numa": list(one.nodes)} for one in holding.memory
        ]
    if holding.foreign:
        document["foreign"] = True
    if why:
        document["why"] = why
    return _ENCODER.encode(document)


def from_annotation(text: str) -> Holding | None:
    """Parse the annotation of a created container. Return ``None`` if ``to_annotation`` did not write it."""
    try:
        document = json.loads(text)
        cpus = _parse_cpus(document["cpus"])
        memory = tuple(map(_parse_block, document.get("memory", [])))
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return None
    return Holding(cpus, memory, created=True, foreign=document.get("foreign") is True)


def _parse_cpus(text: str) -> int:
    return bits_of(cpu for part in text.split(",") if part for cpu in parse_range(part, highest=HIGHEST_CPU))


def _parse_block(block: dict[str, Any]) -> MemoryBlock:
    type_, size, nodes = block["type"], block["size"], block["numa"]
    if not (isinstance(size, int) and size >= 0 and isinstance(type_, str) and is_memory(type_)):
        raise ValueError("not a memory block")
    if not nodes or not all(isinstance(node, int) and 0 <= node <= MAX_NODE for node in nodes):
        raise ValueError("not NUMA nodes")
    return MemoryBlock(ResourceName(type_), size, tuple(sorted(set(nodes))))
