"""Reads the attributes of PCI functions from sysfs."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from numaplace.adapters.host.files import file_stamp, inodes_in, is_directory, link_name, read_int, read_text

_HEX = frozenset("0123456789abcdef")

PCI_DEVICES = "bus/pci/devices"
# Domains have more than four digits on some hosts (VMD: 10000:e1:00.0).
PCI_ADDRESS = re.compile(r"[0-9a-f]{4,8}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]")


@dataclass(frozen=True, slots=True)
class PciFunction:
    """One PCI function.

    ``vendor`` and ``device`` are four hexadecimal digits. ``pci_class`` has the four digits of class and
    subclass, such as ``0200`` for Ethernet. Each is empty if it is unreadable. ``driver`` and ``physfn`` (the
    PF of a VF) are empty if there is none. ``numvfs`` is ``None`` unless the function is a PF.
    """

    address: str
    path: str
    vendor: str
    device: str
    pci_class: str
    driver: str
    physfn: str
    numvfs: int | None

    @property
    def numa_node(self) -> int | None:
        """The NUMA node as the kernel reports it, which may be -1; ``None`` if it is unreadable.

        It is read on demand, because a resource selects only a few of the functions.
        """
        return read_int(f"{self.path}/numa_node")

    @property
    def is_vf(self) -> bool:
        return bool(self.physfn)

    @property
    def is_pf(self) -> bool:
        """Whether it can have VFs."""
        return self.numvfs is not None


@dataclass(frozen=True, slots=True)
class _Identity:
    """The attributes that cannot change while a function exists.

    ``stamp`` changes if another function replaces this one at the same address. It is ``None`` if an
    attribute could not be read, so that the next scan tries again.
    """

    stamp: object
    pci_class: str
    vendor: str
    device: str
    physfn: str = ""


class PciBus:
    """The PCI bus of a host. Attributes that cannot change are read once, and the others at every scan."""

    def __init__(self, sysfs: Path) -> None:
        self.directory = sysfs / PCI_DEVICES
        self._known: dict[str, _Identity] = {}

    @property
    def readable(self) -> bool:
        return is_directory(self.directory)

    def functions(
        self, *, classes: Iterable[str], vendor: str = "", all_vfs: bool = False
    ) -> Iterator[PciFunction]:
        """Yield the functions whose class begins with one of ``classes``, sorted by address. Never raises.

        ``vendor``, if given, must match too. With ``all_vfs``, VFs of other classes are included.
        """
        wanted = tuple(classes)
        known, self._known = self._known, {}
        # Detect a function that was replaced at the same address. In sysfs, the new entry has a new inode.
        # Other file systems may reuse the inode, but there the directory's modification time changes.
        directory = file_stamp(self.directory)
        for address, inode in inodes_in(self.directory):
            path = f"{self.directory}/{address}"
            identity = known.get(address)
            stamp = directory and (directory, inode)
            if identity is None or stamp is None or identity.stamp != stamp:
                identity = _identify(path, stamp)
            selected = identity.pci_class.startswith(wanted)
            if vendor not in ("", identity.vendor) or not (selected or all_vfs):
                self._known[address] = identity
                continue
            # Keep checking for physfn, because the kernel adds that link after a VF has appeared on the bus.
            if not identity.physfn and (physfn := link_name(f"{path}/physfn")):
                identity = replace(identity, physfn=physfn)
            self._known[address] = identity
            if selected or identity.physfn:
                yield _read_function(path, address, identity)


def read_numa_node(sysfs: Path, address: str) -> int | None:
    """Return a function's NUMA node as the kernel gives it: -1 without one, None if it cannot be read."""
    return read_int(f"{sysfs}/{PCI_DEVICES}/{address}/numa_node")


def _identify(path: str, stamp: object) -> _Identity:
    pci_class = _hex(f"{path}/class", digits=6)
    vendor, device = _hex(f"{path}/vendor"), _hex(f"{path}/device")
    complete = pci_class and vendor and device
    return _Identity(stamp if complete else None, pci_class, vendor, device)


def _read_function(path: str, address: str, identity: _Identity) -> PciFunction:
    return PciFunction(
        address=address,
        path=path,
        vendor=identity.vendor,
        device=identity.device,
        pci_class=identity.pci_class[:4],
        driver=link_name(f"{path}/driver"),
        physfn=identity.physfn,
        # A VF has no VFs.
        numvfs=None if identity.physfn else read_int(f"{path}/sriov_numvfs"),
    )


def _hex(path: str, *, digits: int = 4) -> str:
    """Read a ``0x`` number of sysfs as ``digits`` lower-case digits; empty if the file has anything else."""
    text = read_text(path).lower().removeprefix("0x")
    return text if len(text) == digits and _HEX.issuperset(text) else ""
