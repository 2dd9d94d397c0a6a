"""Reads a topology file, and detects its format from its content."""

import re
from collections import Counter
from pathlib import Path
from xml.etree.ElementTree import Element

from numaplace.adapters.host.topology_file import MAX_FILE_BYTES, parse_xml
from numaplace.config.yamlfile.document import read_text
from numaplace.core.model.pci import DeviceKind
from numaplace.simulate.topology.hardware import MAX_DEVICES, MAX_GPUS, Hardware, TopologyError
from numaplace.simulate.topology.lstopo import read_lstopo
from numaplace.simulate.topology.nccl import read_nccl
from numaplace.simulate.topology.rocm_smi import read_rocm_smi
from numaplace.simulate.topology.smi import read_smi
from numaplace.simulate.topology.switch_ports import without_switch_ports
from numaplace.util.errors import INVISIBLE, ConfigError

_EXPECTED = "expected the output of nvidia-smi topo -m, rocm-smi --showtopo or lstopo --of xml, or NCCL's XML"
_READERS = {"topology": read_lstopo, "system": read_nccl}
_ROOT = re.compile(r"<(topology|system)[\s/>]")
_FIRST_TAG = re.compile(r"^[ \t]*(?:<\?xml[^<>]*>|(?=<))", re.MULTILINE)
_MAX_DEPTH = 32
"""The limit on the nesting of XML elements. The files of real machines have about 15 levels."""


def read_hardware(file: Path) -> Hardware:
    """Return the machine that a file describes; ``-`` is the standard input. Raises ``TopologyError``."""
    source = str(file)
    try:
        hardware = _parse(read_text(file, max_bytes=MAX_FILE_BYTES), source)
    except ConfigError as error:
        raise TopologyError(error.problems) from error
    for what, number, most in (
        ("GPUs", len(hardware.of_kind(DeviceKind.GPU)), MAX_GPUS),
        ("devices", len(hardware.devices), MAX_DEVICES),
    ):
        if number > most:
            raise TopologyError((f"{source}: has {number} {what}: expected at most {most}",))
    for id_, times in Counter(device.id for device in hardware.devices).items():
        if times > 1:
            raise TopologyError((f"{source}: duplicate device {id_}: expected each PCI address once",))
    return without_switch_ports(hardware)


def _parse(text: str, source: str) -> Hardware:
    if root := _ROOT.search(text):
        top = parse_xml(_only_xml(text, root[1]).encode(), source=source)
        if top.tag not in _READERS:
            raise TopologyError((f"{source}: unknown root element <{top.tag}>: {_EXPECTED}",))
        _check_depth(top, source)
        return _READERS[top.tag](top, source=source)
    if hardware := read_smi(text, source=source) or read_rocm_smi(text, source=source):
        return hardware
    problem = "is incomplete, or has an unknown format" if text.strip() else "is empty"
    raise TopologyError((f"{source}: {problem}: {_EXPECTED}",))


def _only_xml(text: str, root: str) -> str:
    """Remove the text around the XML, such as prompts or a ConfigMap's keys, but keep the line numbers.

    The XML declaration is removed too, because the encoding that it names may no longer apply: the text has
    already been decoded.
    """
    text = INVISIBLE.sub(" ", text)
    start = first.end() if (first := _FIRST_TAG.search(text)) else 0
    content, closing, _ = text[start:].rpartition(f"</{root}>")
    return "\n" * text.count("\n", 0, start) + (content + closing if closing else text[start:])


def _check_depth(top: Element, source: str) -> None:
    level = [top]
    for _ in range(_MAX_DEPTH):
        level = [*element for element in level]
    if level:
        raise TopologyError((f"{source}: is nested too deeply: expected at most {_MAX_DEPTH} levels",))
