"""The state of the queue of turns, and its queries.

``core.steering`` defines *turn*, *gate* and *withhold*. The package's docstring defines *expected*, *plan*,
*step*, *grant*, *shape* and *true topology*. A *List* is a response of the kubelet's PodResources API.

Times are seconds of one monotonic clock.

The module ``messages`` defines the queue's input *events*, such as ``Tick``, and its output *effects*, such
as ``LookUp``.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, IntEnum, auto
from functools import cached_property
from math import inf
from typing import NamedTuple

from numaplace.core.model.mask import union_of
from numaplace.core.model.names import PodKey
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.predict import Withheld
from numaplace.core.prediction.state import ManagersState
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.queue.history import History
from numaplace.core.steering.turn import Grant, Step, Turn, same_shape

MAX_UNUSED_TURNS = 2
"""After this many turns in a row whose pods were not bound, a namespace gets no turns (``UnusedTurns``)."""

ADMISSIONS_SHARE = 0.5
"""A request of the gate waits for earlier pods' admissions for at most this fraction of its time limit."""
BINDINGS_SHARE = 0.8
"""After this fraction of its time limit, a request of the gate counts as near its deadline.

A request waits that long if the bindings of pods of another shape are slow (``Queue.near_deadline``).
"""
LOOKUP_SHARE = 1 / 15
"""An unbound pod is first looked up at the API server after this fraction of ``arrival_seconds``.

Further lookups follow at doubling intervals.
"""


class Phase(IntEnum):
    """The phases of a pod in the queue, in order. The pod leaves when it is admitted, gone or overdue."""

    WAITING = auto()
    """The gate's request is open, and the pod has no place in the order yet."""
    PUBLISHING = auto()
    """The pod is planned. The response to the gate waits until the kubelet has the topology for this pod."""
    ALLOWED = auto()
    """The gate has its response, and the binding has not been seen yet."""
    BOUND = auto()
    """The binding is stored, so the pod's place in the order is final."""
    LISTED = auto()
    """A List has shown the pod, but its admission is not complete."""


class Wait(Enum):
    """Why a waiting pod's last plan was discarded. The pod is not planned again while the cause lasts."""

    CAPACITY = "it does not fit, but a pod in the way may never be bound, or may have ended"
    TOPOLOGY = "an earlier pod's topology would harm it, if the kubelet skipped that pod"
    NAME = "a List cannot tell it from a listed pod of the same name"


class Stopped(Enum):
    """Why the queue has stopped planning. It resumes with a new List once no pod is expected."""

    IDLE = "no pod is expected, and the queue does not follow the node between bursts"
    RESOURCES_FREED = "a pod has ended whose resources the state counts as allocated"
    NOT_PREDICTED = "the model does not know exactly what a pod gets"
    POD_LOST = "a pod has left the queue, and the kubelet may or may not admit it"
    ORDER_UNKNOWN = "the watch has lost the order of the pods without a plan"
    INTERRUPTED = "the kubelet may not follow the plans"


@dataclass(frozen=True, slots=True)
class Plan:
    """A pod's turn as it was planned on the state ``before``.

    ``steps`` has only the steps, and within them only the grants, that are still to come.
    """

    turn: Turn
    before: ManagersState
    steps: tuple[Step, ...]
    granted_at: float | None = None
    """The time of its last Allocate call so far."""

    @property
    def begun(self) -> bool:
        return self.granted_at is not None

    def after_grant(self, grant: Grant, now: float) -> Plan:
        """Return the plan without this grant of its first step. A step ends with its last grant."""
        step, later = self.steps[0], self.steps[1:]
        position = step.grants.index(grant)
        left = step.grants[:position] + step.grants[position + 1 :]
        return replace(self, steps=(replace(step, grants=left), *later) if left else later, granted_at=now)


