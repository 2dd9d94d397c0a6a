"""Reads what ``core.pinning.gpu_access`` needs to know about a node's NVIDIA GPUs."""

import re
from pathlib import Path

from numaplace.adapters.host.files import names_in, read_text
from numaplace.adapters.host.gpu.nvidia import addresses_by_name
from numaplace.adapters.host.pci import PciBus
from numaplace.core.pinning.gpu_access import NvidiaDriver

_OWN_PROCFS = Path("/proc")
"""The chart mounts at most a part of the host's procfs. But the driver's files are the same in each."""


def read_driver(sysfs: Path, procfs: Path, *, numbers: bool) -> NvidiaDriver | None:
    """Return ``None`` on a node without an NVIDIA GPU. Never raises.

    The device numbers are read only on request, because the driver's files block while the driver is busy.
    """
    is_listed = bool(names_in(procfs / "driver/nvidia/gpus"))
    if not is_listed and not any(PciBus(sysfs).functions(classes=("0300", "0302"), vendor="10de")):
        return None
    if not numbers:
        return NvidiaDriver()
    names = addresses_by_name(procfs if is_listed else _OWN_PROCFS)
    minors = {at: int(name.removeprefix("nvidia")) for name, at in names.items() if name.startswith("nvidia")}
    majors = read_text(procfs / "devices") or read_text(_OWN_PROCFS / "devices")
    uvm = re.search(r"^ *(\d{1,4}) nvidia-uvm$", majors, re.MULTILINE)
    return NvidiaDriver(
        {name: minors[at] for name, at in names.items() if name.startswith("GPU-") and at in minors},
        int(uvm[1]) if uvm else None,
    )
