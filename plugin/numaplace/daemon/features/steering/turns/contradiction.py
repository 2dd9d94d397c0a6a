"""Evidence that the model is wrong about the kubelet."""

from __future__ import annotations

from collections.abc import Callable

from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.arrivals import holders, is_admitted, split_pod

MAX_REMEMBERED = 1024


class Contradiction:
    """Detects that the kubelet admits pods that the model rejects, such as after a policy set by a flag.

    ``evidence`` stays until the model changes. A pod that may not be denied is admitted ``within_seconds``.
    """

    def __init__(self, clock: Callable[[], float], *, within_seconds: float) -> None:
        self._clock = clock
        self._within_seconds = within_seconds
        self._model: KubeletModel | None = None
        self._rejected: dict[PodKey, tuple[Pod, frozenset[PodKey], float]] = {}
        self.evidence = ""

    def announced(self, pod: Pod) -> None:
        """Forget an earlier rejection of the pod, which gets a new verdict."""
        self._rejected.pop(pod.key, None)

    def rejected(self, pod: Pod, snapshot: Snapshot | None) -> None:
        """Note a rejection that was predicted on this snapshot."""
        if len(self._rejected) < MAX_REMEMBERED:
            self._rejected[pod.key] = pod, holders(snapshot), self._clock() + self._within_seconds

    def follow(self, model: KubeletModel, state: NodeState) -> None:
        """Look for recently rejected pods in a new List."""
        if self._rejected:
            self.check(model, state.snapshot())

    def check(self, model: KubeletModel, snapshot: Snapshot | None) -> str:
        """Update ``evidence`` and return it."""
        if model != self._model:
            self._model, self._rejected, self.evidence = model, {}, ""
        if snapshot is None or self.evidence:
            return self.evidence
        if key := split_pod(model, snapshot):
            self.evidence = f"pod {'/'.join(key)} runs on several NUMA nodes, which {model.policy} forbids"
        holding, now = holders(snapshot), self._clock()
        for key, (pod, before, until_seconds) in list(self._rejected.items()):
            if now > until_seconds or key in before or not before <= holding:
                # A pod that has ended may have made room.
                del self._rejected[key]
            elif key in holding and is_admitted(pod, model, snapshot):
                self.evidence = f"the kubelet admitted pod {'/'.join(key)}, which the model rejects"
        return self.evidence
