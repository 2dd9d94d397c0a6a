"""Reads a virtual machine's PCI tree from an NCCL topology file (``NCCL_TOPO_FILE``).

Inside a virtual machine, the PCI bus often shows no switches. Cloud images therefore ship an XML file with
the machine's real tree. It has nested ``pci`` elements below each ``cpu`` element, and a ``pci`` element that
contains others is a switch. The format is defined by NCCL's ``src/graph/xml.cc``.
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from xml.etree.ElementTree import Element, ParseError, fromstring

from numaplace.adapters.host.files import to_int
from numaplace.config.yamlfile.files import read_given
from numaplace.core.model.pci import PciPath
from numaplace.util.errors import ConfigError

MAX_FILE_BYTES = 4 << 20
_MOST_PARTS = 64
# nvidia-smi prints domains with eight digits, sysfs with four.
_LEADING_ZEROS = re.compile(r"^0+(?=[0-9a-f]{4,}:)")


def parse_xml(content: bytes, *, source: str) -> Element:
    """Return the root element. Raises ``ConfigError``."""
    # Remove NUL bytes first, so that an entity declaration is also found in a UTF-16 file.
    if b"<!ENTITY" in content.replace(b"\0", b""):
        raise ConfigError((f"{source}: must not contain XML entities",))
    try:
        return fromstring(content)  # noqa: S314 - without entities, of bounded size
    except (ParseError, ValueError, LookupError) as error:
        raise ConfigError((f"{source}: is not XML, or is truncated: {error}",)) from error


def load_topology_file(file: Path) -> tuple[Mapping[str, PciPath], Mapping[str, int]]:
    """Return the paths and NUMA nodes (``numaid``) of devices and switches, by PCI address.

    Raises ``ConfigError``.
    """
    top = parse_xml(read_given(file, max_bytes=MAX_FILE_BYTES), source=str(file))
    paths: dict[str, PciPath] = {}
    nodes: dict[str, int] = {}
    for number, cpu in enumerate(top.iter("cpu")):
        # A path is (CPU, port, switch address, ..., port, device address), so the addresses are at the even
        # indexes from 2 on.
        named = {
            path[index]: path[: index + 1]
            for _, path in devices_below(cpu, (f"cpu{cpu.get('numaid', number)}",))
            for index in range(2, len(path), 2)
            if path[index]
        }
        paths |= named
        if (node := to_int(cpu.get("numaid", ""))) is not None and node >= 0:
            nodes |= dict.fromkeys(named, node)
    if not paths:
        raise ConfigError((f"{file}: has no <pci busid=...> below a <cpu>: is it an NCCL topology file?",))
    return paths, nodes


def devices_below(parent: Element, above: PciPath) -> Iterator[tuple[Element, PciPath]]:
    """Yield the devices below an element, each with its path, which ends in its address.

    As in sysfs, a switch adds two bridges to a path: its port towards the CPU, and its port towards the
    device.
    """
    if len(above) > _MOST_PARTS:
        return
    for one in parent.findall("pci"):
        address = _LEADING_ZEROS.sub("", one.get("busid", "").strip().lower())
        here = (*above, f"port {address.partition('.')[0]}", address)
        if one.find("pci") is not None:
            yield from devices_below(one, here)
        elif address:
            yield one, here
