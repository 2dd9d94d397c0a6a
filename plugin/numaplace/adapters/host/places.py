"""Where PCI functions are in the PCI Express tree, and what they are.

From sysfs: ``/sys/bus/pci/devices/<address>`` is a link to ``.../pci0000:15/0000:15:01.0/.../0000:17:00.0``.
A topology file, if there is one, comes first: inside virtual machines the bus is often flat. Its NUMA
nodes count only where sysfs has none.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from numaplace.adapters.host.files import file_stamp, link_name, link_target, read_text
from numaplace.adapters.host.host import read_nodes
from numaplace.adapters.host.pci import PCI_DEVICES, PciBus, read_numa_node
from numaplace.adapters.host.roots import HostRoots
from numaplace.core.model.pci import DeviceKind, PciPath
from numaplace.util.errors import ConfigError

_HOST_BRIDGE = re.compile(r"pci[0-9a-f]{4,8}:[0-9a-f]{2}")
_KINDS = {"02": DeviceKind.NIC, "03": DeviceKind.GPU, "12": DeviceKind.GPU}
"""By PCI class: network (Ethernet, InfiniBand), display, processing accelerator."""

_VGA = "0300"
_CONSOLES = (
    "1a03",  # ASPEED
    "102b",  # Matrox
    "19e5",  # Huawei
    "18ca",  # XGI
    "126f",  # Silicon Motion
    "1013",  # Cirrus Logic, also emulated
    "1234",  # QEMU
    "1b36",  # QXL
    "1af4",  # virtio
    "1414",  # Hyper-V, Azure
    "15ad",  # VMware
    "1d0f",  # Amazon EC2
    "80ee",  # VirtualBox
)
"""Vendors whose VGA controllers show the console of a server's management chip, or of a virtual machine."""

_INTEL, _ACCELERATOR = "8086", "12"
"""Intel's accelerators of this class encode radio signals (FEC); its GPUs are display controllers."""


@dataclass(frozen=True, slots=True)
class Place:
    """Where a function is, and what it is; empty: not known."""

    path: PciPath = ()
    kind: DeviceKind = DeviceKind.OTHER


class PciPlaces:
    """Looks functions up by their address. Reads files; never raises."""

    def __init__(self, roots: HostRoots) -> None:
        self._sysfs = roots.sysfs
        self._directory = roots.sysfs / PCI_DEVICES
        self._file = roots.topology_file
        self._stamp: tuple[int, ...] | None = None
        self._stated: Mapping[str, PciPath] = {}
        self._stated_nodes: Mapping[str, int] = {}
        self._absent_nodes: list[int] = []
        self.problems: tuple[str, ...] = ()
        """What was wrong with the topology file at the last ``refresh``. What it said before stays."""

    def refresh(self) -> None:
        """Read the topology file, if it is another one than before."""
        if self._file is None:
            return
        # Few machines have one, and reading XML takes memory.
        from numaplace.adapters.host.topology_file import load_topology_file

        try:
            stamp = file_stamp(self._file)
            if stamp is None or stamp != self._stamp:
                self._stamp, self.problems = stamp, ()
                self._stated, self._stated_nodes = load_topology_file(self._file)
            self._absent_nodes = sorted(set(self._stated_nodes.values()) - set(read_nodes(self._sysfs)))
        except ConfigError as error:
            # It may be the reading that failed, not the file: it is read again.
            self._stamp, self.problems = None, error.problems

    def path_of(self, address: str, *, physfn: str = "") -> PciPath:
        """Return a function's path, that of a VF's PF; empty if sysfs does not say."""
        for one in (address, physfn):
            if one in self._stated:
                return self._stated[one]
        parts = link_target(f"{self._directory}/{physfn or address}").split("/")
        bridge = next((number for number, part in enumerate(parts) if _HOST_BRIDGE.fullmatch(part)), None)
        return () if bridge is None else tuple(parts[bridge:])

    def stated_node(self, address: str) -> int | None:
        """Return the topology file's NUMA node of a function or its PF, unless sysfs has one, as NCCL does.

        A file with a NUMA node that the host lacks gives none at all: if only some devices of a resource have
        a NUMA node, the Topology Manager may reject pods that need the others.
        """
        if not self._stated_nodes or self._absent_nodes:
            return None
        if (kernel_node := read_numa_node(self._sysfs, address)) is not None and kernel_node >= 0:
            return None
        physfn = link_name(f"{self._directory}/{address}/physfn")
        return self._stated_nodes.get(address, self._stated_nodes.get(physfn))

    def node_of(self, address: str, kernel_node: int | None) -> int | None:
        """Return a function's NUMA node: ``stated_node``, else the one from sysfs."""
        stated = self.stated_node(address)
        return kernel_node if stated is None else stated

    def mismatches(self) -> Iterator[str]:
        """Yield how the topology file differs from this host."""
        if not self._stated:
            return
        functions = list(PciBus(self._sysfs).functions(classes=tuple(_KINDS)))
        kinds = {
            function.address: kind_of_class(function.pci_class, function.vendor) for function in functions
        }
        if all(kinds.get(address, DeviceKind.OTHER) is DeviceKind.OTHER for address in self._stated):
            yield f"{self._file}: names no GPU or NIC of this host"
            return
        named = {
            function.address
            for function in functions
            if {function.address, function.physfn} & self._stated.keys()
        }
        if gpus := [
            address for address, kind in kinds.items() if kind is DeviceKind.GPU and address not in named
        ]:
            yield f"{self._file}: lacks GPUs of this host: {', '.join(gpus)}"
        if self._absent_nodes:
            nodes = ", ".join(map(str, self._absent_nodes))
            yield f"{self._file}: this host has no NUMA node {nodes}, so every numaid is ignored"

    def place_of(self, address: str) -> Place:
        folder = f"{self._directory}/{address}"
        pci_class, vendor = (
            read_text(f"{folder}/{name}").lower().removeprefix("0x") for name in ("class", "vendor")
        )
        return Place(
            self.path_of(address, physfn=link_name(f"{folder}/physfn")), kind_of_class(pci_class, vendor)
        )


def topology_file_problems(roots: HostRoots) -> tuple[str, ...]:
    """Return why the topology file, if there is one, cannot be read or does not fit this host."""
    places = PciPlaces(roots)
    places.refresh()
    return (*places.problems, *places.mismatches())


def kind_of_class(pci_class: str, vendor: str) -> DeviceKind:
    """Return what a function is. What only shows a console or encodes radio signals is no GPU."""
    console = pci_class.startswith(_VGA) and vendor in _CONSOLES
    if console or (pci_class.startswith(_ACCELERATOR) and vendor == _INTEL):
        return DeviceKind.OTHER
    return _KINDS.get(pci_class[:2], DeviceKind.OTHER)
