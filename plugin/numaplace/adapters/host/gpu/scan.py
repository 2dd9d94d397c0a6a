"""The device source ``gpu``, which scans the PCI bus for the GPUs of one vendor.

A *device source* finds one resource's devices on the host (``adapters.host.scan``).
"""

from pathlib import Path

from numaplace.adapters.host.files import existing_directories
from numaplace.adapters.host.gpu.cdi import CdiCatalog
from numaplace.adapters.host.gpu.table import VENDORS
from numaplace.adapters.host.gpu.vendor import GpuHost
from numaplace.adapters.host.numa import NumaCheck
from numaplace.adapters.host.pci import PciBus, PciFunction
from numaplace.adapters.host.places import PciPlaces
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.scan import LeftOut, Scan
from numaplace.adapters.host.spec import GpuSpec
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.pci import DeviceKind


class GpuSource:
    """Offers one vendor's GPUs, if they are bound to a driver with which containers can use them.

    The partitions of one GPU all have the GPU's PCI address as their ``Device.group``.
    """

    def __init__(self, spec: GpuSpec, *, resource: ResourceName, roots: HostRoots) -> None:
        self._vendor = VENDORS[spec.vendor]
        self._bus = PciBus(roots.sysfs)
        self._host = GpuHost(roots, CdiCatalog(roots.cdi))
        self._places = PciPlaces(roots)

    @property
    def watch_paths(self) -> tuple[Path, ...]:
        roots = self._host.roots
        return existing_directories(self._bus.directory, *self._vendor.watched(roots))

    def scan(self) -> Scan:
        if not self._bus.readable:
            path = self._bus.directory
            return Scan(failed=True, warnings=(f"{path}: not a readable directory; GPUs are unknown",))
        numa = NumaCheck(self._host.roots.sysfs)
        self._places.refresh()
        devices: list[Device] = []
        left_out = list(self._vendor.left_out(self._host))
        for function in self._bus.functions(classes=self._vendor.classes, vendor=self._vendor.pci_vendor):
            why_not = self._why_not(function)
            units = why_not or self._vendor.units(function, self._host)
            if isinstance(units, str):
                transient = not why_not or not function.driver
                left_out.append(LeftOut(function.address, units, transient=transient))
                continue
            place = self._places.path_of(function.address, physfn=function.physfn)
            node = self._places.node_of(function.address, function.numa_node)
            devices += [
                Device(
                    id=DeviceId(unit.id),
                    nodes=numa.nodes(unit.id, (node,)),
                    group=function.address,
                    edits=unit.edits,
                    pci_path=place,
                    kind=DeviceKind.GPU,
                    hive=self._places.hive_of(function.address),
                )
                for unit in units
            ]
        warnings = self._vendor.warnings(self._host, [one.id for one in devices]) if devices else ()
        return Scan(tuple(devices), tuple(left_out), (*numa.warnings, *self._places.problems, *warnings))

    def _why_not(self, function: PciFunction) -> str:
        """Apply the checks that all vendors share, and return why the function is not offered, or ""."""
        if function.is_vf and not self._vendor.offers_vfs:
            return f"a VF of {function.physfn}: VFs are not offered for {self._vendor.name}"
        if function.numvfs:
            return f"a PF with {function.numvfs} VFs: it is not offered itself"
        if function.driver not in self._vendor.drivers:
            return f"driver {function.driver or 'none'}: needs {' or '.join(self._vendor.drivers)}"
        return ""