@dataclass(frozen=True, slots=True)
class Entry:
    """One pod in the queue."""

    pod: Pod
    since: float
    """When the pod's request arrived. It is reset when the pod is planned, and again when it is allowed."""
    until: float = inf
    """The deadline of the response, while the request is open."""
    phase: Phase = Phase.WAITING

    # While the pod is waiting.
    wait: Wait | None = None
    deprioritized: bool = False
    """Whether a pod of the same namespace was denied while this pod waited.

    This pod is then planned after the others, so that pods that do not fit cannot starve other namespaces.
    """

    # While the pod is expected.
    plan: Plan | None = None
    refusal: Refusal | None = None
    """Why the pod has no plan."""
    interrupted: Refusal | None = None
    """Why the pod gets the true topology, although its plan was to withhold topology."""
    by_gate: bool = True
    """False for a pod that was first seen when it was bound."""

    def after(self, share: float) -> float:
        """Return the time at which this fraction of the request's time limit has passed."""
        return self.since + share * (self.until - self.since)

    def is_allocated(self, before: float = inf) -> bool:
        """Return whether the kubelet made all planned calls for this pod before the time ``before``.

        If so, a List that is taken at the time ``before`` must include the pod.
        """
        if self.plan is None or self.plan.steps or self.plan.granted_at is None:
            return False
        return self.plan.granted_at < before and self.phase >= Phase.BOUND and not self.interrupted

    @property
    def unaffected(self) -> bool:
        """Whether withheld topology cannot be the cause if the kubelet rejects the pod."""
        risky = self.plan is not None and (self.plan.turn.steers or self.plan.turn.harmed_by_stale)
        return self.by_gate and (not risky or self.interrupted == Refusal(Reason.UNANNOUNCED))


class PodStep(NamedTuple):
    """A step, and the pod whose plan has it."""

    entry: Entry
    step: Step


@dataclass(frozen=True, slots=True)
class ReadState:
    """Find the state of the kubelet's managers. Ends with ``StateRead`` or ``StateUnavailable``."""


class MakePlan(NamedTuple):
    """Plan a pod.

    ``stale`` is topology that may still be withheld for earlier pods. The job ends with the event
    ``Planned``.
    """

    entry: Entry
    state: ManagersState
    stale: Withheld


@dataclass(frozen=True, slots=True)
class ConfirmTopology:
    """Wait until the kubelet has applied the published topology. Ends with ``Confirmed``."""


Job = ReadState | MakePlan | ConfirmTopology
"""The effects that prepare a turn. Each job builds on the previous job, so only one runs at a time."""


@dataclass(frozen=True, slots=True)
class UnusedTurns:
    """A circuit breaker for a namespace whose pods get turns and are then not bound.

    Each such turn delays the node's other pods. That happens, for example, if another webhook denies the
    bindings. ``count`` is the number of such turns in a row, and expires at the time ``until``. While the
    breaker is open, a single ``trial_pod`` is allowed without a turn. The namespace's other pods wait until
    the trial pod is bound, which closes the breaker, or until the time ``trial_until``.
    """

    count: int
    until: float
    trial_pod: PodUid | None = None
    trial_until: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """The time limits for a pod to be bound and then to be admitted, and the pauses between Lists."""

    arrival_seconds: float
    admission_seconds: float
    quick_poll_seconds: float
    slow_poll_seconds: float


