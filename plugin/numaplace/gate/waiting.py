"""Decides which pods may wait for alignment, and until when.

A pod with ``WAIT_LABEL``, or in a namespace with that label, is not bound to a node on which it would be
*split*: placed on more NUMA nodes than it needs. The node's daemon says whether that would happen.

A pod waits because its bindings are denied, and the scheduler tries again within ten seconds. The *gate* is
the admission webhook that denies the bindings. The end of the wait is the pod's creation time plus the
label's value, such as ``10m``. So all replicas of the gate compute the same deadline, even after a restart.
"""

import re
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass
from datetime import UTC, datetime

from numaplace.api.turn import WAIT_LABEL, Alignment, AlignmentWait
from numaplace.core.scheduling.choice import DEFAULT_SCHEDULER
from numaplace.gate.denials import History
from numaplace.gate.namespaces import Namespaces
from numaplace.gate.pod import DENIAL_PREFIX, PendingPod
from numaplace.metrics.gate import IgnoredWait
from numaplace.util.errors import cut
from numaplace.util.recent import Recent

MAX_SECONDS = 24 * 3600
"""The longest wait. If a label has a larger value, this limit is used instead."""

MAX_WAITING_PODS = 32
"""The maximum number of pods that may wait at a time.

The scheduler sends at most 50 requests a second, and each waiting pod can cause about one request a second,
for the following reason.

While one pod's binding is reviewed, its resources count as taken, so the scheduler marks competing pods as
unschedulable. Repeated denials normally lengthen the scheduler's backoff for a pod. But when a pod is marked
as unschedulable, the scheduler resets its backoff to one second (``getBackoffTime``). Each retry of a
competing pod then costs three requests: the status update that marks it as unschedulable, a binding, and the
status update for its denial.
"""

IDLE_SECONDS = 30.0
"""A pod that was not denied for this long no longer counts as waiting.

The scheduler has stopped sending bindings for such a pod, because no node has enough free resources for it,
even on all NUMA nodes together. So the pod costs the scheduler no requests.
"""

WAITS = f"{DENIAL_PREFIX}the pod waits for alignment"

_DURATION = re.compile(r"0|(?=.)(?:([0-9]{1,9})h)?(?:([0-9]{1,9})m)?(?:([0-9]{1,9})s)?")


def seconds_of(value: str) -> int | None:
    """Return the wait for a value such as ``1h30m``, or ``None`` if it is invalid."""
    if not (found := _DURATION.fullmatch(value)):
        return None
    hours, minutes, seconds = map(int, found.groups("0"))
    return min(3600 * hours + 60 * minutes + seconds, MAX_SECONDS)


@dataclass(frozen=True, slots=True)
class Wait:
    """The effect of ``WAIT_LABEL`` on one binding.

    ``request`` tells the node's daemon about the label, and is ``None`` if there is no label.
    ``until_seconds`` is the Unix time at which the wait ends. ``exemption`` says why the pod may not wait
    despite the label.
    """

    request: AlignmentWait | None = None
    until_seconds: int = 0
    exemption: IgnoredWait | None = None

    @property
    def holds(self) -> bool:
        return self.request is not None and self.request.hold

    def denial(self, cause: str) -> str:
        """Return the message for the scheduler.

        It names neither the node nor its free amounts, because each new message costs a status update and an
        Event.
        """
        until = f"{datetime.fromtimestamp(self.until_seconds, UTC):%Y-%m-%d %H:%M:%S} UTC"
        return (
            f"{WAITS} until {until}: on the node that the scheduler chose, {cause}. "
            f"To start it now, label it {WAIT_LABEL}=0."
        )

    def ignored(self, alignment: str) -> IgnoredWait | None:
        """Return why a pod whose binding is allowed did not wait, although it has the label.

        ``alignment`` comes from the daemon's response. Return ``None`` if the node aligns the pod now, or if
        the label no longer asks for a wait.
        """
        if self.holds:
            return None if alignment == Alignment.NOW else IgnoredWait.NODE
        return None if alignment == Alignment.NOW else self.exemption


