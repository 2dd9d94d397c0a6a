"""Detects a virtual machine that hides the PCIe switches between its GPUs and NICs.

On such a *flat* bus, all NICs of a NUMA node seem equally near to a GPU, so a GPU can be paired with a
distant NIC without any sign of a problem. Real machines without switches, such as Grace, show the same
distances. The PCIe root ports tell these two cases apart. On a real machine, a GPU card is below a real root
port. A hypervisor shows either no root port (Hyper-V, EC2) or an emulated root port.
"""

from numaplace.adapters.host.files import read_text
from numaplace.adapters.host.pci import PCI_DEVICES
from numaplace.adapters.host.places import topology_file_problems
from numaplace.adapters.host.roots import HostRoots
from numaplace.core.model.located import LocatedResources
from numaplace.core.model.pci import GPUDIRECT, DeviceKind, Level, Site

_EMULATED_PORT_VENDORS = ("0x1b36", "0x15ad")
"""The PCI vendor ids of the root ports that QEMU and VMware emulate."""


def is_flat(roots: HostRoots, located: LocatedResources) -> bool:
    """Return whether the bus is flat and no valid NCCL topology file describes the real tree. Reads files.

    ``located`` has each device's ``Site``, which is its position in the PCI tree (``core.model.pci``).
    """
    gpus, nics = _sites(located, DeviceKind.GPU), _sites(located, DeviceKind.NIC)
    # With only one GPU or one NIC, there are no pairs to mix up. This also excludes a single integrated GPU,
    # which has no root port even on a real machine.
    if len(gpus) < 2 or len(nics) < 2:
        return False
    if {gpu[GPUDIRECT] for gpu in gpus} & {nic[GPUDIRECT] for nic in nics}:
        return False
    if any(has_real_root_port(roots, gpu) for gpu in gpus):
        return False
    return roots.topology_file is None or bool(topology_file_problems(roots))


def _sites(located: LocatedResources, kind: DeviceKind) -> set[Site]:
    return {*resource.sites.values() for resource in located.values() if resource.kind is kind}


def has_real_root_port(roots: HostRoots, site: Site) -> bool:
    if site[Level.PXB] == site[Level.CARD]:
        return False
    address = site[Level.PXB].rpartition("/")[2]
    return read_text(f"{roots.sysfs}/{PCI_DEVICES}/{address}/vendor") not in _EMULATED_PORT_VENDORS
