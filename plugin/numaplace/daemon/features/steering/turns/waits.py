"""The daemon's part of waiting for alignment: it judges the pod, and reports a label that cannot act.

The gate reads the label, and decides whether the pod may be held (``gate.waiting``).
"""

from __future__ import annotations

from numaplace.adapters.apiserver.events import Note
from numaplace.api.turn import WAIT_LABEL, Alignment, AlignmentWait, TurnResponse, Verdict
from numaplace.config.placement import placement_settings
from numaplace.core.model.names import PodKey, Strategy
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.scheduling.waiting import Outlook, kept_together, outlook_of
from numaplace.daemon.arrivals import Arrivals
from numaplace.daemon.feature import NodeServices
from numaplace.util.errors import PeerError, cut
from numaplace.util.recent import Recent

IGNORED = "NUMAWaitIgnored"
STARTING_SECONDS = 10.0
"""A daemon that has just begun to serve may not have attached to the plugins yet."""


class Waits:
    """``in_use`` is true once the gate has seen the label. ``arrivals`` includes pods that await a turn."""

    def __init__(self, services: NodeServices) -> None:
        self._services = services
        self._ignored = Recent[PodKey, tuple[PodUid, str]](limit=256)
        self.arrivals = Arrivals(services.clock)
        self.in_use = False
        self._started_at = services.clock()

    @property
    def ignored(self) -> tuple[str, ...]:
        """The node's pods whose label could not act, each with the cause."""
        pods = self._services.pods.specs.pods
        return tuple(
            f"{'/'.join(key)} ({cause})"
            for key, (uid, cause) in sorted(self._ignored.items())
            if key in pods and pods[key].uid == uid
        )

    async def judge(self, pod: Pod, wait: AlignmentWait, *, seconds: float, check: bool) -> TurnResponse:
        """Return the ``alignment``, with the verdict ``allow`` unless the pod is to be held."""
        self.in_use = True
        if wait.invalid:
            self._report(pod, wait.invalid)
        if not (wait.hold or wait.exempt):
            return TurnResponse()
        outlook = await self._outlook(pod, seconds)
        if outlook is None:
            verdict = Verdict.UNAVAILABLE if wait.hold else Verdict.ALLOW
            return TurnResponse(verdict, cause="the kubelet does not report which resources are free")
        if outlook.split and wait.hold:
            cause = f"container {outlook.split} would be split over NUMA nodes"
            return TurnResponse(Verdict.SPLIT, cause=cause, alignment=Alignment.LATER)
        if outlook.obstacle and wait.hold and self._services.clock() < self._started_at + STARTING_SECONDS:
            return TurnResponse(Verdict.UNAVAILABLE, cause="its daemon has just started")
        if not (outlook.split or outlook.obstacle):
            return TurnResponse(alignment=Alignment.NOW)
        if not check:
            self._report(pod, outlook.obstacle or wait.exempt)
        return TurnResponse(alignment=Alignment.LATER if outlook.split else Alignment.NEVER)

    async def _outlook(self, pod: Pod, seconds: float) -> Outlook | None:
        services, config = self._services, self._services.config()
        try:
            # The scheduler retries as soon as a pod has ended, which the last List may not show.
            await services.poller.live(timeout_seconds=seconds)
        except PeerError:
            return None
        if (view := services.view()) is None:
            return None
        arrivals = self.arrivals.current(services.state.now, services.pods.announced)
        relayed = placement_settings(config).vendor_chooses
        return outlook_of(
            pod,
            view,
            arrivals=[one for one in arrivals if one.pod.uid != pod.uid],
            assigned=kept_together(services.resources.topologies, view, vendor_chooses=relayed),
            pack=config.strategy is not Strategy.LEAST_ALLOCATED,
        )

    def _report(self, pod: Pod, cause: str) -> None:
        entry = (pod.uid, cut(cause, 300))
        if self._ignored.get(pod.key) != entry and (send := self._services.send_event):
            text = f"The label {WAIT_LABEL} is ignored: {cause}"
            send(Note(pod.namespace, pod.name, pod.uid, "", IGNORED, text, "", warning=True))
        self._ignored.put(pod.key, entry)
