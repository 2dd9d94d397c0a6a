"""Remembers the pods that have left the queue. The kubelet may still admit or reject such a pod.

The package's docstring explains the queue, steering and plans. ``core.steering`` defines a *turn*. A pod is
*overdue* if it was not bound or admitted in time.

A *List* is a response of the kubelet's PodResources API, with the resources of each pod.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import islice
from math import inf

from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.pod import Pod, PodUid

MAX_RECORDS = 1024
LATE_SECONDS = 60.0
"""The kubelet may still admit a bound pod for this long after it became overdue."""


@dataclass(frozen=True, slots=True)
class History:
    """The records of recent pods. Each mapping keeps its newest ``MAX_RECORDS`` keys."""

    ended: Mapping[PodUid, float] = frozendict()
    """The bound pods whose turns have ended, and until when the kubelet may still admit each of them."""
    gone_until: Mapping[ResourceName, float] = frozendict()
    """For each resource, the time until which an Allocate call may be for a pod that has been deleted."""
    unaffected: Mapping[PodKey, bool] = frozendict()
    """For each pod, true if a rejection by the kubelet cannot have been caused by steering."""

    def with_ended(self, pod: Pod, now: float, *, overdue: bool) -> History:
        return replace(self, ended=_updated(self.ended, {pod.uid: now + LATE_SECONDS if overdue else now}))

    def with_gone(self, pod: Pod, *, until: float) -> History:
        return replace(self, gone_until=_updated(self.gone_until, dict.fromkeys(pod.effective_limits, until)))

    def with_unaffected(self, pod: Pod, *, unaffected: bool) -> History:
        return replace(self, unaffected=_updated(self.unaffected, {pod.key: unaffected}))

    def may_be_admitted_late(self, pending: Iterable[Pod], now: float) -> bool:
        """Return whether one of these bound pods is overdue, but may still be admitted by the kubelet.

        Such a late admission would invalidate the plan for another pod.
        """
        return any(now < self.ended.get(pod.uid, -inf) for pod in pending)

    def may_be_for_gone_pod(self, resource: ResourceName, now: float) -> bool:
        """Return whether the devices of an Allocate call may go to a pod that no List will show."""
        return now < self.gone_until.get(resource, -inf)


def _updated[K, V](records: Mapping[K, V], changes: Mapping[K, V]) -> Mapping[K, V]:
    updated = dict(records)
    for key, value in changes.items():
        updated.pop(key, None)  # The key becomes the newest.
        updated[key] = value
    for oldest in list(islice(updated, max(len(updated) - MAX_RECORDS, 0))):
        del updated[oldest]
    return updated
