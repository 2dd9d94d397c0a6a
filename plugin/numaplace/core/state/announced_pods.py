"""Pods that the API server has bound to the node, and that the kubelet may admit at any moment."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.state.attribution import Specs
from numaplace.core.state.list_change import ListChange


@dataclass(frozen=True, slots=True)
class AnnouncedPods:
    """Records when each pod was announced: an earlier List may contain an older pod of the same name."""

    _announced: Mapping[PodKey, tuple[PodUid, float]] = field(default_factory=dict)
    _listed: Mapping[PodKey, PodUid] = field(default_factory=dict)
    _kubelet_lost_at: float = float("-inf")

    @property
    def known(self) -> frozenset[PodKey]:
        return frozenset(self._announced)

    def forgotten(self, *, now_seconds: float) -> AnnouncedPods:
        """Forget who was listed: a kubelet that has just started admits all pods again."""
        return AnnouncedPods(self._announced, {}, now_seconds)

    def announced(self, specs: Specs, *, now_seconds: float) -> AnnouncedPods:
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

    def coming(self, specs: Specs, change: ListChange, *, moving: Collection[PodKey] = ()) -> tuple[Pod, ...]:
        """Return the pods that this List does not show yet, and those that are ``moving`` in it.

        One that a List has shown before has ended, even if the API server, which may be unreachable, has not
        reported it yet.
        """

        def is_coming(key: PodKey) -> bool:
            if change.observation is None or key in moving:
                return True
            if key not in change.entries:
                return self._listed.get(key) != specs.pods[key].uid
            return key in self._announced and self._announced[key][1] > change.taken_at_seconds

        return tuple(pod for key, pod in specs.pods.items() if is_coming(key))
