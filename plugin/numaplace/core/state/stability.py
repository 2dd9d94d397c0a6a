"""Decides from elapsed time that a pod has finished admission.

The kubelet admits one pod at a time. So ``core.state.admission`` concludes that a pod has finished once a
later pod is being admitted. That does not work for the most recent pod. A pod therefore also counts as
finished when its entry in the PodResources List has been unchanged for a while. ``changing_pods`` waits
``QUIET_SECONDS``. ``admitting_pods`` waits much longer. Use the longer wait if acting too early would
harm a container that is still waiting for a slow vendor plugin.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from numaplace.core.model.names import PodKey
from numaplace.core.model.podresources import PodUse
from numaplace.core.state.ledger import GRANT_GRACE_SECONDS
from numaplace.core.state.list_change import ListChange

QUIET_SECONDS = 1.0
"""The admission of a container takes less time than this, unless a vendor's plugin is slow."""


@dataclass(frozen=True, slots=True)
class StabilityLog:
    """Records when the List entry of each pod that may be under admission last changed."""

    _since: Mapping[PodKey, float] = field(default=frozendict(), repr=False)

    def after_list(self, change: ListChange, complete: frozenset[PodKey]) -> StabilityLog:
        """Note a List. The ``complete`` pods are known to have finished admission, and are forgotten."""
        now, before = change.taken_at_seconds, self._since
        return StabilityLog(
            {
                key: now if key in change.pods.changed else before.get(key, now)
                for key in change.entries.keys() - complete
            }
        )

    def changing_pods(self, taken_at_seconds: float) -> frozenset[PodKey]:
        """Return the pods whose entries changed less than ``QUIET_SECONDS`` before this time."""
        return frozenset(
            key for key, since in self._since.items() if taken_at_seconds - since < QUIET_SECONDS
        )

    def admitting_pods(
        self, change: ListChange, *, may_request: Callable[[PodUse], bool]
    ) -> dict[PodKey, float]:
        """Return the pods that may still be under admission, each with the time until which it may be.

        Only the pods that might request more devices count, and ``may_request`` identifies them. The time
        limit is long because a vendor plugin may respond slowly, and the kubelet has already chosen the
        container's NUMA nodes when it calls that plugin.
        """
        now = change.taken_at_seconds
        return {
            key: since + GRANT_GRACE_SECONDS
            for key, since in self._since.items()
            if now - since < GRANT_GRACE_SECONDS and any(map(may_request, change.entries[key]))
        }
