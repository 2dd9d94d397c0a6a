"""Remembers the pods that the binding gate has allowed, and that the kubelet has then rejected.

The *binding gate*, a webhook, asks the daemon whether a pod may be bound. A rejected pod becomes a
*precedent* (``core.steering.precedent``): the gate denies further pods with the same requests, unless the
daemon can predict with certainty that they fit. Then the rejection was probably transient, and it takes a
second one to overrule the prediction.
"""

from collections.abc import Callable
from dataclasses import dataclass

from numaplace.core.managers.admission import UNEXPECTED_ADMISSION_ERROR
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.steering.precedent import Allocations, Precedent
from numaplace.core.steering.queue.messages import Denial
from numaplace.core.steering.turn import Turn, same_shape
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.util.recent import Recent

MAX_PRECEDENTS = 32
"""The maximum number of precedents. One precedent is kept for each distinct set of requests.

The number is small because each pod in a burst is compared with all precedents.
"""


@dataclass(frozen=True, slots=True)
class _Record:
    """A precedent, and the time at which it was noted.

    ``is_presumed`` is true until the API server has reported the rejection. ``is_repeated`` is true if the
    pod was announced after an equal pod's rejection, and the node has not changed since that one.
    """

    precedent: Precedent
    noted_seconds: float
    is_presumed: bool = False
    is_repeated: bool = False


class Precedents:
    """Makes a precedent of each announced pod that the kubelet rejects.

    That includes a pod that was predicted to fit. For example, a new daemon may predict before it has read
    the specs of the running pods, and so overlook their init containers.

    A rejection can have a transient cause: while a device plugin restarts, the kubelet has none of
    its devices. The daemon's copy of the capacity may be too old to show that. So it reads the capacity again
    after each rejection, and the missing devices end the precedent as any change does. If the plugin has
    returned even before that, its new socket ends the precedent.

    ``allocations`` returns those of the latest PodResources List, or ``None`` if there is no List.
    """

    def __init__(self, context: SteeringContext, allocations: Callable[[], Allocations | None]) -> None:
        self._context, self._allocations = context, allocations
        # Maps the UID of each announced pod to the pod and the time of its announcement.
        self._announced = Recent[PodUid, tuple[Pod, float]](limit=256)
        self._records: list[_Record] = []

    def announced(self, pod: Pod) -> None:
        """Note a pod that the gate may bind."""
        self._announced.put(pod.uid, (pod, self._context.clock()))

    def vanished(self, pod: Pod) -> None:
        """Presume that the kubelet has rejected the pod, until the API server reports the pod's end.

        The memory manager rejects a pod after its devices and markers were allocated. The next List lacks the
        pod, which ends its turn. An equal pod that waits for its turn would be allowed before the API server
        reports the rejection.
        """
        announced = self._announced.get(pod.uid)
        if announced and self._is_active(pod) and self._current(pod) is None:
            self._add(*announced, UNEXPECTED_ADMISSION_ERROR, is_presumed=True)

    def rejected(self, uid: PodUid, reason: str) -> None:
        """Note a rejection that follows from the node's allocations, and not from withheld topology."""
        if announced := self._announced.pop(uid, None):
            self._add(*announced, reason, is_presumed=False)
            self._context.lists.refresh_allocatable()

    def _add(self, pod: Pod, announced_seconds: float, reason: str, *, is_presumed: bool) -> None:
        if (allocations := self._allocations()) is None:
            return
        earlier = self._current(pod)
        is_repeated = earlier is not None and (
            earlier.is_repeated or earlier.noted_seconds < announced_seconds
        )
        precedent = Precedent(pod, allocations, announced_seconds, reason)
        record = _Record(precedent, self._context.clock(), is_presumed, is_repeated)
        self._records = [*(one for one in self._records if one is not earlier), record][-MAX_PRECEDENTS:]

    def _is_active(self, pod: Pod) -> bool:
        known = self._context.announced.pods.get(pod.key)
        return known is not None and known.uid == pod.uid

    def follow(self) -> None:
        """Forget the precedents that have expired, or after which the node has changed."""
        if not self._records:
            return
        now, allocations = self._context.clock(), self._allocations()
        plugin_started_seconds = now - self._context.youngest_plugin_seconds()
        self._records = [
            one
            for one in self._records
            if not one.precedent.has_expired(now)
            and plugin_started_seconds < one.precedent.announced_seconds
            and allocations is not None
            and one.precedent.holds(allocations)
            and (not one.is_presumed or self._is_active(one.precedent.pod))
        ]

    def has_one_for(self, pod: Pod) -> bool:
        return any(same_shape(one.precedent.pod, pod) for one in self._records)

    def _current(self, pod: Pod) -> _Record | None:
        if self.has_one_for(pod):
            self.follow()
        return next((one for one in self._records if same_shape(one.precedent.pod, pod)), None)

    def denial(self, pod: Pod, turn: Turn) -> Denial | None:
        """Return the reason and the cause if the kubelet would reject the pod as it did an earlier one."""
        if (record := self._current(pod)) is None:
            return None
        is_overruled = record.is_repeated and turn.is_certain
        cause = record.precedent.cause_for(pod, Turn() if is_overruled else turn)
        return (record.precedent.reason, cause) if cause else None