class Waiting:
    """The pods that wait for alignment. A replica learns of other replicas' denials from the pods' status."""

    def __init__(
        self, namespaces: Namespaces, schedulers: Collection[str], clock: Callable[[], float]
    ) -> None:
        self._namespaces = namespaces
        self._schedulers = {DEFAULT_SCHEDULER}.intersection(schedulers)
        self._clock = clock
        self._pods = Recent[str, History]()
        self._has_seen_label = False

    @property
    def in_use(self) -> bool:
        return self._has_seen_label or bool(self._namespaces.waits)

    def of(self, pod: PendingPod, namespace: str) -> Wait:
        value, owner = pod.wait_label, "the pod"
        # A namespace's label applies only to pods with devices. Its other Guaranteed pods may belong to users
        # who do not care about NUMA nodes.
        if value is None and pod.extended_resources:
            value, owner = self._namespaces.waits.get(namespace), f"namespace {namespace}"
        if value is None:
            return Wait()
        self._has_seen_label = True
        if (seconds := seconds_of(value)) is None:
            allowed = "0, or a duration such as 90s, 10m or 1h30m"
            problem = f'{owner} has the value "{cut(value, 63)}": must be {allowed}'
            return Wait(AlignmentWait(invalid=problem), exemption=IgnoredWait.INVALID)
        until_seconds = pod.created_seconds + seconds
        has_expired = time.time() >= until_seconds
        if not seconds or (has_expired and not self._comes_from_queue(pod)):
            return Wait(AlignmentWait())
        if cause := self._exclusion(pod):
            return Wait(AlignmentWait(exempt=cause), exemption=IgnoredWait.EXCLUDED)
        if has_expired:
            cause = (
                f"its {value} ran out while the pod was unschedulable or had a scheduling gate. "
                "Use a value above the time that pods spend in the queue, up to 24h"
            )
            return Wait(AlignmentWait(exempt=cause), exemption=IgnoredWait.EXPIRED)
        if not self._is_within_limit(pod):
            cause = f"{MAX_WAITING_PODS} other pods are waiting, and more would slow the scheduler"
            return Wait(AlignmentWait(exempt=cause), exemption=IgnoredWait.TOO_MANY)
        return Wait(AlignmentWait(hold=True), until_seconds)

    def _comes_from_queue(self, pod: PendingPod) -> bool:
        """Return whether the pod has been pending because of the scheduler, and not because of the gate.

        A pod that the gate holds back is also unschedulable for a moment, while the resources are reserved
        for a competing pod's binding. So if the pod was denied recently, it is the gate that has kept it
        pending.
        """
        history = self._pods.get(pod.uid)
        if history is not None and self._clock() - history.last_at <= IDLE_SECONDS:
            return False
        return bool(pod.scheduling_message) and DENIAL_PREFIX not in pod.scheduling_message

    def _exclusion(self, pod: PendingPod) -> str:
        if pod.scheduler not in self._schedulers:
            return f"the gate does not hold pods of the scheduler {pod.scheduler}"
        if pod.is_in_gang:
            return "the pod belongs to a gang, whose other pods would hold their devices while it waits"
        if pod.holds_reservation:
            return "the pod has preempted others, or has a pod group, a resource claim or an ephemeral volume"
        return ""

    def _is_within_limit(self, pod: PendingPod) -> bool:
        now, pods = self._clock(), self._pods
        while pods and now - pods[oldest := next(iter(pods))].last_at > IDLE_SECONDS:
            del pods[oldest]
        return pod.uid in pods or WAITS in pod.scheduling_message or len(pods) < MAX_WAITING_PODS

    def record(self, uid: str) -> History:
        """Record that this replica, or another replica, has denied the pod's binding."""
        now = self._clock()
        history = self._pods.get(uid) or History(now, now)
        history.last_at = now
        self._pods.put(uid, history)
        return history

    def forget(self, uid: str) -> None:
        """Stop counting a pod that is bound or deleted towards ``MAX_WAITING_PODS``."""
        self._pods.pop(uid, None)
