"""Remembers the pods that the kubelet has rejected, and whose rejection numaplace could not predict.

The *binding gate*, a webhook, asks the daemon whether a pod may be bound. A pod is *uncertain* if the daemon
could not predict with certainty whether the kubelet would admit it. If the kubelet rejects an uncertain pod,
that pod becomes a *precedent* (``core.steering.precedent``): the gate denies further pods with the same
requests.

To *withhold* topology is to publish free devices without their NUMA nodes, so that the kubelet chooses other
NUMA nodes.
"""

from __future__ import annotations

from collections.abc import Callable

from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.steering.precedent import Allocations, Precedent
from numaplace.core.steering.turn import Turn, same_shape
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.util.recent import Recent

MAX_PRECEDENTS = 32
"""The maximum number of precedents. One precedent is kept for each distinct set of requests.

The number is small because each pod in a burst is compared with all precedents.
"""


class Precedents:
    """Tracks the uncertain pods, and makes a precedent of each that the kubelet rejects.

    A pod that was bound without any prediction counts as uncertain. A pod whose prediction was certain never
    becomes a precedent. If the kubelet unexpectedly rejects it, the cause is transient.

    An uncertain pod can have a transient cause too: while a device plugin restarts, the kubelet has none of
    its devices. The daemon's copy of the capacity may be too old to show that. So it reads the capacity again
    after each rejection, and the missing devices end the precedent as any change does. If the plugin has
    returned even before that, its new socket ends the precedent.

    ``allocations`` returns those of the latest PodResources List, or ``None`` if there is no List.
    """

    def __init__(self, context: SteeringContext, allocations: Callable[[], Allocations | None]) -> None:
        self._context, self._allocations = context, allocations
        # Maps the UID of each uncertain pod to the pod and the time of its announcement.
        self._uncertain = Recent[PodUid, tuple[Pod, float]](limit=256)
        self._precedents: list[Precedent] = []

    def announced(self, pod: Pod) -> None:
        """Note a pod that the gate may bind. The pod is uncertain, unless ``answered`` says otherwise."""
        self._uncertain.put(pod.uid, (pod, self._context.clock()))

    def answered(self, pod: Pod, turn: Turn) -> None:
        if turn.is_certain:
            self._uncertain.pop(pod.uid, None)

    def rejected(self, uid: PodUid) -> None:
        """Note a ``TopologyAffinityError`` that withheld topology cannot have caused."""
        uncertain = self._uncertain.pop(uid, None)
        if uncertain is None or (allocations := self._allocations()) is None:
            return
        pod, announced_seconds = uncertain
        others = [one for one in self._precedents if not same_shape(one.pod, pod)]
        self._precedents = [*others, Precedent(pod, allocations, announced_seconds)][-MAX_PRECEDENTS:]
        self._context.lists.refresh_allocatable()

    def follow(self) -> None:
        """Forget the precedents that have expired, or after which the node has changed."""
        if not self._precedents:
            return
        now, allocations = self._context.clock(), self._allocations()
        plugin_started_seconds = now - self._context.youngest_plugin_seconds()
        self._precedents = [
            one
            for one in self._precedents
            if not one.has_expired(now)
            and plugin_started_seconds < one.announced_seconds
            and allocations is not None
            and one.holds(allocations)
        ]

    def has_one_for(self, pod: Pod) -> bool:
        return any(same_shape(one.pod, pod) for one in self._precedents)

    def cause_for(self, pod: Pod, turn: Turn) -> str:
        """Return why the kubelet would reject the pod as it did an earlier one; empty without a precedent."""
        if self.has_one_for(pod):
            self.follow()
        return next(filter(None, (one.cause_for(pod, turn) for one in self._precedents)), "")
