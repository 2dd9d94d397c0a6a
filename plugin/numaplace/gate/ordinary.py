"""The pending pods that can get no devices, exclusive CPUs or pinned memory, from a watch of unbound pods.

Most pods of a cluster are such, and their bindings need no read. Neither a pod's QoS class nor its extended
resources can change, so an entry is never wrong. A pod that the watch has not shown yet is read.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable

import msgspec

from numaplace.adapters.apiserver.decode import decode
from numaplace.adapters.apiserver.objects import Change, Kind
from numaplace.util.recent import Recent

MAX_PODS = 20_000


class _Container(msgspec.Struct):
    resources: msgspec.Raw = msgspec.Raw()


class _Part(msgspec.Struct, rename="camel"):
    """The fields in use of a pod's metadata, spec and status."""

    uid: str = ""
    containers: tuple[_Container, ...] = ()
    init_containers: tuple[_Container, ...] = ()
    qos_class: str = ""


class _Pod(msgspec.Struct):
    metadata: _Part
    spec: _Part
    status: _Part = msgspec.field(default_factory=_Part)


def _ordinary_uid(text: msgspec.Raw) -> str | None:
    pod = decode(text, _Pod)
    # Only the name of an extended resource has a slash.
    extended = any(b"/" in bytes(one.resources) for one in (*pod.spec.containers, *pod.spec.init_containers))
    return (
        pod.metadata.uid[:128]
        if pod.status.qos_class in ("BestEffort", "Burstable") and not extended
        else None
    )


class OrdinaryPods:
    """The store of a ``Watch``, and its own listing: entries of a former list do no harm."""

    kind = Kind("pods", _ordinary_uid)

    def __init__(self) -> None:
        self.uids = Recent[str, None](limit=MAX_PODS)

    def apply(self, change: Change[str]) -> None:
        if change.item and change.deleted:
            self.uids.pop(change.item, None)
        elif change.item:
            self.uids.put(change.item, None)

    def listing(self) -> OrdinaryPods:
        return self

    def take(self, uids: Iterable[str]) -> Generator[None, None, None]:
        for uid in uids:
            self.uids.put(uid, None)
            yield

    def complete(self) -> None:
        """Do nothing: ``take`` has stored the pods."""
