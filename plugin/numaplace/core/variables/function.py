"""A GPU or NIC as the ``NUMAPLACE_GPU_*`` variables describe it (docs/variables.md)."""

import re
from dataclasses import dataclass, replace

from numaplace.core.model.device import Device, natural_key
from numaplace.core.model.mask import mask_of
from numaplace.core.model.names import DeviceId, Unit
from numaplace.core.model.pci import DeviceKind, PciPath, Site, site_of
from numaplace.core.model.sharing import Sharing

_ADDRESS = re.compile(r"([0-9a-f]{4,8}:)?[0-9a-f]{2}:[01][0-9a-f]\.[0-7]")


@dataclass(frozen=True, slots=True)
class Function:
    """A device and its PCI function. An empty field is unknown.

    - For a VF, ``address`` is the VF's own PCI address, and ``path`` leads to its PF. So NICs with the same
      path share a port.
    - ``has_rdma`` can be true without ``rdma_names``, because a pod's network namespace can hide the names.
    - ``has_real_root_port`` is false on the flat PCI bus of a virtual machine.
    - ``unit`` says whether the device is a whole GPU or a share of a GPU, such as a time slice. For a share,
      ``card`` names the GPU. Both come from the ``Sharing`` of the GPU's resource.
    """

    id: str
    address: str = ""
    path: PciPath = ()
    nodes: tuple[int, ...] = ()
    has_rdma: bool = False
    rdma_names: tuple[str, ...] = ()
    has_real_root_port: bool = True
    unit: Unit = Unit.WHOLE
    card: str = ""

    @property
    def mask(self) -> int:
        return mask_of(self.nodes)

    @property
    def site(self) -> Site:
        return site_of(self.path, self.mask)

    def shared_as(self, sharing: Sharing) -> Function:
        if not sharing.shared:
            return self
        return replace(self, unit=sharing.unit, card=sharing.card.get(DeviceId(self.id), self.id))


def pci_order(function: Function) -> tuple[object, ...]:
    """Return a sort key for ascending PCI addresses, with unknown ones last.

    The length is compared first, because the domain can have more than four digits.
    """
    return not function.address, len(function.address), function.address, natural_key(function.id)


def as_stated(device: Device, kind: DeviceKind) -> Function:
    """Return a device's ``Function`` from the device's own fields, without reading sysfs.

    This suits simulated devices, and devices that are declared in a file. If no other field gives a GPU's
    address, the last element of its PCI path is used. That is not done for a NIC, because the path of a VF
    may end at its PF.
    """
    names = (device.address, device.id, *(device.pci_path[-1:] if kind is DeviceKind.GPU else ()))
    match = next(filter(None, map(_ADDRESS.fullmatch, names)), None)
    # lspci omits the domain 0.
    address = "" if match is None else match[0] if match[1] else f"0000:{match[0]}"
    return Function(
        device.id, address, device.pci_path, device.nodes, has_real_root_port=len(device.pci_path) > 2
    )
