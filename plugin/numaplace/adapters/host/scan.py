"""The interface of a *device source*, which finds the devices of one resource by scanning the host."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId


@dataclass(frozen=True, slots=True)
class LeftOut:
    """A device that was found but is not offered. ``reason`` says why, for the log and for reports.

    ``transient`` means that the reason may not last, and that the device may belong to the resource
    afterwards. For example, its driver is being bound again.
    """

    id: str
    reason: str
    transient: bool = False


@dataclass(frozen=True, slots=True)
class Scan:
    """The result of one scan of the host. ``warnings`` are complete sentences.

    ``failed`` means that the source could not scan at all, for example without a PCI bus or with an invalid
    file. The devices are then unknown rather than gone, so the devices of earlier scans are kept
    (``adapters.host.inventory``).
    """

    devices: tuple[Device, ...] = ()
    left_out: tuple[LeftOut, ...] = ()
    warnings: tuple[str, ...] = ()
    failed: bool = False

    @property
    def matched_nothing(self) -> bool:
        """Whether the scan succeeded but found no device to offer. Most likely a selector is wrong."""
        return not self.failed and not self.devices

    def without(self, taken: Mapping[DeviceId, str]) -> Scan:
        """Leave out these devices, each for the reason given."""
        if not any(device.id in taken for device in self.devices):
            return self
        refused = tuple(LeftOut(device.id, taken[device.id]) for device in self.devices if device.id in taken)
        kept = tuple(device for device in self.devices if device.id not in taken)
        return replace(self, devices=kept, left_out=self.left_out + refused)


class Source(Protocol):
    """Finds the devices of one resource."""

    def scan(self) -> Scan:
        """Scan the host now. This may block on file reads, but does not raise, whatever the files contain.

        A source must read everything that affects its result through ``adapters.host.files``. The daemon
        repeats those reads, and scans again only if one of them has changed.
        """
        ...

    @property
    def watch_paths(self) -> tuple[Path, ...]:
        """The existing directories whose change events should cause a new scan.

        Events are only a hint. A real sysfs sends none when devices appear or disappear, so periodic scans
        are still needed.
        """
        ...
