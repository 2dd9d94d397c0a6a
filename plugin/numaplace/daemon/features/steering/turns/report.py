"""Metrics, log lines and Events of turns."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping

from numaplace.adapters.apiserver.events import Note
from numaplace.api.steering import GateUse
from numaplace.api.turn import TurnResponse, Verdict
from numaplace.core.model.mask import union_of
from numaplace.core.model.names import MARKER, PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.placement.text import numa_text
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.decision import NOTHING_TO_DO, Reason, Refusal, WithoutSteering
from numaplace.core.steering.queue.value import Entry
from numaplace.core.steering.text import steered_text, turn_clause
from numaplace.core.steering.turn import Step, Turn
from numaplace.daemon.features.steering.effects import Granted, SteeredGrants
from numaplace.daemon.features.steering.report import SteeringReport
from numaplace.metrics.labels import TurnEnd, TurnOutcome
from numaplace.util.logs import EventLog
from numaplace.util.pacing import TokenBuckets
from numaplace.util.recent import Recent

STEERED = "NUMASteered"
NOT_STEERED = "NUMANotSteered"
REMINDER_BURST = 10
REMINDER_SECONDS = 30.0
"""A namespace gets ``REMINDER_BURST`` Events ``NUMANotSteered``, then one in this time."""

DENIED_SECONDS = 30.0
"""The scheduler retries a denied pod within ten seconds."""


class TurnReport:
    """``send`` takes Events; it is ``None`` where none are sent."""

    def __init__(
        self, steering: SteeringReport, send: Callable[[Note], None] | None, *, clock: Callable[[], float]
    ) -> None:
        self.grants = SteeredGrants()
        self._steering = steering
        self._log: EventLog = steering.log
        self._metrics = steering.metrics
        self._send = send or (lambda _: None)
        self._requests: Counter[TurnOutcome] = Counter()
        self._unannounced = self._overdue = 0
        # By UID: the time of the last rejection, and from the second on the pod's name.
        self._rejected = Recent[PodUid, tuple[float, str]]()
        self._clock = clock
        self._unmarked = Recent[PodKey, PodUid]()
        self._reminders = TokenBuckets(rate_per_second=1 / REMINDER_SECONDS, burst=REMINDER_BURST)

    def use(self, pods: Mapping[PodKey, Pod], *, marked: Iterable[PodKey], contradiction: str) -> GateUse:
        """Summarize the turns. Of the node's ``pods``, ``marked`` have the marker in an init container."""
        forbidden = self._requests[TurnOutcome.FORBIDDEN]
        since = self._clock() - DENIED_SECONDS
        denied = tuple(sorted(name for at, name in self._rejected.values() if name and at > since))
        unmarked = (key for key, uid in self._unmarked.items() if key in pods and pods[key].uid == uid)
        return GateUse(
            self._requests.total() - forbidden,
            forbidden,
            self._unannounced,
            self._overdue,
            marked_init_containers=tuple(sorted(map("/".join, marked))),
            denied_pods=denied,
            unmarked=tuple(sorted(map("/".join, unmarked))),
            contradiction=contradiction,
        )

    def count(self, outcome: TurnOutcome, reason: str = "") -> None:
        self._requests[outcome] += 1
        self._metrics.count_turn_request(outcome, reason)

    def answered(self, pod: Pod, response: TurnResponse, *, check: bool) -> None:
        if check:
            self.count(TurnOutcome.CHECKED)
            return
        self.count(
            TurnOutcome.STEERED if response.steered else TurnOutcome(response.verdict), response.reason
        )
        again = self._rejected.pop(pod.uid, None)
        if response.verdict == Verdict.REJECT:
            self._rejected.put(pod.uid, (self._clock(), "/".join(pod.key) if again else ""))
            self._log.info("a pod does not fit", pod="/".join(pod.key), why=response.cause)

    def allocated(self, *, announced: bool) -> None:
        self._unannounced = 0 if announced else self._unannounced + 1

    def granted(self, granted: Granted, step: Step, state: NodeState) -> None:
        """Note a grant for the log and for the pod's placement Event."""
        resource, ids = granted
        devices = state.devices.get(resource)
        if devices is None or not step.decision.steers:
            return
        mask = union_of(devices[one].mask for one in ids if one in devices)
        otherwise = _otherwise(step, mask)
        self.grants.put(granted, otherwise)
        self._steering.grant(resource, ids, mask=mask, otherwise=otherwise, strategy=step.strategy)

    def ended(self, entry: Entry, end: TurnEnd, snapshot: Snapshot | None) -> None:
        admitted = end is TurnEnd.ADMITTED
        self._metrics.count_turn(end, interrupted=admitted and entry.interrupted is not None)
        self._overdue = self._overdue + 1 if end is TurnEnd.OVERDUE else 0
        if not admitted or snapshot is None:
            return
        pod, turn = entry.pod, entry.plan.turn if entry.plan else Turn(refusal=entry.refusal)
        refusal = entry.interrupted or turn.refusal
        if refusal is None or refusal.reason is Reason.NOTHING_TO_GAIN:
            for note in _marker_notes(pod, turn, snapshot):
                self._send(note)
        elif refusal.reason is Reason.NOTHING_STEERABLE and refusal.mask:
            self._unmarked.put(pod.key, pod.uid)
            text = (
                f"The pod does not follow the strategy, which prefers {numa_text(refusal.mask)}. "
                f"Add {MARKER}: 1 to the limits of its containers"
            )
            self._not_steered(pod, refusal, text)
        elif refusal.reason not in NOTHING_TO_DO:
            self._not_steered(pod, refusal, f"The pod may not follow the strategy: {turn_clause(refusal)}")

    def _not_steered(self, pod: Pod, refusal: Refusal, text: str) -> None:
        if not self._reminders.take(pod.namespace, self._clock()):
            self._send(Note(pod.namespace, pod.name, pod.uid, "", NOT_STEERED, text, refusal.reason))


def _otherwise(step: Step, mask: int) -> WithoutSteering | None:
    """Return where the kubelet alone would have placed a container that is on ``mask``, if elsewhere."""
    forecast = step.decision.requests[0]
    stock, steered = forecast.stock.mask or 0, forecast.steered.mask or 0
    if not mask & ~stock or mask & ~steered:
        return None
    return WithoutSteering(stock, forecast.scores, step.strategy)


def _marker_notes(pod: Pod, turn: Turn, snapshot: Snapshot) -> Iterator[Note]:
    """Yield an Event for each container that has no device of numaplace, and so no placement Event."""
    listed = [one for use in snapshot.pods if use.key == pod.key for one in use.containers]
    for step in turn.steps:
        if any(resource != MARKER for resource, _ in step.grants):
            continue
        mask = union_of(snapshot.container_mask(one) for one in listed if step.container in ("", one.name))
        if otherwise := _otherwise(step, mask):
            text = steered_text(mask, instead_of=otherwise, strategy=step.strategy)
        elif mask and mask == step.decision.requests[0].wanted.mask:
            text = f"on {numa_text(mask)}, where the kubelet and {step.strategy} agree"
        else:
            continue
        subject = f"Container {step.container}" if step.container else "Pod"
        yield Note(pod.namespace, pod.name, pod.uid, step.container, STEERED, f"{subject}: {text}", "")
