"""Remembers the pods that the kubelet has rejected, and whose rejection numaplace could not predict.

The *binding gate*, a webhook, asks the daemon whether a pod may be bound. A pod is *uncertain* if the daemon
could not predict with certainty whether the kubelet would admit it. If the kubelet rejects an uncertain pod,
that pod becomes a *precedent* (``core.steering.precedent``): the gate denies further pods with the same
requests.

To *withhold* topology is to publish free devices without their NUMA nodes, so that the kubelet chooses other
NUMA nodes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.state import ManagersState, StateUnknown
from numaplace.core.steering.precedent import PRECEDENT_SECONDS, Precedent
from numaplace.core.steering.turn import Turn, same_shape
from numaplace.util.recent import Recent

MAX_PRECEDENTS = 32
"""The maximum number of precedents. One precedent is kept for each distinct set of requests.

The number is small because each pod in a burst is compared with all precedents.
"""


class Precedents:
    """Tracks the uncertain pods, and makes a precedent of each that the kubelet rejects.

    A pod that was bound without any prediction counts as uncertain. A pod whose prediction was certain never
    becomes a precedent. If the kubelet unexpectedly rejects it, the cause is transient, such as a plugin's
    restart.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._uncertain = Recent[PodUid, Pod](limit=256)
        self._precedents: deque[Precedent] = deque(maxlen=MAX_PRECEDENTS)

    def announced(self, pod: Pod) -> None:
        """Note a pod that the gate may bind. The pod is uncertain, unless ``answered`` says otherwise."""
        self._uncertain.put(pod.uid, pod)

    def answered(self, pod: Pod, turn: Turn) -> None:
        if turn.is_certain:
            self._uncertain.pop(pod.uid, None)

    def has_one_for(self, pod: Pod) -> bool:
        now = self._clock()
        return any(one.applies_to(pod, now_seconds=now) for one in self._precedents)

    def rejected(self, uid: PodUid, read_state: Callable[[], ManagersState | StateUnknown]) -> None:
        """Note a ``TopologyAffinityError`` that withheld topology cannot have caused."""
        if (pod := self._uncertain.pop(uid, None)) is None:
            return
        state = read_state()
        for older in [one for one in self._precedents if same_shape(one.pod, pod)]:
            self._precedents.remove(older)
            if isinstance(state, StateUnknown):
                state = older.state  # The state is often unknown while another pod is under admission.
        self._precedents.append(Precedent(pod, state, self._clock() + PRECEDENT_SECONDS))

    def cause_for(self, pod: Pod, turn: Turn, state: ManagersState) -> str:
        """Return why the kubelet would reject the pod as it did an earlier one; empty without a precedent."""
        now = self._clock()
        causes = (one.cause_for(pod, turn, state, now_seconds=now) for one in self._precedents)
        return next(filter(None, causes), "")
