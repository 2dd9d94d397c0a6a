"""Remembers the running pods that were not steered for a reason that an operator has to fix.

``core.steering`` defines *steering*, *binding gate* and *turn*.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace

from numaplace.api.steering import UnsteeredPods
from numaplace.core.model.mask import union_of
from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.state import device_groups, located_resources
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.init_containers import deciding_init_container
from numaplace.core.steering.remedies import REMEDIES
from numaplace.core.steering.text import turn_clause
from numaplace.core.steering.turn import grants_of
from numaplace.core.steering.unmarked import is_left_to_kubelet
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.util.recent import Recent


class Unsteered:
    """Records why each pod was not steered when the binding gate announced it.

    A restart of the daemon loses these records. Afterwards, only one reason can be recovered from a pod's
    spec: the pod has an init container that cannot be steered, and that decides the pod's NUMA node.

    A missing marker is not recorded, because it follows from the spec (``unmarked``).
    """

    def __init__(self, context: SteeringContext) -> None:
        self._context = context
        # A ``Refusal`` says why the pod was not steered. It is ``None`` if the pod has followed the strategy.
        self._results = Recent[PodKey, tuple[PodUid, Refusal | None]]()

    def admitted(self, pod: Pod, refusal: Refusal | None, snapshot: Snapshot) -> None:
        """Note the result of a pod's turn. ``snapshot`` lists the pod."""
        if refusal is None or _follows_strategy(pod, refusal, snapshot):
            self._results.put(pod.key, (pod.uid, None))
        elif refusal.reason is not Reason.NOTHING_STEERABLE and REMEDIES[refusal.reason].for_pod:
            self._results.put(pod.key, (pod.uid, refusal))

    def running(self, model: KubeletModel, *, is_in_turn: Callable[[Pod], bool]) -> tuple[UnsteeredPods, ...]:
        """Return the running pods that were not steered, grouped by the reason."""
        groups: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
        for pod, refusal in self._refusals(model):
            if not is_in_turn(pod):
                # Leave the NUMA nodes out of the text, so that all replicas have the same text.
                text = turn_clause(replace(refusal, mask=0))
                groups[refusal.reason.value, text].append("/".join(pod.key))
        return tuple(UnsteeredPods(*key, tuple(sorted(names))) for key, names in sorted(groups.items()))

    def _refusals(self, model: KubeletModel) -> Iterator[tuple[Pod, Refusal]]:
        snapshot, specs = self._context.snapshot, self._context.specs.pods
        if snapshot is None:
            return
        devices = located_resources(device_groups(snapshot))
        for listed in snapshot.pods:
            if (pod := specs.get(listed.key)) is None or is_left_to_kubelet(pod, model):
                continue
            uid, refusal = self._results.get(pod.key, (None, None))
            if uid == pod.uid:
                if refusal is not None:
                    yield pod, refusal
            elif (init := deciding_init_container(model, pod, devices=devices)) and grants_of(
                pod.in_order, model
            ):
                yield pod, Refusal(Reason.INIT_CONTAINER, what=init.name)


def _follows_strategy(pod: Pod, refusal: Refusal, snapshot: Snapshot) -> bool:
    """Return whether the pod is known to be on the NUMA nodes that the strategy prefers."""
    if refusal.reason is Reason.NOTHING_TO_GAIN:
        return True
    containers = (one for listed in snapshot.pods if listed.key == pod.key for one in listed.containers)
    mask = union_of(map(snapshot.container_mask, containers))
    return refusal.reason is Reason.UNSEEN and mask == refusal.mask
