"""Compares two PodResources Lists by the identity of their pod objects.

The List decoder returns the same object for an unchanged pod. Comparing or hashing a pod would cost as much
as decoding it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from numaplace.core.model.podresources import PodUse


@dataclass(frozen=True, slots=True)
class PodObjects:
    """The pods of a PodResources List, and their differences from the previous List.

    ``before`` has the pods of the previous List. ``gone`` has the objects that only the previous List has,
    and ``added`` those that only this List has. A changed pod therefore has its old object in ``gone`` and
    its new object in ``added``. ``by_id`` maps ``id(pod)`` to the pod. It keeps each object alive, so that
    Python cannot reuse the id. An object that appears twice in a List counts once.
    """

    pods: tuple[PodUse, ...] = ()
    by_id: Mapping[int, PodUse] = frozendict()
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
