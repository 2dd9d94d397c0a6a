"""Where a device is in the PCI Express tree, and how close two devices are to each other."""

import re
from enum import IntEnum, StrEnum
from functools import lru_cache

from numaplace.core.model.mask import nodes_of

PciPath = tuple[str, ...]
"""The host bridge, the bridges below it and the PCI function itself, as sysfs names them.

The path is empty if it is not known.
"""

Site = tuple[str, str, str, str, str]
"""A device's position in the PCI tree, from the innermost part to the outermost.

The parts name the device's card, PCIe switch, root port, host bridge and NUMA nodes. For example, two devices
are below the same switch if their second parts are equal. A part is empty if it is unknown or does not exist.
"""

NOWHERE: Site = ("", "", "", "", "")

_NUMA = "NUMA "
_FUNCTION = re.compile(r"\.[0-7]$")


class DeviceKind(StrEnum):
    """The kind of a device. By default, GPUs are paired with NICs, which include InfiniBand and RDMA."""

    GPU = "gpu"
    NIC = "nic"
    OTHER = "other"


class Level(IntEnum):
    """The distance between two devices, nearest first, in the levels of ``nvidia-smi topo -m`` and NCCL.

    ``CARD`` is the distance between two PCI functions of one card. The other levels name the nearest common
    ancestor: ``PIX`` a PCIe switch, ``PXB`` a root port with several switches, ``PHB`` a host bridge,
    ``NODE`` a NUMA node, and ``SYS`` none of these.
    """

    CARD = 0
    PIX = 1
    PXB = 2
    PHB = 3
    NODE = 4
    SYS = 5

    @property
    def label(self) -> str:
        """The name that nvidia-smi prints. It shows functions of one card as ``PIX``."""
        return Level.PIX.name if self is Level.CARD else self.name


GPUDIRECT = Level.PXB
"""The farthest level at which NCCL uses GPUDirect RDMA by default (``NCCL_NET_GDR_LEVEL``)."""


@lru_cache(maxsize=4096)
def site_of(path: PciPath, mask: int) -> Site:
    """Return the site of a device with this path and mask of NUMA nodes (0: unknown).

    A PCIe switch appears in a path as two bridges: its upstream port, and one of its downstream ports. The
    switch is identified by the upstream port, which is two bridges above the device. If there is only one
    bridge between a device and the host bridge, that bridge counts as its switch. A card that is connected
    directly to the host bridge shares no switch or root port with another card.
    """
    nodes = f"{_NUMA}{mask:x}" if mask else ""
    if not path:
        return ("", "", "", "", nodes)
    bridges = path[:-1]
    card = "/".join((*bridges, _FUNCTION.sub("", path[-1])))
    if len(bridges) < 2:
        return (card, card, card, path[0] if bridges else card, nodes)
    switch = bridges[:-1] if len(bridges) > 2 else bridges
    return (card, "/".join(switch), "/".join(bridges[:2]), path[0], nodes)


def nodes_of_site(site: Site) -> tuple[int, ...]:
    """Return the NUMA nodes of a site; empty if they are not known."""
    return nodes_of(int(site[-1].removeprefix(_NUMA), 16)) if site[-1] else ()


def level_between(one: Site, other: Site) -> Level:
    for level, (part, other_part) in enumerate(zip(one, other, strict=True)):
        if part and part == other_part:
            return Level(level)
    return Level.SYS
