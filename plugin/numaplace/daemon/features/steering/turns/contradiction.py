"""Collects evidence that numaplace's model of the kubelet predicts admissions wrongly."""

from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.steering.arrivals import holders, is_admitted, split_pod
from numaplace.daemon.features.steering.context import SteeringContext

MAX_REMEMBERED = 1024


class Contradiction:
    """Detects that the kubelet admits pods for which the model predicts a rejection.

    That happens, for example, if a command-line flag sets the kubelet's policy, and the model was built from
    the configuration file. The evidence is kept until the model changes.

    The *binding gate*, a webhook, normally denies the binding of a pod that the model rejects
    (``core.steering``). But the gate may have to allow the binding anyway. So this class watches each of
    these pods for ``Times.blame_seconds``, to see whether the kubelet admits it.
    """

    def __init__(self, context: SteeringContext) -> None:
        self._context = context
        self._model: KubeletModel | None = None
        self._rejected: dict[PodKey, tuple[Pod, frozenset[PodKey], float]] = {}
        self._evidence = ""

    def announced(self, pod: Pod) -> None:
        """Forget an earlier predicted rejection of the pod, because its admission is predicted again."""
        self._rejected.pop(pod.key, None)

    def rejected(self, pod: Pod) -> None:
        """Note that the model rejects the pod, given the state in the latest PodResources List."""
        if len(self._rejected) < MAX_REMEMBERED:
            until_seconds = self._context.clock() + self._context.times.blame_seconds
            self._rejected[pod.key] = pod, holders(self._context.snapshot), until_seconds

    def follow(self) -> None:
        """Check whether a new PodResources List shows a pod that the model has recently rejected."""
        if self._rejected:
            self.check()

    def check(self) -> str:
        """Return the evidence that the model is wrong about this kubelet; empty if there is none."""
        model, snapshot = self._context.probe.model, self._context.snapshot
        if model != self._model:
            self._model, self._rejected, self._evidence = model, {}, ""
        if snapshot is None or self._evidence:
            return self._evidence
        if key := split_pod(model, snapshot):
            self._evidence = f"pod {'/'.join(key)} runs on several NUMA nodes, which {model.policy} forbids"
        holding, now = holders(snapshot), self._context.clock()
        for key, (pod, before, until_seconds) in list(self._rejected.items()):
            if now > until_seconds or key in before or not before <= holding:
                # Stop watching. For example, another pod has ended and freed resources, so an admission would
                # no longer contradict the model.
                del self._rejected[key]
            elif key in holding and is_admitted(pod, model, snapshot):
                self._evidence = (
                    f"the kubelet admitted pod {'/'.join(key)}, whose rejection numaplace predicted"
                )
        return self._evidence
