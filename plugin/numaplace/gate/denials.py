"""Decides which pods' bindings the gate may deny, and for how long.

The *gate* is the admission webhook for pods' bindings. After a denial, the pod stays pending and the
scheduler tries again.
"""

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from numaplace.api.turn import Verdict
from numaplace.gate.pod import PendingPod

LIMIT_SECONDS = 300.0
"""This long after a pod's first denial, its binding is allowed and the kubelet admits or rejects it."""

MAX_PODS = 10_000
"""The maximum number of denied pods that the gate remembers.

At this limit, the bindings of further pods are allowed. The gate does not forget an older pod to make room,
because that pod could then be denied for another ``LIMIT_SECONDS``.
"""

FORGET_SECONDS = 600.0
"""A pod is forgotten this long after its last denial. The scheduler retries within five minutes."""

_DEADLINE = re.compile(r"From \d\d:\d\d UTC")


@dataclass(slots=True)
class History:
    """A denied pod. ``nominated`` has the time at which the gate last suggested each node for it."""

    first_at: float
    last_at: float
    nominated: dict[str, float] = field(default_factory=dict)


class Denials:
    """The pods that this replica has denied, the least recent first."""

    def __init__(self, schedulers: Collection[str], clock: Callable[[], float]) -> None:
        self._schedulers = schedulers
        self._clock = clock
        self._pods: dict[str, History] = {}

    def may_deny(self, pod: PendingPod, verdict: str) -> bool:
        # Some pods are harmed by a denial, for example because they have preempted others
        # (``PendingPod.holds_reservation``). Such a pod is denied only while the node's daemon is
        # unavailable, because the pod is then meant to return to the same node.
        denying = verdict == Verdict.UNAVAILABLE or (verdict == Verdict.REJECT and not pod.holds_reservation)
        if not denying or pod.scheduler not in self._schedulers:
            return False
        now, pods = self._clock(), self._pods
        while pods and now - pods[oldest := next(iter(pods))].last_at > FORGET_SECONDS:
            del pods[oldest]
        history = pods.get(pod.uid)
        return len(pods) < MAX_PODS if history is None else now - history.first_at < LIMIT_SECONDS

    def outlook(self, pod: PendingPod, history: History) -> str:
        """Return the part of a denial that tells the pod's owner the deadline and a remedy.

        If the pod's status has a deadline from an earlier denial, that deadline is repeated, even if another
        replica wrote it. A new deadline would change the message, and each new message causes another Event.
        """
        left = timedelta(seconds=history.first_at + LIMIT_SECONDS - self._clock())
        earlier = _DEADLINE.search(pod.scheduling_message)
        deadline = earlier[0] if earlier else f"From {datetime.now(UTC) + left:%H:%M} UTC"
        return (
            f"{deadline} numaplace no longer holds it back, and the kubelet rejects it. If it is too large "
            "for the hardware, request less. If another node has room, recreate it with a node affinity that "
            "excludes this node."
        )

    def forget(self, pod: PendingPod) -> None:
        """Restart the pod's ``LIMIT_SECONDS``.

        Call this when a node would admit the pod, and the pod only waits for alignment (``gate.waiting``).
        """
        self._pods.pop(pod.uid, None)

    def record(self, pod: PendingPod) -> History:
        now = self._clock()
        history = self._pods.pop(pod.uid, None) or History(now, now)
        history.last_at, self._pods[pod.uid] = now, history
        return history
