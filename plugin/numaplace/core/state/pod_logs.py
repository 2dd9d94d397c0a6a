"""Groups the records that track the node's pods, so that each PodResources List updates all of them."""

from dataclasses import dataclass, field, replace

from numaplace.core.state.admission import AdmissionLog
from numaplace.core.state.announced_pods import AnnouncedPods
from numaplace.core.state.list_change import ListChange
from numaplace.core.state.requested_together import RequestLog
from numaplace.core.state.stability import StabilityLog
from numaplace.core.state.unlisted_devices import UnlistedLog


@dataclass(frozen=True, slots=True)
class PodLogs:
    """The current version of each record. ``after_list`` returns the next versions."""

    admission: AdmissionLog = field(default_factory=AdmissionLog)
    stability: StabilityLog = field(default_factory=StabilityLog)
    requests: RequestLog = field(default_factory=RequestLog)
    unlisted: UnlistedLog = field(default_factory=UnlistedLog)
    announced: AnnouncedPods = field(default_factory=AnnouncedPods)

    def after_list(self, change: ListChange) -> PodLogs:
        admission = self.admission.after_list(change)
        return PodLogs(
            admission,
            self.stability.after_list(change, admission.complete),
            self.requests.after_list(change.entries, admission.complete),
            self.unlisted if change.is_after_restart else self.unlisted.after_list(change.devices),
            self.announced.after_list(change),
        )

    def after_kubelet_restart(self) -> PodLogs:
        """Forget which pods finished admission, and which devices were released, before the restart."""
        unlisted = self.unlisted.after_kubelet_restart()
        return replace(self, admission=AdmissionLog(), stability=StabilityLog(), unlisted=unlisted)
