"""The pods on their way from the gate to the kubelet, and all that follows from them.

The kubelet admits pods in the order in which their bindings were stored, which ``Queue.expected`` keeps.
Only pods of one shape are allowed together: whichever is bound first takes the first of their plans.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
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
from numaplace.core.steering.turn import Grant, Step, Turn, same_shape

MAX_UNUSED_TURNS = 2
"""After so many in a row, a namespace gets no turns until one of its pods is bound to the node."""

# Parts of a request's time: it waits for earlier admissions, and for other shapes' bindings.
ADMISSIONS_SHARE, BINDINGS_SHARE = 0.5, 0.8
LOOKUP_SHARE = 1 / 15
"""After this part of ``arrival_seconds``, and then at doubling intervals, an unbound pod is looked up."""


class Phase(IntEnum):
    """A pod passes these in order, until it is admitted, gone or overdue."""

    WAITING = auto()
    PUBLISHING = auto()  # The response waits until the kubelet has the pod's topology.
    ALLOWED = auto()
    BOUND = auto()
    LISTED = auto()


class Wait(Enum):
    """Why a pod's last plan was discarded. Another is in vain while the cause lasts."""

    ROOM = "it does not fit, but a pod in the way may never be bound, or may have ended"
    TOPOLOGY = "an earlier pod's topology would harm it, if the kubelet skipped that pod"
    NAME = "a List cannot tell it from a listed pod of the same name"


@dataclass(frozen=True, slots=True)
class Plan:
    """A turn that was planned on the state ``before``. ``steps`` and their grants are those still to come."""

    turn: Turn
    before: ManagersState
    steps: tuple[Step, ...]
    granted_at: float = inf  # The time of its last Allocate call so far.

    @property
    def begun(self) -> bool:
        return self.granted_at < inf


@dataclass(frozen=True, slots=True)
class Entry:
    """One pod. It has been waiting, or expected, ``since`` then; its response is due ``until`` then.

    An expected pod has a ``plan``, or a ``refusal`` that says why not. ``interrupted`` says why it gets true
    topology although its plan steered it. A ``demoted`` pod has waited while one of its namespace was denied.
    """

    pod: Pod
    since: float
    until: float = inf
    phase: Phase = Phase.WAITING
    wait: Wait | None = None
    demoted: bool = False
    plan: Plan | None = None
    refusal: Refusal | None = None
    interrupted: Refusal | None = None
    by_gate: bool = True

    def after(self, share: float) -> float:
        return self.since + share * (self.until - self.since)

    def is_allocated(self, before: float = inf) -> bool:
        """Return whether the kubelet has made all planned calls for this pod, so that Lists have it."""
        done = self.plan is not None and not self.plan.steps and self.plan.granted_at < before
        return done and self.phase >= Phase.BOUND and not self.interrupted

    @property
    def blameless(self) -> bool:
        """Whether withheld topology cannot be the cause if the kubelet rejects the pod."""
        risky = self.plan is not None and (self.plan.turn.steers or self.plan.turn.fragile)
        return self.by_gate and (not risky or self.interrupted == Refusal(Reason.UNANNOUNCED))


class MakePlan(NamedTuple):
    """The effect that ends with ``Planned``. The pod may meet the ``stale`` topology of earlier pods."""

    entry: Entry
    state: ManagersState
    stale: Withheld


class Unused(NamedTuple):
    """A namespace's unused turns. Its pods wait for the binding of a ``scout``, which has had no turn."""

    turns: int = 0
    until: float = 0.0
    scout: PodUid | None = None
    scout_until: float = 0.0


