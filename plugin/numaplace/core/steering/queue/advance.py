"""The transitions of the queue.

The table has a pod's next phase, by its phase and an event about that pod. A dash means that the phase stays.
A word in lower case means that the pod leaves the queue. A test runs each cell.

======================  ==========  ==========  ========  ========  ========
Event                   WAITING     PUBLISHING  ALLOWED   BOUND     LISTED
======================  ==========  ==========  ========  ========  ========
Requested again         -           -           WAITING   -         -
Dropped                 ALLOWED     ALLOWED     -         -         -
StateUnavailable        ALLOWED     -           -         -         -
Planned, fits           PUBLISHING  -           -         -         -
Planned, does not fit   denied      -           -         -         -
Confirmed               -           ALLOWED     -         -         -
Deleted                 -           -           gone      -         -
Watched, bound          BOUND       BOUND       BOUND     -         -
Watched, ended          -           -           -         gone      gone
Listed, incomplete      -           -           LISTED    LISTED    -
Listed, complete        -           -           admitted  admitted  admitted
Listed, missing         -           -           -         gone      gone
Tick, after a deadline  ALLOWED     ALLOWED     overdue   overdue   overdue
======================  ==========  ==========  ========  ========  ========

The rows for ``Listed`` assume that the kubelet has made the pod's Allocate calls. If other pods are ahead
of the pod, ``Planned`` can also leave it waiting (``Wait``), or allow it at once. The other events change no
phase. After a deadline, a waiting or publishing pod is allowed without a plan, as ``busy``. If an allowed pod
is not bound in time, its turn counts as unused.

The queue has four responses to a surprise, from the mildest to the strongest:

- ``_stop_planning``: the predicted state is in doubt, for example because a running pod has ended. The
  existing plans run, but no plan is added. Planning resumes with a new List once the expected pods have left.
- ``_drop_steps``: a bound pod is deleted before its admission, so the kubelet may skip it. The pods before it
  keep their plans, and the pods behind it get the true topology.
- ``_expect_unplanned``: a pod is allowed without a plan. It could be bound before the other unbound pods, and
  meet their topology, so their plans are dropped. If the kubelet is still occupied with an earlier pod, all
  are planned again in the order of their bindings.
- ``_interrupt``: the kubelet restarts, or departs from a plan, so its next pod is in doubt. All expected pods
  get the true topology, and planning stops.

``core.steering`` defines *turn*, *gate*, *marker* and *withhold*. The package's docstring defines *expected*,
*plan*, *step*, *grant*, *shape* and *true topology*. A *List* is a response of the kubelet's PodResources
API, with the resources of each pod.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from math import inf
from typing import assert_never

from numaplace.core.model.names import Strategy
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.state import ManagersState
from numaplace.core.steering.decision import Reason, Refusal, SteeringDecision
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.value import (
    ConfirmTopology,
    Entry,
    Job,
    MakePlan,
    Phase,
    Plan,
    Queue,
    ReadState,
    Stopped,
    UnusedTurns,
    Wait,
)
from numaplace.core.steering.turn import Grant, Step, Turn, same_shape

MAX_WAITING, MAX_WAITING_PER_NAMESPACE, MAX_EXPECTED, MAX_NAMESPACES = 256, 128, 512, 1024
UNUSED_SECONDS = 300.0
"""A turn is *unused* if its pod was not bound.

