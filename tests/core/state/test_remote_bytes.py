"""The unpinned memory that does not fit on a set of NUMA nodes."""

import pytest
from numaplace.core.model.names import MEMORY
from numaplace.core.state.unpinned_memory import remote_bytes

LEFT = {0: {MEMORY: -30}, 1: {MEMORY: -5}, 2: {MEMORY: 8}}


@pytest.mark.parametrize(("mask", "remote"), [(0b001, 10), (0b010, 10), (0b011, 10), (0b100, 2), (0b101, 2)])
def test_an_overfull_numa_node_has_no_room_and_takes_none_from_another(mask, remote):
    assert remote_bytes(LEFT, {MEMORY: 10}, mask) == (remote,)
