"""The interface of a GPU vendor's module, and helpers that the modules share."""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.host.files import StrPath, names_in
from numaplace.adapters.host.gpu.cdi import CdiCatalog
from numaplace.adapters.host.pci import PciFunction
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.scan import LeftOut
from numaplace.core.model.device import ContainerEdits, DeviceNode

NO_DRM_NODE = "its driver shows no DRM node yet"
_DRM_NODE = re.compile(r"(card|renderD)\d+", re.ASCII)


@dataclass(frozen=True, slots=True)
class GpuHost:
    """The parts of the host that a vendor's module may read."""

    roots: HostRoots
    cdi: CdiCatalog


@dataclass(frozen=True, slots=True)
class Unit:
    """One device that a GPU offers: the GPU itself, or one of its partitions."""

    id: str
    edits: ContainerEdits


@dataclass(frozen=True, slots=True)
class GpuVendor:
    """How to find and offer the GPUs of one vendor.

    - ``classes`` are prefixes of PCI classes (class and subclass).
    - ``drivers`` are the kernel drivers with which containers can use the GPU.
    - With ``offers_vfs``, the SR-IOV virtual functions (VFs) of a GPU are offered instead of the GPU.
      Otherwise VFs are not offered.
    - ``units`` returns the devices that one GPU offers, or the reason why it offers none.
    - ``watched`` returns the directories whose changes should cause a new scan.
    - ``left_out`` returns the devices that belong to no GPU, such as unused partitions.
    - ``warnings`` returns problems that keep containers from using the offered devices, whose ids it gets.
    """

    name: str
    pci_vendor: str
    classes: tuple[str, ...]
    drivers: tuple[str, ...]
    offers_vfs: bool
    units: Callable[[PciFunction, GpuHost], tuple[Unit, ...] | str]
    watched: Callable[[HostRoots], tuple[Path, ...]]
    left_out: Callable[[GpuHost], Iterable[LeftOut]] = lambda _: ()
    warnings: Callable[[GpuHost, Sequence[str]], Iterable[str]] = lambda *_: ()


def drm_nodes(device: StrPath) -> tuple[DeviceNode, ...]:
    """Return the card and render nodes below a device's sysfs directory; ``controlD*`` is obsolete."""
    names = (name for name in names_in(f"{device}/drm") if _DRM_NODE.fullmatch(name))
    return tuple(DeviceNode.below_dev(f"dri/{name}") for name in names)


def watch_drm(roots: HostRoots) -> tuple[Path, ...]:
    return (roots.devfs / "dri",)