A namespace's count of unused turns expires this long after its latest unused turn.
"""

NO_PREDICTION = Refusal(Reason.STATE_UNKNOWN, what="no prediction in time")
OUT_OF_TIME = Refusal(Reason.OUT_OF_TIME)
_UNANNOUNCED, _OFF_PLAN = Refusal(Reason.UNANNOUNCED), Refusal(Reason.OFF_PLAN)


def advance(queue: Queue, event: m.Event, now: float) -> tuple[Queue, Sequence[m.Effect]]:
    """Return the queue after the event and all deadlines up to ``now``, and the effects to carry out."""
    change = _Change(queue, now)
    change.apply(event)
    change.expire()
    change.allow_trial_pods()
    change.begin_tasks()
    change.choose_topology()
    return change.queue, change.effects


class _Change:
    """Replaces ``queue`` step by step, and collects the effects."""

    def __init__(self, queue: Queue, now: float) -> None:
        self.queue, self.now = queue, now
        self.effects: list[m.Effect] = []

    def apply(self, event: m.Event) -> None:
        match event:
            case m.Requested():
                self._requested(event)
            case m.Dropped(pod):
                self._dropped(pod)
            case m.DeniedAhead(pod):
                self._note_verdict(pod, denied=True)
            case m.StateRead(state):
                self._state_read(state)
            case m.StateUnavailable():
                self._state_unavailable(event)
            case m.Planned():
                self._planned(event)
            case m.Confirmed():
                self._confirmed()
            case m.Deleted(pod):
                self._deleted(pod)
            case m.Watched():
                self._watched(event)
            case m.PreferenceRequested():
                self._check_caller()
            case m.Preferred(grant):
                self._preferred(grant)
            case m.Allocated():
                self._allocated(event)
            case m.Listed():
                self._listed(event)
            case m.Polled():
                self.queue = replace(self.queue, polling=False, polled_at=self.now)
            case m.LookedUp():
                self.queue = replace(self.queue, looking_up=False, looked_up_at=self.now)
            case m.Interrupted(why):
                self._interrupt(why)
            case m.Tick():
                pass
            case _:
                assert_never(event)

    # After each event.

    def expire(self) -> None:
        """End the turns of overdue pods, and respond to the requests that can wait no longer."""
        now = self.now
        for entry in (*self.queue.waiting, *self.queue.unbound):
            if now >= entry.until:
                self._allow_unplanned(entry, OUT_OF_TIME)
        allowed = (one for one in self.queue.expected if one.phase >= Phase.ALLOWED)
        overdue = [one for one in allowed if now >= self.queue.overdue_at(one)]
        for entry in overdue:
            self._end_turn(self._withdraw(entry, may_still_come=True), m.End.OVERDUE)
        # Pods of one namespace that are overdue together count as one unused turn.
        for pod in {one.pod.namespace: one.pod for one in overdue if one.phase is Phase.ALLOWED}.values():
            self._note_unused(pod)
        if self.queue.steps and not self.queue.unbound and self.queue.state_after:
            # An earlier, bound pod still has a step to come. So the pods that are near their deadline can be
            # allowed now, and planned after their bindings. If they waited until the deadline, that step
            # might be over.
            for entry in self.queue.near_deadline(now):
                self._allow_unplanned(entry, OUT_OF_TIME)

    def allow_trial_pods(self) -> None:
        """Allow one trial pod of each namespace whose turns are suspended (``UnusedTurns``).

        That happens only while no step is pending, so that the pod cannot disturb one.
        """
        if self.queue.steps:
            return
        for entry in self.queue.waiting:
            pod = entry.pod
            if self.queue.gets_turn(pod, self.now):
                continue
            unused = self.queue.unused[pod.namespace]
            if unused.trial_pod == pod.uid or self.now >= unused.trial_until:
                until = self.now + self.queue.timing.arrival_seconds
                trial = {pod.namespace: replace(unused, trial_pod=pod.uid, trial_until=until)}
                self.queue = replace(self.queue, unused={**self.queue.unused, **trial}, withheld={})
                self._allow_unplanned(entry, OUT_OF_TIME)

    def begin_tasks(self) -> None:
        queue, now = self.queue, self.now
        if queue.job is None and (entry := queue.next_to_plan(now)):
            if not queue.unbound:
                self.queue = replace(self.queue, shape_since=now)
            if queue.state is None:
                self._begin_job(ReadState())
            else:
                self._begin_job(MakePlan(entry, queue.state, queue.stale_for(entry.pod)))
        if now >= queue.poll_at:
            self.queue = replace(self.queue, polling=True)
            self.effects.append(m.Poll())
        if now >= queue.lookup_at:
            self.queue = replace(self.queue, looking_up=True)
            self.effects.append(m.LookUp())

    def choose_topology(self) -> None:
        """Choose the topology to withhold for the kubelet's next decision."""
        queue = self.queue
        if steps := queue.steps:
            # After the step's last GetPreferredAllocation call, the kubelet no longer needs the step's
            # topology. Publish the next step's topology now, so that the kubelet can apply it while it
            # proceeds to Allocate.
            _, step = steps[1] if steps[1:] and queue.decided is steps[0].step else steps[0]
            # Resources that the step does not request stay as published, which saves device list updates.
            kept = {name: mask for name, mask in queue.withheld.items() if name not in dict(step.grants)}
            self.queue = replace(queue, withheld={**kept, **step.decision.withheld})
            return
        # If another plan is about to follow, restoring the true topology would only cost an update.
        plan_follows = queue.state_after and any(queue.gets_turn(one.pod, self.now) for one in queue.waiting)
        if not plan_follows:
            self.queue = replace(queue, withheld={})

    # From the request to the response.

    def _requested(self, event: m.Requested) -> None:
        pod, known = event.pod, self.queue.find(event.pod)
        if known and known.phase < Phase.ALLOWED:
            return  # Both requests get the response to the first.
        if known and known.phase >= Phase.BOUND:
            self._respond(pod, m.Verdict(Turn()))
            return
        if known:
            # The pod's earlier binding has failed, and the scheduler tries again.
            self._withdraw(known, may_still_come=False)
            self._note_unused(pod)
        waiting, entry = self.queue.waiting, Entry(pod, self.now, event.until)
        of_namespace = sum(one.pod.namespace == pod.namespace for one in waiting)
        self.queue = replace(self.queue, waiting=(*waiting, entry), watching=event.watching)
        if len(waiting) >= MAX_WAITING or of_namespace >= MAX_WAITING_PER_NAMESPACE:
            self._allow_unplanned(entry, OUT_OF_TIME)

    def _dropped(self, pod: Pod) -> None:
        if (entry := self.queue.find(pod)) and entry.phase < Phase.ALLOWED:
            self._allow_unplanned(entry, NO_PREDICTION)

    def _state_read(self, state: ManagersState) -> None:
        self._end_job()
        # A pod that has become expected during the read may be missing from the state.
        if self.queue.waiting and not self.queue.expected:
            self._plan_on(state)

    def _state_unavailable(self, event: m.StateUnavailable) -> None:
        self._end_job()
        if self.queue.expected:
            return  # The state is read again after these pods.
        for entry in self.queue.waiting:
            if denial := event.denials.get(entry.pod.uid):
                self._deny(entry, Turn(), denial)
            elif not self.queue.expected:
                # Allow only one pod, because its admission can make the state known. For example, the
                # kubelet's checkpoint names the devices of ended pods until the next allocation.
                self._allow_unplanned(entry, event.why)

    def _planned(self, event: m.Planned) -> None:
        queue, job = self.queue, self.queue.job
        self._end_job()
        if not isinstance(job, MakePlan):
            return
        entry = job.entry
        if queue.state is not job.state or entry is not queue.next_to_plan(self.now):
            return  # The state or the order has changed while the plan was made.
        # A pod that is not steered also needs a step, so that its calls are not taken for the next pod's.
        unsteered = (Step("", SteeringDecision(), event.grants, Strategy.NONE),) if event.grants else ()
        plan = Plan(event.turn, job.state, event.turn.steps or unsteered)
        if entry.phase is Phase.BOUND:
            # The pod was allowed without a plan, so it is too late to delay or deny it.
            self._plan_on(None if event.denial else event.turn.after)
            if self.queue.state:
                self._put(replace(entry, plan=plan, refusal=None, interrupted=None))
        elif blocked := self._blocked(entry, event):
            self._put(blocked)
        elif event.denial:
            self._deny(entry, event.turn, event.denial)
            self._deprioritize(entry.pod.namespace)
        elif event.name_conflict:
            self._allow_unplanned(entry, _UNANNOUNCED)
        else:
            self._begin_turn(entry, plan)

    def _blocked(self, entry: Entry, event: m.Planned) -> Entry | None:
        """Return the entry with its reason to wait, if a later plan may be better than this one."""
        if event.denial:
            causes = {Wait.CAPACITY: event.turn.rejected}
        else:
            causes = {Wait.TOPOLOGY: event.turn.harmed_by_stale, Wait.NAME: event.name_conflict}
        candidates = (replace(entry, wait=wait) for wait, applies in causes.items() if applies)
        return next((one for one in candidates if self.queue.is_blocked(one, self.now)), None)

    def _deprioritize(self, namespace: str) -> None:
        same = (one for one in self.queue.waiting if one.pod.namespace == namespace and not one.deprioritized)
        self._exchange({one.pod.uid: replace(one, deprioritized=True) for one in same})

    def _begin_turn(self, entry: Entry, plan: Plan) -> None:
        follows_step = bool(self.queue.steps)
        self._remove(entry)
        entry = replace(entry, since=self.now, phase=Phase.PUBLISHING, plan=plan)
        self.queue = replace(self.queue, expected=(*self.queue.expected, entry))
        self._plan_on(plan.turn.after)
        if follows_step:
            self._allow(entry)  # The Allocate call that ends the earlier step publishes this pod's topology.
        else:
            self._begin_job(ConfirmTopology())

    def _confirmed(self) -> None:
        self._end_job()
        for entry in self.queue.unbound:
            if entry.phase is Phase.PUBLISHING:
                self._allow(entry)

    def _allow(self, entry: Entry) -> None:
        self._put(replace(entry, since=self.now, until=inf, phase=Phase.ALLOWED))
        why = entry.interrupted or entry.refusal
        turn = entry.plan.turn if entry.plan and not why else Turn(refusal=why)
        self._respond(entry.pod, m.Verdict(turn))

    def _allow_unplanned(self, entry: Entry, why: Refusal) -> None:
        """Allow a pod without a plan. A pod that gets no turns is not expected, and so changes no plan."""
        if entry.phase is Phase.PUBLISHING:
            self._interrupt(why)
        self._remove(entry)
        if self.queue.gets_turn(entry.pod, self.now):
            self._respond(entry.pod, m.Verdict(Turn(refusal=why), busy=why == OUT_OF_TIME))
            self._expect_unplanned(entry.pod, why, by_gate=True)
        else:
            self._respond(entry.pod, m.Verdict(Turn(refusal=Refusal(Reason.UNUSED_TURNS))))

    def _deny(self, entry: Entry, turn: Turn, denial: m.Denial) -> None:
        self._remove(entry)
        self._respond(entry.pod, m.Verdict(turn, denial))

    def _respond(self, pod: Pod, verdict: m.Verdict) -> None:
        self._note_verdict(pod, denied=verdict.denial is not None)
        self.effects.append(m.Respond(pod, verdict))

    def _note_verdict(self, pod: Pod, *, denied: bool) -> None:
        # The gate may allow a pod despite a denial. Its rejection is then no fault of steering.
        self.queue = replace(self.queue, history=self.queue.history.with_unaffected(pod, unaffected=denied))

    # From the response to the binding.

    def _deleted(self, pod: Pod) -> None:
        if (entry := self.queue.find(pod)) and entry.phase is Phase.ALLOWED:
            self._gone(entry)

    def _watched(self, event: m.Watched) -> None:
        # A pod whose turn has ended, such as an overdue one, is not expected a second time.
        unannounced = [pod for pod in event.unannounced if pod.uid not in self.queue.history.ended]
        # Handle the unannounced pods first: a pod without a turn may be ahead of pods that were bound at the
        # same time.
        for pod in unannounced:
            if (entry := self.queue.find(pod)) and entry.phase < Phase.ALLOWED:
                self._allow_unplanned(entry, OUT_OF_TIME)  # The API server has not waited for the gate.
            if not self.queue.find(pod):
                self._expect_unplanned(pod, _UNANNOUNCED, by_gate=False)
        for pod in (*event.bound, *unannounced):
            self._forget_unused(pod)
            self._bind(pod)
        for pod in event.ended:
            if pod.key in self.queue.holders:
                self._stop_planning(Stopped.RESOURCES_FREED)
            if (entry := self.queue.find(pod)) and entry.phase >= Phase.BOUND:
                self._gone(entry)
        if not event.ordered and self.queue.state_after is None:
            self._stop_planning(Stopped.ORDER_UNKNOWN)

    def _bind(self, pod: Pod) -> None:
        """Mark an allowed pod as bound, and place it directly after the pods that were bound earlier.

        If the first unbound pod has the same shape, the two pods swap their plans.
        """
        if (entry := self.queue.find(pod)) and entry.phase is Phase.ALLOWED:
            self._put(replace(self._swap(entry, self.queue.unbound[0]), phase=Phase.BOUND))
            bound_first = sorted(self.queue.expected, key=lambda one: one.phase < Phase.BOUND)
            self.queue = replace(self.queue, expected=tuple(bound_first))

    # From the binding to the admission.

    def _check_caller(self) -> None:
        """Interrupt if the kubelet calls before the next pod is allowed: it is admitting another pod."""
        if self.queue.steps and self.queue.steps[0].entry.phase is Phase.PUBLISHING:
            self._interrupt(_UNANNOUNCED)

    def _preferred(self, grant: Grant) -> None:
        self._check_caller()
        if self.queue.completes_step(grant):
            self.queue = replace(self.queue, decided=self.queue.steps[0].step)

    def _allocated(self, event: m.Allocated) -> None:
        self.queue = replace(self.queue, progress_at=self.now)
        self._check_caller()
        if not self.queue.steps or event.grant not in self.queue.steps[0].step.grants:
            self._interrupt(_UNANNOUNCED)
            return
        entry, step = self.queue.steps[0]
        if entry.plan and _is_as_planned(entry, event.masks):
            self._put(replace(entry, plan=entry.plan.after_grant(event.grant, self.now)))
            self.effects.append(m.ReportGrant(step))
        else:
            self._interrupt(_OFF_PLAN)

    def _listed(self, event: m.Listed) -> None:
        before, expected = self.queue.holders, self.queue.expected
        self.queue = replace(self.queue, listed_at=event.taken_at, holders=event.holders)
        if not before <= event.holders:
            self._stop_planning(Stopped.RESOURCES_FREED)
        if event.holders - before - {one.pod.key for one in expected}:
            self._interrupt(_UNANNOUNCED)
        # The List must include these pods, unless they have ended or were rejected.
        due = {
            one.pod.key for one in expected if one.phase is Phase.LISTED or one.is_allocated(event.taken_at)
        }
        for pod in [one.pod for one in expected if one.pod.key in event.pods or one.pod.key in due]:
            self._bind(pod)  # The List may be ahead of the watch.
            if (entry := self.queue.find(pod)) is None or entry.phase < Phase.BOUND:
                continue
            entry = replace(entry, phase=Phase.LISTED)
            self._put(entry)
            if pod.key not in event.pods:
                self._gone(entry)
            elif pod.key in event.admitted:
                self._admitted(entry, event.admitted[pod.key])

    def _admitted(self, entry: Entry, masks: Sequence[int]) -> None:
        """End the pod's turn. It takes the first plan of its shape that matches its actual NUMA nodes."""
        pod = entry.pod
        if entry.plan is None:
            self._stop_planning(Stopped.NOT_PREDICTED)
        else:
            # Consider only the first group of consecutive pods that have this shape. The later plans are for
            # pods that were bound later.
            runs = groupby(self.queue.expected, lambda one: bool(one.plan) and same_shape(one.pod, pod))
            run = next(list(run) for same, run in runs if same)
            done = [one for one in run if one.plan and not one.plan.steps] or run[:1]
            taken = next((one for one in done if _is_as_planned(one, masks)), None)
            if taken is not None and taken.plan and taken.plan.steps:
                # The plan still has Allocate calls to come, and a List does not show whether the pod has its
                # markers.
                return
            entry = self._swap(entry, taken or run[0])
            if taken is None:
                self._interrupt(_OFF_PLAN)
                if entry.plan and entry.plan.turn.steps and not entry.interrupted:
                    entry = replace(entry, interrupted=_OFF_PLAN)
        self.queue = replace(self.queue, progress_at=self.now)
        self._forget_unused(pod)
        self._remove(entry)
        self._end_turn(entry, m.End.ADMITTED)

    def _gone(self, entry: Entry) -> None:
        # The kubelet may admit a bound pod before it learns of the deletion.
        self._end_turn(self._withdraw(entry, may_still_come=entry.phase >= Phase.BOUND), m.End.GONE)

    def _end_turn(self, entry: Entry, end: m.End) -> None:
        """Record and report the end of the turn of a pod that has been removed from the queue."""
        history = self.queue.history.with_unaffected(entry.pod, unaffected=entry.unaffected)
        if entry.phase >= Phase.BOUND:
            history = history.with_ended(entry.pod, self.now, overdue=end is m.End.OVERDUE)
        if end is m.End.GONE:
            history = history.with_gone(entry.pod, until=self.now + self.queue.timing.admission_seconds)
        self.queue = replace(self.queue, history=history)
        self.effects.append(m.ReportEnd(entry, end))

    # Surprises.

    def _stop_planning(self, why: Stopped) -> None:
        """Discard the predicted state. It is read again once all expected pods have left."""
        self.queue = replace(self.queue, planning=why)

    def _expect_unplanned(self, pod: Pod, why: Refusal, *, by_gate: bool) -> None:
        """Expect a pod without a plan. It may overtake the unbound pods, so they lose their plans."""
        state, overtaken = self.queue.state, [one.plan for one in self.queue.unbound if one.plan]
        self._drop_steps(self.queue.unbound, _UNANNOUNCED)
        if len(self.queue.expected) >= MAX_EXPECTED:
            return
        if state is not None and self.queue.steps and by_gate:
            # An earlier step precedes all these pods, so there is time to plan them after their bindings.
            self._plan_on(overtaken[0].before if overtaken else state)
            for one in self.queue.unbound:
                if one.plan is not None:
                    self._put(replace(one, plan=None, refusal=one.plan.turn.refusal or _UNANNOUNCED))
        entry = Entry(pod, self.now, phase=Phase.ALLOWED, refusal=why, by_gate=by_gate)
        self.queue = replace(self.queue, expected=(*self.queue.expected, entry))

    def _interrupt(self, why: Refusal) -> None:
        self._drop_steps(self.queue.expected, why)

    def _drop_steps(self, entries: Sequence[Entry], why: Refusal) -> None:
        """Give these pods the true topology. They must be the last of the expected pods."""
        for one in entries:
            if (plan := one.plan) and plan.steps:
                lost = why if plan.turn.steers else None
                self._put(replace(one, plan=replace(plan, steps=()), interrupted=lost))
        self._stop_planning(Stopped.INTERRUPTED)

    def _withdraw(self, entry: Entry, *, may_still_come: bool) -> Entry:
        """Remove a pod that will not be admitted as planned. Return it with the plan that is dropped."""
        entry = self.queue.find(entry.pod) or entry
        if may_still_come:
            self._stop_planning(Stopped.POD_LOST)
        if entry.plan is not None and not entry.is_allocated():
            last = next(one for one in reversed(self.queue.expected) if one.plan)
            if entry.phase is last.phase is Phase.ALLOWED and last.plan and not last.plan.begun:
                # The unbound pods have one shape, so the last plan is dropped, and the others stay valid.
                if any(one.plan and one.plan.begun for one in self.queue.unbound):
                    self._stop_planning(Stopped.POD_LOST)  # Those calls may have been for this pod.
                elif self.queue.state is not None:
                    self._plan_on(last.plan.before)
                entry = self._swap(entry, last)
            elif entry.phase is Phase.BOUND:
                # Each later pod would get its predecessor's topology. The earlier pods are not affected.
                expected = self.queue.expected
                self._drop_steps(expected[expected.index(entry) :], _OFF_PLAN)
            else:
                self._interrupt(_OFF_PLAN)  # The pod may have overtaken others.
        self.queue = replace(self.queue, listed_at=-inf)  # The last List may still have the pod.
        self._remove(entry)
        return entry

    # Bookkeeping.

    def _plan_on(self, state: ManagersState | None) -> None:
        """Make the next plan on this state, or stop planning if the model could not predict a state."""
        if state is None:
            self._stop_planning(Stopped.NOT_PREDICTED)
        else:
            self.queue = replace(self.queue, planning=state)

    def _begin_job(self, job: Job) -> None:
        self.queue = replace(self.queue, job=job)
        self.effects.append(job)

    def _end_job(self) -> None:
        self.queue = replace(self.queue, job=None)

    def _put(self, entry: Entry) -> None:
        self._exchange({entry.pod.uid: entry})

    def _remove(self, entry: Entry) -> None:
        self._exchange({entry.pod.uid: None})
        if not self.queue.expected:
            self._stop_planning(Stopped.IDLE)

    def _exchange(self, changes: Mapping[PodUid, Entry | None]) -> None:
        """Replace the entry of each pod whose UID is in ``changes``. The value ``None`` removes the pod."""
        parts = self.queue.waiting, self.queue.expected
        waiting, expected = (filter(None, [changes.get(one.pod.uid, one) for one in part]) for part in parts)
        self.queue = replace(self.queue, waiting=tuple(waiting), expected=tuple(expected))

    def _swap(self, entry: Entry, other: Entry) -> Entry:
        """Exchange the places and plans of two planned pods of one shape. Return ``entry`` as updated."""
        if entry is other or not (entry.plan and other.plan and same_shape(entry.pod, other.pod)):
            return entry
        moved = replace(entry, plan=other.plan, interrupted=other.interrupted)
        other = replace(other, plan=entry.plan, interrupted=entry.interrupted)
        self._exchange({other.pod.uid: moved, entry.pod.uid: other})
        return moved

    def _note_unused(self, pod: Pod) -> None:
        kept = [(name, one) for name, one in self.queue.unused.items() if self.now < one.until]
        noted = UnusedTurns(self.queue.unused_turns(pod, self.now) + 1, self.now + UNUSED_SECONDS)
        self.queue = replace(self.queue, unused=dict(kept[-MAX_NAMESPACES:]) | {pod.namespace: noted})

    def _forget_unused(self, pod: Pod) -> None:
        if pod.namespace in self.queue.unused:
            others = {name: one for name, one in self.queue.unused.items() if name != pod.namespace}
            self.queue = replace(self.queue, unused=others)


def _is_as_planned(entry: Entry, masks: Sequence[int]) -> bool:
    """Return whether each mask overlaps the planned NUMA nodes. That is true if the plan names none."""
    turn = entry.plan.turn if entry.plan else Turn()
    return turn.after is None or not turn.mask or all(mask & turn.mask for mask in masks)