@dataclass(frozen=True)
class Queue:
    """Times are seconds of one monotonic clock. ``watching``: the API server reports bindings.

    ``state`` is the managers' after the last plan, if it is known. ``withheld`` is to be published. While a
    ``job`` (a read, plan or confirmation) is out, no other begins. ``decided``: the step whose last
    devices the kubelet has chosen. ``polled_at`` and ``looked_up_at`` are infinite during such a call.
    """

    arrival_seconds: float
    admission_seconds: float
    poll_seconds: tuple[float, float]
    watching: bool = False
    waiting: tuple[Entry, ...] = ()
    expected: tuple[Entry, ...] = ()
    state: ManagersState | None = None
    withheld: Withheld = field(default_factory=dict)
    job: object = None
    decided: Step | None = None
    holders: frozenset[PodKey] = frozenset()
    unused: Mapping[str, Unused] = field(default_factory=dict)
    shape_since: float = -inf
    progress_at: float = -inf
    listed_at: float = -inf
    polled_at: float = -inf
    looked_up_at: float = -inf

    @cached_property
    def steps(self) -> tuple[tuple[Entry, Step], ...]:
        """The kubelet's coming decisions, in order."""
        return tuple((one, step) for one in self.expected if one.plan for step in one.plan.steps)

    @cached_property
    def unbound(self) -> tuple[Entry, ...]:
        """The last of the expected pods. While ``state_after`` is known, they have one shape."""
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

    def completes_step(self, grant: Grant) -> bool:
        return bool(self.steps) and self.steps[0][1].grants == (grant,)

    def stale_for(self, pod: Pod) -> Withheld:
        """Return the topology that a new pod may find withheld if the kubelet skips pods before it."""
        if not self.steps or same_shape(pod, self.steps[-1][0].pod):
            return {}
        sets = [self.withheld, *(step.decision.withheld for _, step in self.steps)]
        return {name: union_of(withheld.get(name, 0) for withheld in sets) for name in set().union(*sets)}

    def unused_turns(self, pod: Pod, now: float) -> int:
        unused = self.unused.get(pod.namespace)
        return unused.turns if unused and now < unused.until else 0

    def gets_turn(self, pod: Pod, now: float) -> bool:
        return self.unused_turns(pod, now) < MAX_UNUSED_TURNS

    def is_held(self, entry: Entry, now: float) -> bool:
        """Return whether the cause of the pod's ``wait`` lasts."""
        if entry.wait is Wait.TOPOLOGY:
            return bool(self.steps) and now < entry.after(ADMISSIONS_SHARE)
        if entry.wait is Wait.ROOM and self.listed_at >= entry.since:
            return bool(self.unbound)
        return entry.wait is not None and bool(self.expected)

    def next_to_plan(self, now: float) -> Entry | None:
        """Return the waiting pod whose place in the order is certain, or else a bound pod without a plan."""
        if self.expected and self.state_after is None:
            first = next((one for one in self.expected if one.plan is None), None)
            # The kubelet must still be busy with an earlier step, which publishes this pod's topology.
            return first if first and first.phase is Phase.BOUND and self.state and self.steps else None
        waiting = [one for one in self.waiting if self.gets_turn(one.pod, now)]
        waiting.sort(key=lambda one: (self.unused_turns(one.pod, now), one.demoted))
        candidates: Iterator[Entry] = iter(waiting[:1])
        if self.unbound:
            # A pod that came after its shape had begun does not overtake other shapes.
            early = (one for one in waiting if one is waiting[0] or one.since <= self.shape_since)
            candidates = (one for one in early if same_shape(one.pod, self.unbound[0].pod))
        return next((one for one in candidates if not self.is_held(one, now)), None)

    def hurried(self, now: float) -> list[Entry]:
        """Return the pods that are about to run out of time, unless they can be allowed together."""
        late = (one for one in self.waiting if now >= one.after(BINDINGS_SHARE))
        found = [one for one in late if self.gets_turn(one.pod, now) and not self.is_held(one, now)]
        return [] if all(same_shape(one.pod, found[0].pod) for one in found) else found

    def holds_allocate(self, grant: Grant, now: float) -> bool:
        """Return whether the call ends the last step, behind which further pods are about to be planned."""
        is_last = len(self.steps) == 1 and self.completes_step(grant) and self.state is not None
        return is_last and (self.state_after is None or bool(self.hurried(now)))

    def overdue_at(self, entry: Entry) -> float:
        """Return when an expected pod is given up. In the kubelet's backlog, time runs from its progress."""
        since = max(entry.since, self.progress_at)
        if entry.phase is Phase.ALLOWED and self.watching:
            # A stream of other pods must not keep an unused turn open.
            return min(since + self.arrival_seconds, entry.since + self.admission_seconds)
        arrived = entry.phase is Phase.LISTED or (entry.phase is Phase.BOUND and entry.by_gate)
        return since + (self.admission_seconds if arrived else self.arrival_seconds)

    @property
    def lookup_at(self) -> float:
        since = min((one.since for one in self.unbound), default=inf)
        first = since + LOOKUP_SHARE * self.arrival_seconds
        return max(first, 2 * self.looked_up_at - since) if self.unbound and self.watching else inf

    @property
    def poll_at(self) -> float:
        """When the next List is due. The kubelet limits their rate, so only a request hurries them."""
        urgent = self.waiting and not self.steps and not (self.unbound and self.watching)
        last = max(self.listed_at, self.polled_at) + self.poll_seconds[not urgent]
        return max(last, self.progress_at + self.poll_seconds[0]) if self.expected else inf

    def next_deadline(self, now: float) -> float:
        """Return when ``advance`` is due without an event."""
        shares = (ADMISSIONS_SHARE, BINDINGS_SHARE)
        times = [self.poll_at, self.lookup_at, *map(self.overdue_at, self.expected)]
        times += (one.until for one in (*self.waiting, *self.expected))
        times += (one.after(share) for one in self.waiting for share in shares)
        times += (self.unused.get(one.pod.namespace, Unused()).scout_until for one in self.waiting)
        return min((time for time in times if time > now), default=inf)
