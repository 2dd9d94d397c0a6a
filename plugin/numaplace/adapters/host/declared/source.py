"""The device source ``declared``, which offers the devices that a YAML file lists."""

from dataclasses import replace
from pathlib import Path

from numaplace.adapters.host.declared.load import load_declared
from numaplace.adapters.host.files import existing_directories, file_stamp
from numaplace.adapters.host.numa import NumaCheck
from numaplace.adapters.host.places import PciPlaces
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.host.scan import Scan
from numaplace.adapters.host.spec import DeclaredSpec
from numaplace.core.model.device import Device
from numaplace.core.model.kinds import usual_kind
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pci import DeviceKind
from numaplace.util.errors import ConfigError


class DeclaredSource:
    """Offers the devices of a file. If the file is invalid, the scan fails, and the old devices are kept."""

    def __init__(self, spec: DeclaredSpec, *, resource: ResourceName, roots: HostRoots) -> None:
        self._file = spec.file
        self._stamp: tuple[int, ...] | None = None
        self._devices: tuple[Device, ...] = ()
        self._roots = roots
        self._kind = usual_kind(resource)
        self._places = PciPlaces(roots)

    @property
    def watch_paths(self) -> tuple[Path, ...]:
        """The directory that contains the file.

        Watching the file itself would miss changes, because editors and ConfigMap volumes replace the file.
        """
        return existing_directories(self._file.parent)

    def scan(self) -> Scan:
        try:
            devices = self._declared()
        except ConfigError as error:
            self._stamp = None
            return Scan(failed=True, warnings=error.problems)
        numa = NumaCheck(self._roots.sysfs)
        self._places.refresh()
        completed = map(self._completed, devices)
        checked = tuple(replace(device, nodes=numa.nodes(device.id, device.nodes)) for device in completed)
        return Scan(checked, warnings=(*numa.warnings, *self._places.problems))

    def _declared(self) -> tuple[Device, ...]:
        """Return the devices of the file. It is read again only if it has changed."""
        stamp = file_stamp(self._file)
        if stamp is None or stamp != self._stamp:
            self._devices, self._stamp = load_declared(self._file), stamp
        return self._devices

    def _completed(self, device: Device) -> Device:
        """Fill in the facts that the file omits.

        The PCI path, the NUMA node and the kind are looked up by the device's PCI address. If the kind is
        still unknown, it is guessed from the resource's name.
        """
        path, kind = device.pci_path, device.kind
        if len(path) == 1:
            if not device.nodes and (node := self._places.stated_node(path[0])) is not None:
                device = replace(device, nodes=(node,))
            place = self._places.place_of(path[0])
            device = replace(device, hive=place.hive, manages_switches=place.manages_switches)
            path = place.path
            kind = place.kind if kind is DeviceKind.OTHER else kind
        return replace(device, pci_path=path, kind=self._kind if kind is DeviceKind.OTHER else kind)
