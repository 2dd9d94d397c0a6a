"""Finds the pods that the API server has bound to the node, and that the kubelet may admit at any moment.

A pod is announced when the API server first reports it on this node. It is incoming until a later
PodResources List shows it.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.state.attribution import Specs
from numaplace.core.state.list_change import ListChange


@dataclass(frozen=True, slots=True)
class AnnouncedPods:
    """Records when each pod was announced.

    The time matters because a List from before the announcement may show an older pod of the same name.
    """

    _announced: Mapping[PodKey, tuple[PodUid, float]] = frozendict()
    """Each pod's UID, and the time of its announcement in seconds."""
    _listed: Mapping[PodKey, PodUid] = frozendict()
    """The UIDs of the pods that a List has shown since their announcement."""
    _kubelet_lost_at: float = float("-inf")

    def forgotten(self, *, now_seconds: float) -> AnnouncedPods:
        """Forget which pods were listed, because a restarted kubelet admits all pods again."""
        return AnnouncedPods(self._announced, {}, now_seconds)

    def announced(self, specs: Specs, *, now_seconds: float) -> AnnouncedPods:
        """Note the API server's current pods."""
        before = self._announced
        since = {
            key: before[key] if key in before and before[key][0] == pod.uid else (pod.uid, now_seconds)
            for key, pod in specs.pods.items()
        }
        listed = {key: uid for key, uid in self._listed.items() if key in since}
        return AnnouncedPods(since, listed, self._kubelet_lost_at)

    def after_list(self, change: ListChange) -> AnnouncedPods:
        taken_at_seconds = change.taken_at_seconds
        if not self._announced or taken_at_seconds < self._kubelet_lost_at:
            return self
        shown = {
            key: uid
            for key, (uid, at_seconds) in self._announced.items()
            if at_seconds <= taken_at_seconds and key in change.entries
        }
        return replace(self, _listed={**self._listed, **shown})

    def incoming_pods(
        self, specs: Specs, change: ListChange, *, changing_pods: Collection[PodKey] = ()
    ) -> tuple[Pod, ...]:
        """Return the pods that no List has shown yet, and also the ``changing_pods``.

        ``changing_pods`` are listed, but their entries have just changed, so they may still be under
        admission.

        A pod that was listed before, and is missing now, is not incoming: it has ended. The API server may
        not have reported that yet, for example because it is unreachable.
        """

        def is_coming(key: PodKey) -> bool:
            if change.observation is None or key in changing_pods:
                return True
            if key not in change.entries:
                return self._listed.get(key) != specs.pods[key].uid
            return key in self._announced and self._announced[key][1] > change.taken_at_seconds

        return tuple(pod for key, pod in specs.pods.items() if is_coming(key))
