"""Finds Intel GPUs in sysfs, with their device nodes in ``/dev/dri`` (the *DRM nodes*).

A device's id is its PCI address, and not ``cardN-<share>`` as in Intel's plugin. Card numbers follow the
order in which the drivers started, so an id that the kubelet has stored could mean another GPU after a
reboot.

If a GPU has SR-IOV virtual functions (VFs), numaplace offers the VFs instead of the GPU, as Intel's plugin
does.
"""

from numaplace.adapters.host.files import exists
from numaplace.adapters.host.gpu.vendor import NO_DRM_NODE, GpuHost, GpuVendor, Unit, drm_nodes, watch_drm
from numaplace.adapters.host.pci import PciFunction
from numaplace.core.model.device import ContainerEdits, Mount


def _units(function: PciFunction, host: GpuHost) -> tuple[Unit, ...] | str:
    nodes = drm_nodes(function.path)
    if not nodes:
        return NO_DRM_NODE
    links = (f"dri/by-path/pci-{function.address}-{kind}" for kind in ("card", "render"))
    mounts = tuple(Mount(f"/dev/{link}", f"/dev/{link}") for link in links if exists(host.roots.devfs / link))
    return (Unit(function.address, ContainerEdits(device_nodes=nodes, mounts=mounts)),)


INTEL = GpuVendor(
    name="intel",
    pci_vendor="8086",
    classes=("0300", "0380"),
    drivers=("i915", "xe"),
    offers_vfs=True,
    units=_units,
    watched=watch_drm,
)
