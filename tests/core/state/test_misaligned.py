"""Which containers are on more NUMA nodes than they need."""

import pytest
from numaplace.core.model.names import MEMORY, DeviceId, ResourceName
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.misaligned import misaligned_containers
from numaplace.core.state.snapshot import build_snapshot

GPU = ResourceName("nvidia.com/gpu")
LINK = ResourceName("example.com/link")
TOPOLOGY = NumaTopology((0, 1, 2), {node: frozenset(range(node * 4, node * 4 + 4)) for node in (0, 1, 2)})
GIB = 1 << 30


def gpus(*ids: str) -> tuple[DeviceBlock, ...]:
    return tuple(DeviceBlock(GPU, (DeviceId(one),), (int(one[0]),)) for one in ids)


CAPACITY = Allocatable(
    (
        *gpus("0a", "0b", "1a", "1b", "2a", "2b"),
        DeviceBlock(LINK, (DeviceId("any"),), (0, 1)),
        DeviceBlock(LINK, (DeviceId("nowhere"),)),
    ),
    cpus=frozenset(range(12)),
    memory=tuple(MemoryBlock(MEMORY, 8 * GIB, (node,)) for node in (0, 1, 2)),
)


@pytest.mark.parametrize(
    ("container", "found"),
    [
        (ContainerUse("c", gpus("0a", "0b")), None),
        (ContainerUse("c", gpus("0a", "1a")), (0b011, 1)),
        # Three GPUs need two NUMA nodes.
        (ContainerUse("c", gpus("0a", "0b", "1a")), None),
        (ContainerUse("c", gpus("0a", "1a", "2a")), (0b111, 2)),
        (ContainerUse("c", gpus("0a"), cpus=frozenset({4})), (0b011, 1)),
        (ContainerUse("c", gpus("0a"), cpus=frozenset(range(5))), None),
        # A device of both is near to either.
        (ContainerUse("c", (*gpus("1a"), DeviceBlock(LINK, (DeviceId("any"),), (0, 1)))), None),
        (ContainerUse("c", (*gpus("1a"), DeviceBlock(LINK, (DeviceId("nowhere"),)))), None),
        (ContainerUse("c", memory=(MemoryBlock(MEMORY, 12 * GIB, (0, 1)),)), None),
        (ContainerUse("c", memory=(MemoryBlock(MEMORY, GIB, (0, 1)),)), (0b011, 1)),
    ],
)
def test_more_numa_nodes_than_needed(container: ContainerUse, found: tuple[int, int] | None) -> None:
    snapshot = build_snapshot(
        topology=TOPOLOGY,
        allocatable=CAPACITY,
        pods=[PodUse("default", "p", (container,))],
        devices={},
        taken_at_seconds=0.0,
    )
    assert [(one.mask, one.needed) for one in misaligned_containers(snapshot, {})] == (
        [found] if found else []
    )
