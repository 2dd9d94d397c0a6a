"""Finds the pods that got a marker from this daemon outside a turn, and so were not steered.

``core.steering`` defines *marker*, *binding gate* and *turn*.

The queue of turns knows only the pods that it has planned for. It never hears of a pod while the gate cannot
reach the daemon, and it is bypassed while steering is off. Every marked pod causes an Allocate call, though.
That call names no pod, but a later PodResources List shows which pod holds the allocated marker. A pod that
ran before the daemon's start causes no call, and is never found.
"""

from collections.abc import Callable, Iterable, Iterator
from math import inf

from numaplace.core.model.names import DeviceId, PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.util.recent import Recent


class MissedTurns:
    """Yields each such pod once."""

    def __init__(self, context: SteeringContext) -> None:
        self._context = context
        # For each marker whose pod has not been found yet: the time of its call, and why steering was off.
        self._calls = Recent[DeviceId, tuple[float, Refusal | None]]()
        self._announced = Recent[PodUid, Refusal | None]()
        # The time matters, because the known spec may still be that of an earlier pod of the same name.
        self._reported = Recent[PodKey, tuple[PodUid, float]]()

    def announced(self, pod: Pod, refusal: Refusal | None) -> None:
        """Note that the gate has announced the pod. ``refusal`` is the reason if it then has no turn."""
        self._announced.put(pod.uid, refusal)

    def allocated(self, markers: Iterable[DeviceId], off: Refusal | None) -> None:
        """Note an Allocate call. ``off`` is the reason if no pod can be steered now."""
        for marker in markers:
            self._calls.put(marker, (self._context.clock(), off))

    def reported(self, pod: Pod) -> None:
        """Note that the pod needs no further report."""
        self._reported.put(pod.key, (pod.uid, self._context.clock()))

    def found(self, *, is_in_turn: Callable[[PodKey], bool]) -> Iterator[tuple[Pod, Refusal]]:
        """Yield the pods of the latest List that have missed a turn, each with the reason.

        A pod waits here until its spec is known, because an Event needs the pod's UID.
        """
        listed = self._context.state.observation
        if listed is None or not self._calls:
            return
        specs = self._context.specs.pods
        for use in listed.pods:
            # An earlier List can show the marker's previous holder.
            called = (one for one in use.markers if one in self._calls)
            markers = [one for one in called if self._calls[one][0] <= listed.taken_at_seconds]
            if not markers or (pod := specs.get(use.key)) is None or is_in_turn(use.key):
                continue
            at_seconds, off = min((self._calls.pop(one) for one in markers), key=lambda call: call[0])
            uid, reported_seconds = self._reported.get(pod.key, (None, -inf))
            if uid != pod.uid and reported_seconds < at_seconds:
                self.reported(pod)
                yield pod, self._announced.get(pod.uid) or off or Refusal(Reason.UNANNOUNCED)
