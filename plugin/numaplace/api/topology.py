"""``/topology``: the PCI paths of devices, and which GPU is paired with which NIC in each container."""

from typing import ClassVar

from numaplace.api.codec import Endpoint, Record
from numaplace.core.model.pci import DeviceKind, Site


class PciDevices(Record, frozen=True):
    """Devices of one resource with the same PCI path, such as the VFs of a PF.

    ``place`` is their position in the PCI tree (``core.model.pci.Site``).
    """

    resource: str
    kind: DeviceKind
    ids: tuple[str, ...]
    place: Site


class DevicePair(Record, frozen=True):
    """A GPU and a NIC, and their PCIe distance as ``nvidia-smi topo -m`` names it, such as ``PIX``."""

    ids: tuple[str, str]
    level: str


class PairedContainer(Record, frozen=True):
    """A container that has both GPUs and NICs."""

    namespace: str
    pod: str
    container: str
    pairs: tuple[DevicePair, ...]


class PciTopology(Endpoint, frozen=True):
    """The devices of all resources whose PCI path is known."""

    PATH: ClassVar[str] = "/topology"

    devices: tuple[PciDevices, ...] = ()
    containers: tuple[PairedContainer, ...] = ()
