"""What a configuration may say of devices is what the sources take; the two do not import each other."""

from typing import get_args

from numaplace.adapters.host.gpu.table import VENDORS
from numaplace.adapters.host.spec import SourceSpec
from numaplace.adapters.host.vendor_numa import RULES
from numaplace.config import checks
from numaplace.config.schema import GpuVendor, NumaFrom


def test_the_closed_lists_are_the_same() -> None:
    assert list(GpuVendor) == list(VENDORS)
    assert [f"{name.title()}Spec" for name in checks.HOST_SOURCES] == [
        one.__name__ for one in get_args(SourceSpec)
    ]
    assert list(NumaFrom) == list(RULES)
