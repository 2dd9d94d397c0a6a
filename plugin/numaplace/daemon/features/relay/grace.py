"""The grace period in which a resource keeps its devices after its vendor plugin has disconnected."""

import math

from numaplace.daemon.features.relay.times import RelayTimes


class Grace:
    """The remaining grace period of one resource. ``now_seconds`` comes from a monotonic clock.

    The period applies to the whole outage, not to each pod: the kubelet admits one pod at a time, so the
    pods' waits would add up. If the plugin returns and soon disconnects again, it gets only the time that was
    left of the previous period.
    """

    def __init__(self, times: RelayTimes) -> None:
        self._times = times
        self._budget = times.grace
        self._until = -math.inf
        self._admissions_until: float | None = None

    def begin(self, now_seconds: float, *, connected_seconds: float) -> None:
        """Start the grace period. The plugin had been connected for ``connected_seconds``."""
        if connected_seconds >= self._times.stable:
            self._budget = self._times.grace
        self._until = now_seconds + self._budget
        self._admissions_until = None

    def end(self, now_seconds: float) -> None:
        """Record that the plugin has returned.

        Calls may still use the rest of the grace period to wait for the plugin's first device list.
        """
        self._budget = self.left(now_seconds)

    def left(self, now_seconds: float) -> float:
        return max(self._until - now_seconds, 0.0)

    def admission_wait(self, now_seconds: float) -> float:
        """Return how long an admission may wait for the plugin.

        All admissions during an outage share one time limit, which starts with the first admission.
        """
        if self._admissions_until is None:
            self._admissions_until = now_seconds + self._times.admission_wait
        return max(min(self._admissions_until, self._until) - now_seconds, 0.0)
