"""Device-info files, from which Multus adds a device's PCI address to a pod's ``network-status`` annotation.

The files' names and format follow the Device Information Specification 1.1.0 (``getDPDeviceInfoPath`` in
network-attachment-definition-client). They have the same fields as the files that the SR-IOV plugin writes in
``StoreDeviceInfoFile``.
"""

import json
import os
from collections.abc import Iterable, Set
from pathlib import Path

from numaplace.adapters.host.files import names_in
from numaplace.adapters.host.pci import PCI_ADDRESS, PCI_DEVICES
from numaplace.adapters.host.sriov.function import rdma_devices
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName

_VERSION = "1.1.0"
_SUFFIX = "-device.json"


class DeviceInfoFiles:
    """The files of one resource. All methods block; ``write`` and ``remove_except`` raise ``OSError``."""

    def __init__(self, directory: Path, *, resource: ResourceName, sysfs: Path) -> None:
        self.directory = directory
        self._prefix = f"{resource.replace('/', '-')}-"
        self._sysfs = sysfs

    def write(self, devices: Iterable[Device]) -> None:
        """Write the devices' files.

        Each file is written under a temporary name and then renamed, because an existing file is read-only,
        and Multus may be reading it.
        """
        self.directory.mkdir(mode=0o755, parents=True, exist_ok=True)
        for device in devices:
            file = self.directory / f"{self._prefix}{device.id}{_SUFFIX}"
            draft = file.with_suffix(".tmp")
            draft.unlink(missing_ok=True)
            with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o444), "w") as stream:
                json.dump({"type": "pci", "version": _VERSION, "pci": self._pci(device)}, stream)
            draft.replace(file)

    def remove_except(self, ids: Set[DeviceId]) -> None:
        """Remove this resource's files, except those of ``ids``. Other resources share the directory."""
        for name in names_in(self.directory):
            id_ = name.removeprefix(self._prefix).removesuffix(_SUFFIX)
            if name == f"{self._prefix}{id_}{_SUFFIX}" and PCI_ADDRESS.fullmatch(id_) and id_ not in ids:
                (self.directory / name).unlink(missing_ok=True)

    def _pci(self, device: Device) -> dict[str, str]:
        info: dict[str, str] = {"pci-address": device.id}
        with_rdma = any(node.host_path.startswith("/dev/infiniband/") for node in device.edits.device_nodes)
        if with_rdma and (names := rdma_devices(f"{self._sysfs}/{PCI_DEVICES}/{device.id}")):
            info["rdma-device"] = ",".join(names)
        return info


def why_not_writable(directory: Path) -> str:
    """Return why this process cannot create files in the directory, or "". Changes nothing."""
    nearest = next(path for path in (directory, *directory.parents) if os.path.lexists(path))
    if not os.path.isdir(nearest):
        return f"{nearest}: not a directory"
    return "" if os.access(nearest, os.W_OK | os.X_OK) else f"{nearest}: read-only, or no permission to write"
