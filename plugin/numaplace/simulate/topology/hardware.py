"""The data types that describe a machine. The reader of each topology file format returns them."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from numaplace.core.model.pci import DeviceKind, PciPath, Site, site_of
from numaplace.simulate.scenario.records import CpuGroups, NumaNode
from numaplace.util.errors import ConfigError, cut

NVIDIA, AMD = "10de", "1002"
"""PCI vendor ids."""

MAX_GPUS, MAX_DEVICES = 64, 1024
_SHOWN_LENGTH = 60


class TopologyError(ConfigError):
    """A topology file is truncated, invalid or of an unknown format."""

    subject = "the topology file"


def invalid(where: str, value: str, *, expected: str) -> TopologyError:
    return TopologyError((f'{where}: invalid value "{cut(value, _SHOWN_LENGTH)}": expected {expected}',))


@dataclass(frozen=True, slots=True)
class PciDevice:
    """A GPU or NIC. If the topology file does not state them, ``numa`` is ``None`` and ``vendor`` is empty.

    ``rdma`` is false for a NIC that has no RDMA device. Such NICs appear only in the files of lstopo.
    ``manages_switches`` is true for a NIC port that only manages NVSwitches (``switch_ports``).
    """

    kind: DeviceKind
    path: PciPath
    numa: int | None
    vendor: str = ""
    rdma: bool = True
    manages_switches: bool = False

    @property
    def id(self) -> str:
        """The PCI address, or nvidia-smi's name, such as ``GPU0``."""
        return self.path[-1]

    @property
    def site(self) -> Site:
        return site_of(self.path, 0 if self.numa is None else 1 << self.numa)


@dataclass(frozen=True, slots=True)
class Hardware:
    """A machine. CPUs, memory and distances are empty if the file lacks them.

    ``nodes`` are in the order of their ids, and ``distances`` maps each pair of NUMA node ids to its
    distance. ``notes`` are sentences about what the reader has assumed or ignored. ``links`` maps a pair of
    GPU ids to its number of NVLinks or XGMI links.
    """

    nodes: tuple[NumaNode, ...]
    devices: tuple[PciDevice, ...]
    notes: tuple[str, ...] = ()
    distances: Mapping[tuple[int, int], int] = frozendict()
    cpu_groups: CpuGroups = field(default_factory=CpuGroups)
    links: Mapping[frozenset[str], int] = frozendict()

    def of_kind(self, kind: DeviceKind) -> list[PciDevice]:
        return [device for device in self.devices if device.kind is kind]
