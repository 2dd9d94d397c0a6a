"""What a configuration may say of devices is what the sources take; the two do not import each other."""

from numaplace.adapters.host.gpu.table import VENDORS
from numaplace.adapters.host.source import SOURCES
from numaplace.adapters.host.vendor_numa import RULES
from numaplace.config import checks
from numaplace.config.schema import GpuVendor, NumaFrom


def test_the_closed_lists_are_the_same() -> None:
    assert list(GpuVendor) == list(VENDORS)
    assert list(checks.HOST_SOURCES) == list(SOURCES)
    assert list(NumaFrom) == list(RULES)
