"""Reads a network function from sysfs.

A *network function* is either an SR-IOV virtual function (VF) or a whole network card. Each VF belongs to a
physical function (PF), which is read too.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from numaplace.adapters.host.files import link_name, names_in, read_int, read_text
from numaplace.adapters.host.pci import PciFunction

_LINK_TYPES = {1: "ether", 32: "infiniband"}  # ARPHRD_* of Linux if_arp.h
_VIRTFN = re.compile(r"virtfn(\d+)", re.ASCII)
_VIRTIO = "virtio-pci"
"""This driver's network devices are one directory deeper, below the virtio device."""
_NOIOMMU = "vfio-noiommu"


@dataclass(frozen=True)
class PhysicalFunction:
    """A PF as one scan saw it: its sysfs directory, and the names and link type of its network devices.

    The names and the link type are empty if they are unknown.
    """

    path: str
    names: tuple[str, ...] = ()
    link_type: str = ""

    @property
    def address(self) -> str:
        return self.path.rpartition("/")[2]

    @cached_property
    def indexes(self) -> Mapping[str, int]:
        """The index of each VF, by its PCI address.

        The index is taken from the name of the link ``virtfn<N>``, because the indexes may have gaps.
        """
        return {
            link_name(f"{self.path}/{name}"): int(match[1])
            for name in names_in(self.path)
            if (match := _VIRTFN.fullmatch(name))
        }


@dataclass(frozen=True, slots=True)
class NetworkFunction:
    """A network function that may be offered as a device.

    ``pf`` is the PF of a VF. For a function without a visible PF, ``pf`` describes the function itself.

    The function's own network devices may not be visible at all. They are read only on demand, which saves
    time: the scan for a resource examines all functions of the host, but selects only a few.
    """

    function: PciFunction
    pf: PhysicalFunction

    @property
    def address(self) -> str:
        """Its PCI address. This is also its device id, as Multus and sriov-cni expect."""
        return self.function.address

    @property
    def index(self) -> int | None:
        """Its index among the VFs of its PF; ``None`` if the PF does not list it."""
        return self.pf.indexes.get(self.address)

    def read_names(self) -> tuple[str, ...]:
        """Return the names of its own network devices."""
        function = self.function
        return names_in(_net_directory(function.path, function.driver)) if function.is_vf else self.pf.names

    def read_link_type(self) -> str:
        """Return the function's link type, or the link type of its PF if the function shows none."""
        _, link_type = _network_devices(self.function.path, self.function.driver)
        return link_type or self.pf.link_type


def read_pf(path: str, *, remembered: PhysicalFunction | None = None) -> PhysicalFunction:
    """Read the PF whose sysfs directory is ``path``.

    A PF's network device vanishes from the host's view when it is moved into a pod's network namespace. In
    that case, the names and the link type are taken from ``remembered``, the result of an earlier scan.
    """
    names, link_type = _network_devices(path, link_name(f"{path}/driver"))
    if not names and remembered:
        names, link_type = remembered.names, remembered.link_type
    return PhysicalFunction(path, names, link_type)


def iommu_group(function: PciFunction) -> tuple[str, bool]:
    """Return the function's IOMMU group ("" without one) and whether it is a no-IOMMU group."""
    group = link_name(f"{function.path}/iommu_group")
    return group, read_text(f"{function.path}/iommu_group/name") == _NOIOMMU


def uio_device(function: PciFunction) -> str:
    return next((name for name in names_in(f"{function.path}/uio") if name.startswith("uio")), "")


def rdma_devices(path: str) -> tuple[str, ...]:
    """Return the names of the RDMA devices of the function whose sysfs directory is ``path``.

    In RDMA's exclusive mode, a device vanishes from the directory ``infiniband`` while a pod has it. The next
    pod needs the name before another scan has seen it return. The function's verbs device shows the name in
    every namespace (``ibdev_show`` in Linux's uverbs_main.c).
    """
    verbs = f"{path}/infiniband_verbs"
    of_verbs = (read_text(f"{verbs}/{name}/ibdev") for name in names_in(verbs))
    return names_in(f"{path}/infiniband") or tuple(filter(None, of_verbs))


def rdma_nodes(function: PciFunction) -> tuple[str, ...]:
    """Return the names of the function's character devices in ``/dev/infiniband``; empty without RDMA.

    In RDMA's exclusive mode, an RDMA device vanishes when it is moved into a pod's namespace, but these names
    stay visible.
    """
    verbs = names_in(f"{function.path}/infiniband_verbs")
    mad = names_in(f"{function.path}/infiniband_mad")
    return tuple(name for name in (*verbs, *mad) if name.startswith(("uverbs", "umad", "issm")))


def _net_directory(path: str, driver: str) -> str:
    """Return the directory that contains the function's network devices."""
    if driver == _VIRTIO:
        path = next((f"{path}/{name}" for name in names_in(path) if name.startswith("virtio")), path)
    return f"{path}/net"


def _network_devices(path: str, driver: str) -> tuple[tuple[str, ...], str]:
    """Return the names of the function's network devices, and the link type of the first one, or ""."""
    directory = _net_directory(path, driver)
    names = names_in(directory)
    kinds = (read_int(f"{directory}/{name}/type") for name in names)
    return names, next((_LINK_TYPES.get(kind, f"type {kind}") for kind in kinds if kind is not None), "")
