"""The settings of each kind of device source. They were validated when the configuration was read.

A *device source* finds one resource's devices on the host (``scan.Source``).
"""

from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.host.sriov.spec import SriovSelectors, SriovSpec

__all__ = ["DeclaredSpec", "GpuSpec", "NumaFromSpec", "SourceSpec", "SriovSelectors", "SriovSpec"]


@dataclass(frozen=True, slots=True)
class GpuSpec:
    """All GPUs of one vendor. ``vendor`` is a key of ``adapters.host.gpu.table.VENDORS``."""

    vendor: str


@dataclass(frozen=True, slots=True)
class DeclaredSpec:
    """The devices that a YAML file lists. Only the path is stored, because the scans read the file."""

    file: Path


@dataclass(frozen=True, slots=True)
class NumaFromSpec:
    """How to find the NUMA nodes of devices that a vendor's plugin publishes without them.

    ``rule`` is one of ``adapters.host.vendor_numa.RULES``. ``file`` is used only by the rule ``file``.
    """

    rule: str
    file: Path | None = None


SourceSpec = SriovSpec | GpuSpec | DeclaredSpec
