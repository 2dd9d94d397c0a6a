"""A watch of the unbound pods, which spares most bindings a read of their pod.

A Binding only names its pod. Reading the pod delays the binding by one request to the API server, which is
slowest just when many pods start. The watch replaces that request for two kinds of pods:

- An *ordinary* pod can get no devices, exclusive CPUs or pinned memory. Most pods of a cluster are such.
  Neither a pod's QoS class nor its extended resources can change, so its UID is enough, and is never wrong.
- A *new* pod was created within ``NEW_SECONDS``, like most pods that find a node at once. Its JSON is kept
  for one review. A watch can lag by any time, but the copy of a pod cannot be older than the pod.

Every other pod is read: a pod that has waited, for example for a preemption, or that the watch has not shown.
"""

from __future__ import annotations

import time
from collections.abc import Generator, Iterable
from dataclasses import dataclass
from datetime import datetime

import msgspec

from numaplace.adapters.apiserver.decode import decode
from numaplace.adapters.apiserver.objects import Change, Kind
from numaplace.util.recent import Recent

MAX_ORDINARY_PODS = 20_000
MAX_NEW_PODS, MAX_NEW_POD_BYTES = 128, 32 * 1024

NEW_SECONDS = 2.0
"""A creation timestamp is rounded down to whole seconds, so a pod is new for one to two seconds."""


class _Container(msgspec.Struct):
    resources: msgspec.Raw = msgspec.Raw()


class _Part(msgspec.Struct, rename="camel"):
    """The fields in use of a pod's metadata, spec and status."""

    uid: str = ""
    creation_timestamp: datetime | None = None
    containers: tuple[_Container, ...] = ()
    init_containers: tuple[_Container, ...] = ()
    qos_class: str = ""


class _Pod(msgspec.Struct):
    metadata: _Part
    spec: _Part
    status: _Part = msgspec.field(default_factory=_Part)


@dataclass(frozen=True, slots=True)
class _Watched:
    """One version of a pod. ``text`` is its JSON, and is empty unless the pod is to be kept as new."""

    uid: str
    is_ordinary: bool
    created: datetime | None
    text: bytes


def _watched(text: msgspec.Raw) -> _Watched:
    pod = decode(text, _Pod)
    # Only the name of an extended resource has a slash.
    extended = any(b"/" in bytes(one.resources) for one in (*pod.spec.containers, *pod.spec.init_containers))
    is_ordinary = pod.status.qos_class in ("BestEffort", "Burstable") and not extended
    created = pod.metadata.creation_timestamp
    is_kept = not is_ordinary and len(text) <= MAX_NEW_POD_BYTES and _is_new(created)
    return _Watched(pod.metadata.uid[:128], is_ordinary, created, bytes(text) if is_kept else b"")


def _is_new(created: datetime | None) -> bool:
    """Return false also for a time in the future: the API server's clock then differs from ours."""
    return created is not None and 0 <= time.time() - created.timestamp() < NEW_SECONDS


class UnboundPods:
    """The store of a ``Watch``, and its own listing: entries of a former list do no harm."""

    kind = Kind("pods", _watched)

    def __init__(self) -> None:
        self._ordinary = Recent[str, None](limit=MAX_ORDINARY_PODS)
        self._new = Recent[str, _Watched](limit=MAX_NEW_PODS)

    def is_ordinary(self, uid: str) -> bool:
        return uid in self._ordinary

    def pop_new(self, uid: str) -> bytes | None:
        """Return the JSON of a new pod, and forget it: a review ends with a change of the pod."""
        pod = self._new.pop(uid, None)
        return pod.text if pod is not None and _is_new(pod.created) else None

    def apply(self, change: Change[_Watched]) -> None:
        if change.item and change.deleted:
            self._ordinary.pop(change.item.uid, None)
            self._new.pop(change.item.uid, None)
        elif change.item:
            self._put(change.item)

    def _put(self, pod: _Watched) -> None:
        if pod.is_ordinary:
            self._ordinary.put(pod.uid, None)
        elif pod.text:
            self._new.put(pod.uid, pod)
        else:
            self._new.pop(pod.uid, None)

    def listing(self) -> UnboundPods:
        return self

    def take(self, pods: Iterable[_Watched]) -> Generator[None, None, None]:
        for pod in pods:
            self._put(pod)
            yield

    def complete(self) -> None:
        """Do nothing: ``take`` has stored the pods."""
