"""A watch of the namespaces that have the label ``WAIT_LABEL``.

That label lets a namespace's pods stay pending until a node can align them (``gate.waiting``).
"""

import msgspec

from numaplace.adapters.apiserver.decode import decode
from numaplace.adapters.apiserver.objects import Change, Kind, Listing
from numaplace.adapters.apiserver.watch import Selection
from numaplace.api.turn import WAIT_LABEL

LABELLED_NAMESPACES = Selection("/api/v1/namespaces", {"labelSelector": WAIT_LABEL})
"""Selects the namespaces with the label. If a namespace loses the label, the watch reports it as deleted."""


class _Labels(msgspec.Struct):
    wait: str = msgspec.field(name=WAIT_LABEL)


class _Metadata(msgspec.Struct):
    name: str
    labels: _Labels


class _Namespace(msgspec.Struct):
    metadata: _Metadata


class Namespaces:
    """The labelled namespaces, kept current by a ``Watch``. ``waits`` has the label's value by namespace."""

    kind = Kind("namespaces", lambda text: decode(text, _Namespace).metadata)

    def __init__(self) -> None:
        self.waits: dict[str, str] = {}
        self.listed = False

    def apply(self, change: Change[_Metadata]) -> None:
        if change.item and change.deleted:
            self.waits.pop(change.item.name, None)
        elif change.item:
            self.waits[change.item.name] = change.item.labels.wait

    def listing(self) -> Listing[_Metadata]:
        listed = Namespaces()

        def complete() -> None:
            self.waits, self.listed = listed.waits, True

        return Listing(lambda one: listed.apply(Change(item=one)), complete)
