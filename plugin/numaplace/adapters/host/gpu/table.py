"""The GPU vendors by name."""

from collections.abc import Mapping

from numaplace.adapters.host.gpu.amd import AMD
from numaplace.adapters.host.gpu.intel import INTEL
from numaplace.adapters.host.gpu.nvidia import NVIDIA
from numaplace.adapters.host.gpu.vendor import GpuVendor

VENDORS: Mapping[str, GpuVendor] = {vendor.name: vendor for vendor in (NVIDIA, AMD, INTEL)}
