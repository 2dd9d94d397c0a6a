"""Turns the largest aligned requests of one device resource into Node labels without values.

Monitoring systems copy a Node's labels to its metrics, so a label whose value changes replaces all the node's
series. They ignore labels with an empty value. So each label states one fact in its key, such as
``free.aligned.lt-4``: the node aligns fewer than 4 devices. ``core.scheduling.affinity`` tests whether such a
label exists. A node without labels then limits nothing.

To keep the labels few, each size that ``ALIGNED`` has excluded gets no further label. A term for ``FIRST`` or
``OTHER`` therefore tests ``ALIGNED`` too. The size 1 is the exception, so that the most common request needs
only one test. This node has 3 free GPUs on its first NUMA node, and 1 beside more CPUs on the other:

    size            1    2    3    4 to 8
    free.aligned                   lt
    free.first
    free.other           lt   lt
    leftover                  eq
"""

from collections.abc import Iterator
from dataclasses import dataclass

from numaplace.core.model.names import ResourceName
from numaplace.core.scheduling.keys import (
    ALIGNED,
    FIRST,
    LEFTOVER,
    MAX_DEVICES,
    OTHER,
    PACK,
    Relation,
    device_key,
)


@dataclass(frozen=True, slots=True)
class Fit:
    """The amounts that ``keys`` describes, for a resource of which the node has ``capacity`` devices.

    ``first`` is at most ``aligned``.
    """

    capacity: int
    aligned: int
    first: int
    other: int
    pack: int = 0
    leftover: int = 0

    def keys_for(self, resource: ResourceName) -> Iterator[str]:
        """Yield the keys of the labels. The scheduler itself excludes requests above the capacity."""

        def too_large(kind: str, limit: int, *, up_to: int) -> Iterator[str]:
            for size in range(limit + 1, min(up_to, self.capacity, MAX_DEVICES) + 1):
                yield device_key(kind, resource, relation=Relation.LT, count=size)

        yield from too_large(ALIGNED, self.aligned, up_to=MAX_DEVICES)
        # Unlinked GPUs lower ``aligned``, but not ``other``. A pod's terms find that the GPUs fit only
        # another NUMA node by the presence of this label.
        yield from too_large(FIRST, self.first, up_to=max(self.aligned, self.other, 1))
        yield from too_large(OTHER, self.other, up_to=max(self.aligned, 1))
        if not (self.pack and self.aligned):
            return
        for level in range(1, self.pack + 1):
            yield device_key(PACK, resource, relation=Relation.GE, count=level)
        yield from too_large(LEFTOVER, self.leftover, up_to=self.aligned)
        if self.leftover:
            yield device_key(LEFTOVER, resource, relation=Relation.EQ, count=min(self.leftover, MAX_DEVICES))