@dataclass(frozen=True)
class Queue:
    """The whole state of the queue. It is immutable, and only ``advance`` creates the next state."""

    timing: Timing

    # The pods.
    waiting: tuple[Entry, ...] = ()
    """The waiting pods, in the order of their requests."""
    expected: tuple[Entry, ...] = ()
    """The expected pods, in the order in which the kubelet will admit them.

    The bound pods come first, in the order of their bindings. The unbound pods follow.
    """
    history: History = field(default_factory=History)
    unused: Mapping[str, UnusedTurns] = frozendict()
    """The unused turns of each namespace."""

    # Planning.
    planning: ManagersState | Stopped = Stopped.IDLE
    """The predicted state of the kubelet's managers after the last plan, or why there is none."""
    job: Job | None = None
    shape_since: float = -inf
    """When planning began for the shape of the unbound pods."""

    # The kubelet's admissions.
    withheld: Withheld = frozendict()
    """The topology to withhold now. The daemon publishes it after each event."""
    decided: Step | None = None
    """The step for which the kubelet has chosen all devices, so that its topology is no longer needed."""
    progress_at: float = -inf
    """The time of the last Allocate call or admission."""

    # PodResources Lists.
    holders: frozenset[PodKey] = frozenset()
    """The pods with devices, exclusive CPUs or NUMA memory in the last List."""
    listed_at: float = -inf
    polling: bool = False
    polled_at: float = -inf

    # The API server.
    watching: bool = False
    """Whether the API server's watch reports bindings. Otherwise only a List shows that a pod is bound."""
    looking_up: bool = False
    looked_up_at: float = -inf

    @property
    def state(self) -> ManagersState | None:
        """The state for the next plan, unless planning has stopped."""
        return None if isinstance(self.planning, Stopped) else self.planning

    @cached_property
    def steps(self) -> tuple[PodStep, ...]:
        """The kubelet's coming decisions, in order."""
        return tuple(PodStep(one, step) for one in self.expected if one.plan for step in one.plan.steps)

    @cached_property
    def unbound(self) -> tuple[Entry, ...]:
        """The expected pods that are not bound yet. While ``state_after`` is known, they have one shape."""
        return tuple(one for one in self.expected if one.phase < Phase.BOUND)

    @cached_property
    def state_after(self) -> ManagersState | None:
        """The managers' state after all expected pods; ``None`` if it is not known."""
        return self.state if all(one.plan for one in self.expected) else None

    @property
    def has_pods(self) -> bool:
        return bool(self.waiting or self.expected)

    def find(self, pod: Pod) -> Entry | None:
        return next((one for one in (*self.expected, *self.waiting) if one.pod.uid == pod.uid), None)

    def is_unaffected(self, pod: PodKey) -> bool:
        """Return whether steering is ruled out as the cause of the pod's rejection."""
        expected = (one.unaffected for one in self.expected if one.pod.key == pod)
        return next(expected, self.history.unaffected.get(pod, False))

    def completes_step(self, grant: Grant) -> bool:
        return bool(self.steps) and self.steps[0].step.grants == (grant,)

    def stale_for(self, pod: Pod) -> Withheld:
        """Return the topology that a new pod may find withheld if the kubelet skips pods before it."""
        if not self.steps or same_shape(pod, self.steps[-1].entry.pod):
            return {}
        sets = [self.withheld, *(step.decision.withheld for _, step in self.steps)]
        return {name: union_of(withheld.get(name, 0) for withheld in sets) for name in set().union(*sets)}

    def unused_turns(self, pod: Pod, now: float) -> int:
        unused = self.unused.get(pod.namespace)
        return unused.count if unused and now < unused.until else 0

    def gets_turn(self, pod: Pod, now: float) -> bool:
        return self.unused_turns(pod, now) < MAX_UNUSED_TURNS

    def is_blocked(self, entry: Entry, now: float) -> bool:
        """Return whether the reason for which the pod waits (``Entry.wait``) still applies."""
        if entry.wait is Wait.TOPOLOGY:
            return bool(self.steps) and now < entry.after(ADMISSIONS_SHARE)
        if entry.wait is Wait.CAPACITY and self.listed_at >= entry.since:
            # A List since the request has shown which pods ended, so only an unbound pod can still free room.
            return bool(self.unbound)
        return entry.wait is not None and bool(self.expected)

    def next_to_plan(self, now: float) -> Entry | None:
        """Return the next pod to plan, if there is one.

        Normally that is a waiting pod whose place in the order is certain. But some expected pods may have
        been allowed without a plan. In that case only the first of those pods can be planned, and only after
        it is bound.
        """
        if self.expected and self.state_after is None:
            first = next((one for one in self.expected if one.plan is None), None)
            # An earlier step must still be pending, because this pod's topology is published during that
            # step's Allocate call.
            return first if first and first.phase is Phase.BOUND and self.state and self.steps else None
        waiting = [one for one in self.waiting if self.gets_turn(one.pod, now)]
        waiting.sort(key=lambda one: (self.unused_turns(one.pod, now), one.deprioritized))
        candidates: Iterator[Entry] = iter(waiting[:1])
        if self.unbound:
            # Pods of the unbound pods' shape may overtake other shapes, but only if they arrived before
            # planning for that shape began.
            early = (one for one in waiting if one is waiting[0] or one.since <= self.shape_since)
            candidates = (one for one in early if same_shape(one.pod, self.unbound[0].pod))
        return next((one for one in candidates if not self.is_blocked(one, now)), None)

    def near_deadline(self, now: float) -> list[Entry]:
        """Return the waiting pods that are about to run out of time.

        The result is empty if they all have the same shape, because they can then be planned and allowed
        together.
        """
        late = (one for one in self.waiting if now >= one.after(BINDINGS_SHARE))
        found = [one for one in late if self.gets_turn(one.pod, now) and not self.is_blocked(one, now)]
        return [] if all(same_shape(one.pod, found[0].pod) for one in found) else found

    def holds_allocate(self, grant: Grant, now: float) -> bool:
        """Return whether to delay the response to this Allocate call.

        The response is delayed if the call ends the last planned step, and further pods are about to be
        planned. Their topology can then still be published before the kubelet continues.
        """
        is_last = len(self.steps) == 1 and self.completes_step(grant) and self.state is not None
        return is_last and (self.state_after is None or bool(self.near_deadline(now)))

    def overdue_at(self, entry: Entry) -> float:
        """Return when to give up on an expected pod.

        Each sign of progress by the kubelet restarts the pod's timeout.
        """
        since = max(entry.since, self.progress_at)
        if entry.phase is Phase.ALLOWED and self.watching:
            # If this pod is never bound, the admissions of other pods must not extend its turn forever.
            return min(since + self.timing.arrival_seconds, entry.since + self.timing.admission_seconds)
        arrived = entry.phase is Phase.LISTED or (entry.phase is Phase.BOUND and entry.by_gate)
        return since + (self.timing.admission_seconds if arrived else self.timing.arrival_seconds)

    @property
    def lookup_at(self) -> float:
        """When the next ``LookUp`` is due."""
        if self.looking_up or not (self.unbound and self.watching):
            return inf
        since = min(one.since for one in self.unbound)
        return since + max(LOOKUP_SHARE * self.timing.arrival_seconds, 2 * (self.looked_up_at - since))

    @property
    def poll_at(self) -> float:
        """When the next List is due.

        The kubelet limits the rate of List calls, so the short interval is used only while a pod waits.
        """
        if self.polling or not self.expected:
            return inf
        quick, slow = self.timing.quick_poll_seconds, self.timing.slow_poll_seconds
        urgent = self.waiting and not self.steps and not (self.unbound and self.watching)
        after_last = max(self.listed_at, self.polled_at) + (quick if urgent else slow)
        return max(after_last, self.progress_at + quick)

    def next_deadline(self, now: float) -> float:
        """Return when the next ``Tick`` is due."""
        shares = (ADMISSIONS_SHARE, BINDINGS_SHARE)
        times = [self.poll_at, self.lookup_at, *map(self.overdue_at, self.expected)]
        times += (one.until for one in (*self.waiting, *self.expected))
        times += (one.after(share) for one in self.waiting for share in shares)
        times += (
            unused.trial_until for one in self.waiting if (unused := self.unused.get(one.pod.namespace))
        )
        return min((time for time in times if time > now), default=inf)
