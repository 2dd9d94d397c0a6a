"""Denies a pod whose admission the model cannot predict, if the kubelet has just rejected an equal pod.

PodResources never shows whether an init container has kept a CPU (``core.prediction.unseen``), and that
doubt lasts as long as its pod runs. Under the scope ``container``, it can decide the next pod's admission.

For example, seven pods run on a NUMA node with 31 CPUs. Each has an app container with four CPUs, and an init
container with one. So between none and three CPUs are free there. If one is free, the eighth pod's init
container takes it, its app container must follow, and the kubelet rejects the pod. If none is free, both
containers go to the next NUMA node. The gate has to allow such a pod. But a Deployment replaces a rejected
pod at once, so the gate would allow several pods each second, and all would fail.

A *precedent* is a pod that was allowed in such doubt, and that the kubelet has rejected. The kubelet gives
equal pods the same result in the same state, so further pods with the same requests (``same_shape``) are
denied.
"""

from __future__ import annotations

from dataclasses import dataclass

from numaplace.core.managers.admission import TOPOLOGY_AFFINITY_ERROR
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.state import ManagersState, StateUnknown
from numaplace.core.steering.turn import Turn, same_shape

PRECEDENT_SECONDS = 300.0
"""The lifetime of a precedent.

It equals the longest time for which the gate denies one pod, so a wrong precedent does not outlast that
limit.
"""

_SAME_STATE = (
    f"{TOPOLOGY_AFFINITY_ERROR}: the kubelet has rejected a pod with the same requests, and the node's "
    "allocations have not changed since. Other pods' init containers may hold resources that look free"
)


@dataclass(frozen=True, slots=True)
class Precedent:
    """A pod that the kubelet rejected with ``TopologyAffinityError``, and the managers' state afterwards."""

    pod: Pod
    state: ManagersState | StateUnknown
    until_seconds: float

    def cause_for(self, pod: Pod, turn: Turn, state: ManagersState, *, now_seconds: float) -> str:
        """Return why a pod would be rejected too; empty if it may fit. ``turn`` is its plan for ``state``.

        The model may reject the pod even when init containers hold as little as possible. The precedent has
        confirmed that prediction, so it applies although other pods come and go. Otherwise the precedent is
        evidence only for an unchanged state: after a change, one further pod has to try.
        """
        if turn.is_certain or now_seconds >= self.until_seconds or not same_shape(pod, self.pod):
            return ""
        if turn.prediction is not None and turn.prediction.reason == TOPOLOGY_AFFINITY_ERROR:
            return turn.prediction.cause
        return _SAME_STATE if state == self.state else ""
