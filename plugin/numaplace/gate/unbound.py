"""A watch of the unbound pods, so that the webhook for bindings seldom has to read a pod.

A Binding only names its pod. Reading the pod delays the binding by one request to the API server, which is
slowest just when many pods start. The watch replaces that request for two kinds of pods:

- An *ordinary* pod can get no devices, exclusive CPUs or pinned memory. Most pods of a cluster are ordinary.
  Neither a pod's QoS class nor its extended resources can change, so it is enough to remember its UID. It is
  forgotten if the pod gets the label that asks for exclusive CPUs.
- For any other pod, a *copy* of its JSON is kept until the next admission review of its binding.

A watch can lag by any amount of time. That rarely matters when the webhook only announces the pod to its
node's daemon, since a pending pod's resources seldom change. But a copy may not show that the pod has since
preempted others, and the binding of such a pod must not be denied. So a denial relies on a copy only if the
pod is *new*, which means that it was created within ``NEW_SECONDS``. A copy cannot be older than its pod, so
such a copy is recent.

A pod is still read if it has no copy: the watch has not shown the pod, or the pod is too large, or too many
pods are pending.
"""

import time
from dataclasses import dataclass
from datetime import datetime

import msgspec

from numaplace.adapters.apiserver.decode import decode
from numaplace.adapters.apiserver.objects import Change, Kind, Listing
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL, wish_of
from numaplace.gate.waiting import WAITS, Waiting
from numaplace.util.recent import Recent

MAX_ORDINARY_PODS = 20_000
MAX_COPIES, MAX_COPY_BYTES = 512, 32 * 1024

NEW_SECONDS = 2.0
"""A creation timestamp is rounded down to whole seconds, so a pod is new for one to two seconds."""


class _Container(msgspec.Struct):
    resources: msgspec.Raw = msgspec.Raw()


class _Condition(msgspec.Struct):
    message: str = ""


class _Labels(msgspec.Struct):
    exclusive: str | None = msgspec.field(default=None, name=EXCLUSIVE_LABEL)


class _Part(msgspec.Struct, rename="camel"):
    """The fields that this module reads from a pod's metadata, spec and status."""

    uid: str = ""
    creation_timestamp: datetime | None = None
    labels: _Labels | None = None
    containers: tuple[_Container, ...] = ()
    init_containers: tuple[_Container, ...] = ()
    qos_class: str = ""
    conditions: tuple[_Condition, ...] = ()


class _Pod(msgspec.Struct):
    metadata: _Part
    spec: _Part
    status: _Part = msgspec.field(default_factory=_Part)


@dataclass(frozen=True, slots=True)
class WatchedPod:
    """One version of a pod. ``text`` is its JSON, and is empty unless a copy is to be kept."""

    uid: str
    is_ordinary: bool
    created: datetime | None
    text: bytes
    is_waiting: bool

    def is_new(self) -> bool:
        """Return whether the pod was created within ``NEW_SECONDS``.

        A creation time in the future means that the clocks differ, so such a pod does not count as new.
        """
        return self.created is not None and 0 <= time.time() - self.created.timestamp() < NEW_SECONDS


def _watched(text: msgspec.Raw) -> WatchedPod:
    pod = decode(text, _Pod)
    # Only the name of an extended resource has a slash.
    extended = any(b"/" in bytes(one.resources) for one in (*pod.spec.containers, *pod.spec.init_containers))
    asks_for_cpus = pod.metadata.labels and wish_of(pod.metadata.labels.exclusive)
    is_ordinary = pod.status.qos_class in ("BestEffort", "Burstable") and not (extended or asks_for_cpus)
    created = pod.metadata.creation_timestamp
    is_kept = not is_ordinary and len(text) <= MAX_COPY_BYTES
    is_waiting = any(WAITS in one.message for one in pod.status.conditions)
    return WatchedPod(
        pod.metadata.uid[:128], is_ordinary, created, bytes(text) if is_kept else b"", is_waiting
    )


class UnboundPods:
    """The unbound pods, kept current by a ``Watch``.

    It tells ``waiting`` which pods stay pending until a node can align them (``gate.waiting``).
    """

    kind = Kind("pods", _watched)

    def __init__(self, waiting: Waiting) -> None:
        self._waiting = waiting
        self._ordinary = Recent[str, None](limit=MAX_ORDINARY_PODS)
        self._copies = Recent[str, WatchedPod](limit=MAX_COPIES)

    def is_ordinary(self, uid: str) -> bool:
        return uid in self._ordinary

    def pop_copy(self, uid: str) -> WatchedPod | None:
        """Return a pod's copy and forget it, because the pod changes after each review."""
        return self._copies.pop(uid, None)

    def forget_copies(self) -> None:
        """Drop all copies. Call this when the watch may have missed changes.

        The UIDs of ordinary pods are kept, because an ordinary pod hardly ever changes into another kind.
        """
        self._copies.clear()

    def apply(self, change: Change[WatchedPod]) -> None:
        if change.item and change.deleted:
            self._ordinary.pop(change.item.uid, None)
            self._copies.pop(change.item.uid, None)
            self._waiting.forget(change.item.uid)
        elif change.item:
            self._put(change.item)

    def _put(self, pod: WatchedPod) -> None:
        if pod.is_waiting:
            self._waiting.record(pod.uid)
        if pod.is_ordinary:
            self._ordinary.put(pod.uid, None)
        else:
            self._ordinary.pop(pod.uid, None)
        if pod.text:
            self._copies.put(pod.uid, pod)
        else:
            self._copies.pop(pod.uid, None)

    def listing(self) -> Listing[WatchedPod]:
        self.forget_copies()
        return Listing(self._put, complete=lambda: None)
