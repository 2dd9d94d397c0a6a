"""Finds AMD GPUs and their compute partitions, and the device nodes that a container needs to use them.

A container gets the GPU's nodes in ``/dev/dri`` (the *DRM nodes*), and ``/dev/kfd``. KFD is AMD's compute
driver. Its topology in sysfs shows which partitions belong to which GPU.

The ids are those of ROCm's plugin. A GPU's first partition is its own PCI function, and has the PCI address
as its id. Each further partition has the name of its platform device: ``amdgpu_xcp_<n>``, or
``amdgpu_xcp.<n>`` with newer drivers.
"""

from collections.abc import Iterator
from pathlib import Path

from numaplace.adapters.host.files import exists, link_name, names_in, read_pairs, to_int
from numaplace.adapters.host.gpu.vendor import NO_DRM_NODE, GpuHost, GpuVendor, Unit, drm_nodes, watch_drm
from numaplace.adapters.host.pci import PCI_DEVICES, PciFunction
from numaplace.adapters.host.scan import LeftOut
from numaplace.core.model.device import ContainerEdits, DeviceNode

_DRIVER = "amdgpu"
_PARTITIONS = ("amdgpu_xcp_", "amdgpu_xcp.")
_RENDER = "/dev/dri/renderD"
_KFD = DeviceNode.below_dev("kfd")


def _units(function: PciFunction, host: GpuHost) -> tuple[Unit, ...] | str:
    sysfs = host.roots.sysfs
    own = drm_nodes(function.path)
    if not own:
        return NO_DRM_NODE
    shared = (_KFD,) if exists(sysfs / "class/kfd/kfd") else ()
    partitions = (
        Unit(name, ContainerEdits(device_nodes=shared + nodes))
        for name, nodes, gpu in _partitions(sysfs)
        if gpu == function.address
    )
    return (Unit(function.address, ContainerEdits(device_nodes=shared + own)), *partitions)


def _left_out(host: GpuHost) -> Iterator[LeftOut]:
    """Yield the partitions that the driver has created, but that no GPU uses in its present mode."""
    for name, _, gpu in _partitions(host.roots.sysfs):
        if not gpu:
            yield LeftOut(name, "a compute partition that is not in use")


def addresses_by_partition(sysfs: Path) -> dict[str, str]:
    """Return the GPU's PCI address for each partition that is in use, except for a GPU's first partition."""
    return {name: gpu for name, _, gpu in _partitions(sysfs) if gpu}


def _partitions(sysfs: Path) -> Iterator[tuple[str, tuple[DeviceNode, ...], str]]:
    """Yield the name, the DRM nodes and the GPU's PCI address of each partition, except each GPU's first.

    The address is empty if the partition is not in use. These partitions are platform devices, so only the
    KFD topology shows which GPU they belong to, and whether they are in use.
    """
    names = [name for name in names_in(sysfs / "devices/platform") if name.startswith(_PARTITIONS)]
    gpus = _gpu_of_render_nodes(sysfs) if names else {}
    for name in names:
        nodes = drm_nodes(sysfs / "devices/platform" / name)
        yield name, nodes, next((gpus[node.host_path] for node in nodes if node.host_path in gpus), "")


def _gpu_of_render_nodes(sysfs: Path) -> dict[str, str]:
    """Return the GPU's PCI address for each render node in the KFD topology."""
    topology = sysfs / "class/kfd/kfd/topology/nodes"
    gpus: dict[str, str] = {}
    for name in names_in(topology):
        facts = read_pairs(topology / name / "properties", " ")
        location, domain = to_int(facts.get("location_id", "")), to_int(facts.get("domain", "0"))
        if location is not None and domain is not None:
            slot = f"{domain:04x}:{location >> 8 & 255:02x}:{location >> 3 & 31:02x}"
            gpus.setdefault(f"{_RENDER}{facts.get('drm_render_minor')}", _gpu_at(sysfs, slot, location & 7))
    return gpus


def _gpu_at(sysfs: Path, slot: str, function: int) -> str:
    """Return the PCI address of the GPU for the slot and function of a KFD location id.

    Older kernels write the partition's number where the function's number belongs. So if the resulting
    address is not a GPU, function 0 is used instead. Newer kernels write the partition's number into bits 31
    to 28 of the location id, which the caller ignores.
    """
    address = f"{slot}.{function}"
    return address if link_name(sysfs / PCI_DEVICES / address / "driver") == _DRIVER else f"{slot}.0"


AMD = GpuVendor(
    name="amd",
    pci_vendor="1002",
    classes=("0300", "0302", "0380", "1200"),
    drivers=(_DRIVER,),
    offers_vfs=False,
    units=_units,
    left_out=_left_out,
    watched=watch_drm,
)
