"""Detects when a pod has all its devices, so that an Event can report its actual placement.

A container gets one resource after another, so a pod is reported only after its admission has finished. The
kubelet admits one pod at a time. A new pod in the PodResources List therefore proves that the earlier pods
have finished admission (``core.state.admission``). There may never be a new pod, so a pod is also reported
when its entry in the List has been unchanged for ``SETTLED_SECONDS``.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from numaplace.core.model.names import DeviceId, PodKey, ResourceName
from numaplace.core.model.podresources import PodUse
from numaplace.core.state.list_change import ListChange

SETTLED_SECONDS = 2.0

Holding = frozenset[tuple[str, ResourceName, frozenset[DeviceId]]]
"""A pod's devices as (container, resource, ids). It is a set, because the List's order is random."""


@dataclass(frozen=True, slots=True)
class _Seen:
    holding: Holding
    since_seconds: float
    reported: bool


@dataclass(frozen=True, slots=True)
class PlacedPodsLog:
    """Reports each pod with devices once.

    The pods of the first List are not reported, because they were placed before the daemon started.
    """

    _seen: Mapping[PodKey, _Seen] | None = field(default=None, repr=False)

    def after_list(
        self,
        change: ListChange,
        *,
        complete: Collection[PodKey],
        known: Collection[PodKey],
        now_seconds: float,
        claiming: Collection[PodKey] = (),
    ) -> tuple[PlacedPodsLog, tuple[PodUse, ...]]:
        """Return the next log, and the pods to report now.

        ``complete`` names the pods that have finished admission. ``known`` names the pods whose specs are
        known; a pod is not reported until it is among them. ``claiming`` names the pods that have devices
        through DRA. They are reported even if the List shows no devices for them. A pod may enter
        ``claiming`` some time after it first appears in a List, and is reported then.
        """
        first, before = self._seen is None, self._seen or {}
        seen = {key: before[key] for key in before.keys() & change.entries.keys() - change.pods.changed}
        for key in change.pods.changed:
            seen[key] = _next(
                before.get(key), change.entries[key][-1], now_seconds=now_seconds, reported=first
            )
        settled = []
        for key, entry in seen.items():
            due = key in complete or now_seconds - entry.since_seconds >= SETTLED_SECONDS
            if not entry.reported and due and key in known and (entry.holding or key in claiming):
                settled.append(change.entries[key][-1])
                seen[key] = replace(entry, reported=True)
        return PlacedPodsLog(seen), tuple(sorted(settled, key=lambda pod: pod.key))


def _next(before: _Seen | None, pod: PodUse, *, now_seconds: float, reported: bool) -> _Seen:
    holding = frozenset(
        (one.name, block.resource, frozenset(block.ids)) for one in pod.containers for block in one.devices
    )
    if before is not None and before.holding == holding:
        return before
    return _Seen(holding, now_seconds, reported)
