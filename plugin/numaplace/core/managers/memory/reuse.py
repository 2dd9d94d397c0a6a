"""Memory that init containers leave to the containers after them.

Only the pod that was admitted last has reusable memory. A container can reuse memory only if it gets exactly
the same NUMA nodes as the init container. The reused bytes are subtracted from the init container's memory
blocks, which may shrink to 0 bytes. That way, no byte is counted twice when a pod's blocks are added up.

Reimplements kubelet v1.37.2 ``memorymanager/policy_static.go``: ``updatePodReusableMemory``,
``getPodReusableMemory``, ``updateInitContainersMemoryBlocks``, ``isRegularInitContainer``.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from numaplace.core.model.mask import mask_of
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid
from numaplace.core.model.podresources import MemoryBlock

ContainerKey = tuple[PodUid, str]
"""A container by its pod's UID and its name."""

Assigned = Mapping[ContainerKey, tuple[MemoryBlock, ...]]

MaskAndType = tuple[int, ResourceName]


@dataclass(frozen=True, slots=True)
class Reusable:
    """Bytes that later containers of ``pod`` may use again, by NUMA mask and type."""

    pod: PodUid | None = None
    sizes: Mapping[MaskAndType, int] = frozendict()

    def sizes_of(self, pod: PodUid) -> Mapping[MaskAndType, int]:
        """Return the reusable bytes of a pod; nothing for every other pod."""
        return self.sizes if pod == self.pod else {}

    def after(self, pod: Pod, container: Container, blocks: Sequence[MemoryBlock]) -> Reusable:
        """Return the reusable memory after ``container`` has got ``blocks``. Other pods' memory is forgotten.

        After an init container, at least as many bytes are reusable as that container has. A sidecar or app
        container keeps running, so its bytes are subtracted from the reusable amount.
        """
        sizes = dict(self.sizes_of(pod.uid))
        is_init = is_regular_init(pod, container)
        for block in blocks:
            key = (mask_of(block.nodes), block.type)
            if is_init:
                sizes[key] = max(sizes.get(key, 0), block.size_bytes)
            elif key in sizes:
                sizes[key] = max(0, sizes[key] - block.size_bytes)
        return Reusable(pod=pod.uid, sizes=sizes)


NOTHING_REUSABLE = Reusable()


def is_regular_init(pod: Pod, container: Container) -> bool:
    """Return whether the container is one of the pod's init containers, but not a sidecar."""
    return any(
        one.name == container.name and one.kind is not ContainerKind.SIDECAR for one in pod.init_containers
    )


def shrink_init_blocks(
    assigned: Assigned, pod: Pod, *, container: Container, blocks: Sequence[MemoryBlock]
) -> Assigned:
    """Subtract the bytes that the container's ``blocks`` reuse from the earlier init containers' blocks."""
    changed = dict(assigned)
    for block in blocks:
        left = block.size_bytes
        for init in pod.init_containers:
            if init.name == container.name or left == 0:
                break
            if init.kind is ContainerKind.SIDECAR:
                continue
            key = (pod.uid, init.name)
            if key in changed:
                changed[key], left = _shrink(changed[key], block, left=left)
    return changed


def _shrink(
    blocks: tuple[MemoryBlock, ...], reusing: MemoryBlock, *, left: int
) -> tuple[tuple[MemoryBlock, ...], int]:
    """Take up to ``left`` bytes from the blocks with the type and mask of ``reusing``.

    Return the shrunk blocks, and the number of bytes that are still to be taken.
    """
    mask = mask_of(reusing.nodes)
    shrunk = []
    for block in blocks:
        taken = 0
        if block.type == reusing.type and mask_of(block.nodes) == mask:
            taken = min(block.size_bytes, left)
        left -= taken
        shrunk.append(replace(block, size_bytes=block.size_bytes - taken) if taken else block)
    return tuple(shrunk), left
