"""Compares two PodResources Lists by the identity of their pod objects.

The List decoder returns the same object for an unchanged pod. Comparing or hashing a pod would cost as much
as decoding it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from numaplace.core.model.podresources import PodUse


@dataclass(frozen=True, slots=True)
class PodObjects:
    """The pods of a List, and the objects that are ``gone`` or were ``added`` since the List ``before``.

    A changed pod is in both, with its old and its new object. ``by_id`` keeps each object alive, so that its
    id is not reused. A repeated object counts once.
    """

    pods: tuple[PodUse, ...] = ()
    by_id: Mapping[int, PodUse] = field(default_factory=dict)
    before: tuple[PodUse, ...] = ()
    gone: Sequence[PodUse] = ()
    added: Sequence[PodUse] = ()

    @property
    def distinct(self) -> bool:
        """Whether no object appears twice in ``pods``."""
        return len(self.by_id) == len(self.pods)

    def then(self, pods: tuple[PodUse, ...]) -> PodObjects:
        """Compare the pods of the next List with these."""
        old, new = self.by_id, dict(zip(map(id, pods), pods, strict=True))
        changed = old.keys() ^ new.keys()
        gone = [old[one] for one in changed if one in old]
        return PodObjects(pods, new, self.pods, gone, [new[one] for one in changed if one in new])
