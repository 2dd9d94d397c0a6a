"""Parsers for names and ids: resources, devices, NUMA nodes, CPU lists, PFs and listen addresses."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Any

from numaplace.config.yamlfile.kinds import Kind, integer, matching
from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.names import MAX_DEVICE_ID_LENGTH, DeviceId, ResourceName
from numaplace.core.model.ranges import parse_range

_LABEL = "[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
_LABELS = rf"{_LABEL}(\.{_LABEL})*"
_DOMAIN = re.compile(rf"(?=.{{1,244}}\Z){_LABELS}")
_LOCAL_NAME = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?")


def _parse_resource_name(text: str) -> ResourceName:
    """Accept what the API server accepts as an extended resource (v1helper.IsExtendedResourceName)."""
    domain, slash, name = text.partition("/")
    native = domain == "kubernetes.io" or domain.endswith(".kubernetes.io") or domain.startswith("requests.")
    if not slash or native or not _DOMAIN.fullmatch(domain) or not _LOCAL_NAME.fullmatch(name):
        raise ValueError(f"not an extended resource name: {text!r}")
    return ResourceName(text)


_NAME_PATTERN = f"{_LABELS}/{_LOCAL_NAME.pattern}"
_NATIVE = {"pattern": r"^requests\.|^([^/]*\.)?kubernetes\.io/"}

RESOURCE_NAME = Kind(
    "a name of the form domain/name, such as intel.com/sriov_vf, outside kubernetes.io",
    _parse_resource_name,
    schema={"type": "string", "pattern": f"^{_NAME_PATTERN}$", "not": _NATIVE},
)


def _parse_name_pattern(text: str) -> str:
    """Accept ``*``, or a pattern that is a valid resource name if each wildcard is replaced by a letter."""
    if text != "*":
        _parse_resource_name(text.replace("*", "a").replace("?", "a"))
    return text


NAME_PATTERN = Kind(
    "a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters "
    "and ? for one, or * alone for every name",
    _parse_name_pattern,
    schema={
        "type": "string",
        # Allow a wildcard wherever a resource name allows a digit.
        "pattern": rf"^(\*|{_NAME_PATTERN.replace('0-9', '0-9*?')})$",
        "not": _NATIVE,
    },
)
"""A glob over extended resource names."""


def _parse_device_id(text: str) -> DeviceId:
    if not 0 < len(text) <= MAX_DEVICE_ID_LENGTH or not text.isprintable():
        raise ValueError(f"not a device id: {text!r}")
    return DeviceId(text)


DEVICE_ID = Kind(f"a device id: printable text of 1 to {MAX_DEVICE_ID_LENGTH} characters", _parse_device_id)
NUMA_NODE = replace(integer(0, MAX_NODE), allowed=f"a NUMA node id from 0 to {MAX_NODE}")

PCI_NAME = matching(
    r"[^\s/]{1,64}", "the name of a PCI device or bridge as in sysfs, such as pci0000:15 or 0000:16:00.0"
)

MAX_CPU = 4095


def parse_cpu_list(text: str, *, highest: int = MAX_CPU) -> frozenset[int]:
    """Parse a list such as ``0-3, 8``, which may be empty; raise ``ValueError`` if it is invalid."""
    parts = filter(None, map(str.strip, text.split(",")))
    return frozenset().union(*(parse_range(part, highest=highest) for part in parts))


CPU_LIST = Kind(f"a list of CPUs from 0 to {MAX_CPU}, such as 0-15,64-79, or empty", parse_cpu_list)

MAX_VF_INDEX = 65535
"""The PCI specification counts VFs in 16 bits."""

# The kernel's limit for the name of a network device is 15 (IFNAMSIZ, without its ending NUL).
_NETDEV = re.compile(r"[^\s/:#]{1,15}")
_RANGE = r"\d{1,5}(-\d{1,5})?"

_PCI = re.compile(r"[0-9a-fA-F]{4,8}:[0-9a-fA-F]{2}:[01][0-9a-fA-F]\.[0-7]")
PCI_ADDRESS = matching(_PCI.pattern, "a PCI address such as 0000:18:02.0")


@dataclass(frozen=True, slots=True)
class PfSelector:
    """Selects VFs by their PF and their indexes. Without ``ranges``, it selects all VFs of the PF.

    ``name`` is the PF's network device or PCI address, and ``text`` is the whole selector, such as
    ``ens1f0#0-3``.
    """

    text: str
    name: str
    ranges: tuple[range, ...] = ()

    def covers(self, index: int | None) -> bool:
        """Return whether the VF with this index is selected.

        If the index is unknown (``None``), the VF is selected only if the selector has no ranges.
        """
        return not self.ranges or any(index in one for one in self.ranges)


def _parse_pf(text: str, pattern: re.Pattern[str]) -> PfSelector:
    """Parse ``ens1f0`` or ``ens1f0#0,2-7,9``. VF indexes follow the ``#``; ranges include both ends."""
    name, mark, indexes = text.partition("#")
    if not pattern.fullmatch(name):
        raise ValueError(f"not a PF: {text!r}")
    parts = indexes.split(",") if mark else ()
    return PfSelector(text, name, tuple(parse_range(part, highest=MAX_VF_INDEX) for part in parts))


def _parse_pf_name(text: str) -> PfSelector:
    return _parse_pf(text, _NETDEV)


def _parse_root_device(text: str) -> PfSelector:
    return _parse_pf(text.lower(), _PCI)


def _pf_schema(pattern: re.Pattern[str]) -> Mapping[str, Any]:
    return {"type": "string", "pattern": rf"^{pattern.pattern}(#{_RANGE}(,{_RANGE})*)?$"}


PF_NAME = Kind(
    "a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9",
    _parse_pf_name,
    attrgetter("text"),
    schema=_pf_schema(_NETDEV),
)
ROOT_DEVICE = Kind(
    "a PF's PCI address, optionally with VF indexes, such as 0000:18:00.0#0,2-7,9",
    _parse_root_device,
    attrgetter("text"),
    schema=_pf_schema(_PCI),
)

_ADDRESS = re.compile(r"(\[[0-9a-fA-F:.]+\]|[^\s:\[\]]*):(\d{1,5})", re.ASCII)


def _parse_http_address(text: str) -> str:
    if text in ("", "off", "false"):
        return ""
    match = _ADDRESS.fullmatch(text)
    if match is None or int(match[2]) > 65535:
        raise ValueError(f"not an address: {text!r}")
    return text


HTTP_ADDRESS = Kind(
    "host:port, :port for all addresses, or off",
    _parse_http_address,
    schema={"anyOf": [{"type": "string", "pattern": f"^(off|false|{_ADDRESS.pattern})?$"}, {"const": False}]},
)
