"""Denies a pod's binding if the kubelet has just rejected a pod with the same requests.

This applies only to pods whose admission numaplace cannot predict.

PodResources never shows whether an init container has kept a CPU (``core.prediction.unseen``). So the number
of free CPUs is uncertain for as long as the init container's pod runs. Under the scope ``container``, such a
CPU can decide the next pod's admission.

For example, seven pods run on a NUMA node with 31 CPUs. Each has an app container with four CPUs, and an init
container with one CPU. So between zero and three CPUs are free there. If a CPU is free, the eighth pod's init
container takes it, its app container must follow, and the kubelet rejects the pod. If no CPU is free, both
containers go to the next NUMA node. The binding gate, the webhook that allows or denies a pod's binding, has
to allow such a pod. But a Deployment replaces a rejected pod at once, so the gate would allow several pods
each second, and all would fail.

A *precedent* is a pod that the gate allowed because the outcome was uncertain, and that the kubelet then
rejected. The kubelet gives equal pods the same result in the same state, so further pods with the same
requests (``same_shape``) are denied.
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

    def applies_to(self, pod: Pod, *, now_seconds: float) -> bool:
        """Return whether the pod has the same requests, and this precedent has not expired."""
        return now_seconds < self.until_seconds and same_shape(pod, self.pod)

    def cause_for(self, pod: Pod, turn: Turn, state: ManagersState, *, now_seconds: float) -> str:
        """Return why the kubelet would reject this pod too, or an empty string if the pod may fit.

        ``turn`` is the pod's plan for ``state`` (``core.steering.turn``). If the plan's prediction is
        uncertain, and the pod has the precedent's requests, there are two cases:

        - The plan predicts a rejection, even if init containers hold as little as possible. The precedent has
          confirmed that prediction, so the pod is denied even if other pods have come or gone since.
        - Otherwise the pod is denied only while the state is unchanged. After a change, one further pod is
          allowed, to find out whether it fits.
        """
        if turn.is_certain or not self.applies_to(pod, now_seconds=now_seconds):
            return ""
        if turn.prediction is not None and turn.prediction.reason == TOPOLOGY_AFFINITY_ERROR:
            return turn.prediction.cause
        return _SAME_STATE if state == self.state else ""
