"""An index is built anew unless only the devices' health has changed."""

from dataclasses import replace

import pytest
from numaplace.core.model.device import Device
from numaplace.core.placement.index import index_devices


@pytest.mark.parametrize("group", ["", "pf0"])
@pytest.mark.parametrize(
    ("change", "is_same"),
    [({"healthy": False}, True), ({"group": "pf1"}, False), ({"nodes": (1,)}, False), ({"id": "b"}, False)],
)
def test_which_changes_keep_the_index(group, change, is_same):
    device = Device("a", (0,), group)
    assert index_devices([device]).same_but_health([replace(device, **change)]) == is_same
