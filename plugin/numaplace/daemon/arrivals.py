"""Tracks the pods that are about to reach the node, and that the kubelet's PodResources API lacks so far.

The *binding gate* is the webhook that announces a pod to its node's daemon before the pod is bound.
"""

from collections.abc import Callable

from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.scheduling.room import Arrival
from numaplace.core.state.attribution import Specs
from numaplace.core.state.node_state import NodeState
from numaplace.util.recent import Recent

BINDING_SECONDS = 3.0
"""After the binding gate allows a pod, the pod counts as arriving for this long, even if it is not bound."""
MAX_PODS = 128


class Arrivals:
    """Tracks the pods that the binding gate has allowed, and those that the API server has bound.

    ``clock`` returns seconds.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._unbound = Recent[PodUid, tuple[Pod, float]](limit=MAX_PODS)
        self._plans = Recent[PodUid, tuple[int, ...]](limit=MAX_PODS)

    @property
    def may_expire(self) -> bool:
        return bool(self._unbound)

    def allowed(self, pod: Pod, numa_nodes: tuple[int, ...]) -> None:
        """Record that the gate has allowed the pod's binding, with the NUMA nodes planned for it."""
        self._unbound.put(pod.uid, (pod, self._clock() + BINDING_SECONDS))
        self._plans.put(pod.uid, numa_nodes)

    def follow(self, specs: Specs) -> None:
        """Stop waiting for the bindings that have happened or are overdue."""
        now = self._clock()
        for uid, (pod, until_seconds) in list(self._unbound.items()):
            bound = specs.pods.get(pod.key)
            if now > until_seconds or (bound is not None and bound.uid == uid):
                del self._unbound[uid]

    def current(self, state: NodeState, specs: Specs) -> list[Arrival]:
        self.follow(specs)
        pods = [*state.arriving_pods(specs), *(pod for pod, _ in self._unbound.values())]
        return [Arrival(pod, self._plans.get(pod.uid, ())) for pod in pods[:MAX_PODS]]
