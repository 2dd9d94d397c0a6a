"""The transitions of the queue.

A pod without a plan may overtake only the pods that are not bound yet, so only those lose their plans. Any
other surprise publishes true topology for all expected pods, and the next plan waits for them and for a List.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from math import inf
from typing import Any

from numaplace.core.model.names import Strategy
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.steering.decision import Reason, Refusal, SteeringDecision
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.value import Entry, MakePlan, Phase, Plan, Queue, Unused, Wait
from numaplace.core.steering.turn import Step, Turn, same_shape

MAX_WAITING, MAX_WAITING_PER_NAMESPACE, MAX_EXPECTED, MAX_NAMESPACES = 256, 128, 512, 1024
UNUSED_SECONDS = 300.0

NO_PREDICTION = Refusal(Reason.STATE_UNKNOWN, what="no prediction in time")
OUT_OF_TIME = Refusal(Reason.OUT_OF_TIME)
_UNANNOUNCED, _OFF_PLAN = Refusal(Reason.UNANNOUNCED), Refusal(Reason.OFF_PLAN)


def advance(queue: Queue, event: m.Event, now: float) -> tuple[Queue, Sequence[m.Effect]]:
    """Return the queue after the event and all deadlines up to ``now``, and what is to be done."""
    change = _Change(queue, now)
    change.apply(event)
    change.expire()
    change.begin_work()
    change.choose_topology()
    return change.queue, change.effects


class _Change:
    """Replaces ``queue`` step by step, and collects the effects."""

    def __init__(self, queue: Queue, now: float) -> None:
        self.queue, self.now = queue, now
        self.effects: list[m.Effect] = []

    def apply(self, event: m.Event) -> None:
        queue = self.queue
        match event:
            case m.Requested():
                self._requested(event)
            case m.Dropped(pod) if (entry := queue.find(pod)) and entry.phase < Phase.ALLOWED:
                self._pass(entry, NO_PREDICTION)
            case m.Deleted(pod) if (entry := queue.find(pod)) and entry.phase is Phase.ALLOWED:
                self._lose(entry, "gone")
            case m.Read():
                self._read(event)
            case m.Planned():
                self._planned(event)
            case m.Call.CONFIRM:
                self._set(job=None)
                for entry in queue.unbound:
                    self._allow(entry)
            case m.Call.POLL:
                self._set(polled_at=self.now)
            case m.Call.LOOK_UP:
                self._set(looked_up_at=self.now)
            case m.Watched():
                self._watched(event)
            case m.Listed():
                self._listed(event)
            case m.Asked() if queue.steps and queue.steps[0][0].phase is Phase.PUBLISHING:
                self._interrupt(_UNANNOUNCED)
            case m.Asked(grant) if grant and queue.completes_step(grant):
                self._set(decided=queue.steps[0][1])
            case m.Allocated():
                self._allocated(event)
            case Refusal():
                self._interrupt(event)

    def expire(self) -> None:
        """End the turns of overdue pods, and respond to the requests that can wait no longer."""
        now = self.now
        for entry in (*self.queue.waiting, *self.queue.unbound):
            if now >= entry.until:
                self._pass(entry, OUT_OF_TIME)
        allowed = (one for one in self.queue.expected if one.phase >= Phase.ALLOWED)
        overdue = [one for one in allowed if now >= self.queue.overdue_at(one)]
        for entry in overdue:
            self._lose(entry, "overdue")
        for pod in {one.pod.namespace: one.pod for one in overdue if one.phase is Phase.ALLOWED}.values():
            self._note_unused(pod)
        if self.queue.steps and not self.queue.unbound and self.queue.state_after:
            # Behind a bound pod's step they can be planned late. At their deadline it may be over.
            for entry in self.queue.hurried(now):
                self._pass(entry, OUT_OF_TIME)
        for entry in () if self.queue.steps else self.queue.waiting:
            pod, unused = entry.pod, self.queue.unused.get(entry.pod.namespace, Unused())
            if not self.queue.gets_turn(pod, now) and (unused.scout == pod.uid or now >= unused.scout_until):
                unused = unused._replace(scout=pod.uid, scout_until=now + self.queue.arrival_seconds)
                self._set(unused={**self.queue.unused, pod.namespace: unused}, withheld={})
                self._pass(entry, OUT_OF_TIME)

    def begin_work(self) -> None:
        queue, now = self.queue, self.now
        if queue.job is None and (entry := queue.next_to_plan(now)):
            job = MakePlan(entry, queue.state, queue.stale_for(entry.pod)) if queue.state else m.Call.READ
            self._begin(job, job=job, shape_since=queue.shape_since if queue.unbound else now)
        if now >= queue.poll_at:
            self._begin(m.Call.POLL, polled_at=inf)
        if now >= queue.lookup_at:
            self._begin(m.Call.LOOK_UP, looked_up_at=inf)

    def choose_topology(self) -> None:
        """Choose the set for the kubelet's next decision."""
        queue = self.queue
        if steps := queue.steps:
            # After its last preference, the kubelet can apply the next list on its way to Allocate.
            _, step = steps[1] if steps[1:] and queue.decided is steps[0][1] else steps[0]
            # The sets of resources that the step does not request stay: that saves lists.
            kept = {name: mask for name, mask in queue.withheld.items() if name not in dict(step.grants)}
            self._set(withheld={**kept, **step.decision.withheld})
        elif not (queue.state_after and any(queue.gets_turn(one.pod, self.now) for one in queue.waiting)):
            self._set(withheld={})  # Otherwise the next plan is about to replace the set.

    # Requests.

    def _requested(self, event: m.Requested) -> None:
        pod, known = event.pod, self.queue.find(event.pod)
        if known and known.phase is Phase.ALLOWED:
            self._lose(known, None)  # Its binding has failed.
            self._note_unused(pod)
        elif known:
            self.effects += [m.Respond(pod, m.Verdict(Turn()))] if known.phase >= Phase.BOUND else []
            return
        waiting, entry = self.queue.waiting, Entry(pod, self.now, event.until)
        neighbors = sum(one.pod.namespace == pod.namespace for one in waiting)
        self._set(waiting=(*waiting, entry), watching=event.watching)
        if len(waiting) >= MAX_WAITING or neighbors >= MAX_WAITING_PER_NAMESPACE:
            self._pass(entry, OUT_OF_TIME)

    def _read(self, event: m.Read) -> None:
        self._set(job=None)
        if self.queue.expected:
            return
        if not isinstance(event.state, Refusal):
            self._set(state=event.state if self.queue.waiting else None)
            return
        for entry in self.queue.waiting:
            if denial := event.denials.get(entry.pod.uid):
                self._respond(entry, m.Verdict(Turn(), denial))
            else:
                self._pass(entry, event.state)

    def _planned(self, event: m.Planned) -> None:
        queue, job, turn, denial = self.queue, self.queue.job, event.turn, event.denial
        self._set(job=None)
        if not isinstance(job, MakePlan) or queue.state is not job.state:
            return
        if (entry := job.entry) is not queue.next_to_plan(self.now):
            return
        unsteered = (Step("", SteeringDecision(), event.grants, Strategy.NONE),) if event.grants else ()
        plan = Plan(turn, job.state, turn.steps or unsteered)
        risks = {Wait.TOPOLOGY: turn.fragile, Wait.NAME: event.namesake}
        causes = {Wait.ROOM: turn.rejected} if denial else risks
        waits = [replace(entry, wait=wait) for wait, applies in causes.items() if applies]
        if entry.phase is Phase.BOUND:
            self._set(state=None if denial else turn.after)
            if self.queue.state:
                self._put(replace(entry, plan=plan, refusal=None, interrupted=None))
        elif held := [one for one in waits if queue.is_held(one, self.now)]:
            self._put(held[0])
        elif denial:
            self._respond(entry, m.Verdict(turn, denial))
            same = (one for one in self.queue.waiting if one.pod.namespace == entry.pod.namespace)
            self._exchange({one.pod.uid: replace(one, demoted=True) for one in same if not one.demoted})
        elif event.namesake:
            self._pass(entry, _UNANNOUNCED)
        else:
            self._forget(entry)
            entry = replace(entry, since=self.now, phase=Phase.PUBLISHING, plan=plan)
            self._set(expected=(*queue.expected, entry), state=turn.after)
            if queue.steps:
                self._allow(entry)  # The step before it publishes its topology.
            else:
                self._begin(m.Call.CONFIRM, job=m.Call.CONFIRM)

    def _allow(self, entry: Entry) -> None:
        if entry.phase is Phase.PUBLISHING:
            self._put(replace(entry, since=self.now, until=inf, phase=Phase.ALLOWED))
            why = entry.interrupted or entry.refusal
            turn = entry.plan.turn if entry.plan and not why else Turn(refusal=why)
            self.effects.append(m.Respond(entry.pod, m.Verdict(turn)))

    def _pass(self, entry: Entry, why: Refusal) -> None:
        """Allow a pod without a plan. A pod that gets no turns is not expected, and so changes no plan."""
        if entry.phase is Phase.PUBLISHING:
            self._interrupt(why)
        if self.queue.gets_turn(entry.pod, self.now):
            self._respond(entry, m.Verdict(Turn(refusal=why), busy=why == OUT_OF_TIME))
            self._expect(Entry(entry.pod, self.now, phase=Phase.ALLOWED, refusal=why))
        else:
            self._respond(entry, m.Verdict(Turn(refusal=Refusal(Reason.UNUSED_TURNS))))

    def _respond(self, entry: Entry, verdict: m.Verdict) -> None:
        self._forget(entry)
        self.effects.append(m.Respond(entry.pod, verdict))

    def _expect(self, entry: Entry) -> None:
        """Expect a pod without a plan. The planned pods that it may overtake lose theirs."""
        state, overtaken = self.queue.state, [one.plan for one in self.queue.unbound if one.plan]
        self._interrupt(_UNANNOUNCED, up_to=Phase.ALLOWED)
        if len(self.queue.expected) >= MAX_EXPECTED:
            return
        if state is not None and self.queue.steps and entry.by_gate:
            # A step is ahead of all these pods, so they can be planned after their bindings.
            self._set(state=overtaken[0].before if overtaken else state)
            for one in self.queue.unbound:
                if one.plan is not None:
                    self._put(replace(one, plan=None, refusal=one.plan.turn.refusal or _UNANNOUNCED))
        self._set(expected=(*self.queue.expected, entry))

    # The API server and the kubelet.

    def _watched(self, event: m.Watched) -> None:
        # First, because a pod without a turn may be ahead of the pods that were bound at the same time.
        for pod in event.others:
            if (entry := self.queue.find(pod)) and entry.phase < Phase.ALLOWED:
                self._pass(entry, OUT_OF_TIME)  # The API server has not waited for the gate.
            if not self.queue.find(pod):
                self._expect(Entry(pod, self.now, phase=Phase.ALLOWED, refusal=_UNANNOUNCED, by_gate=False))
        for pod in (*event.bound, *event.others):
            self._forget_unused(pod)
            self._bind(pod)
        for pod in event.ended:
            if pod.key in self.queue.holders:
                self._set(state=None)
            if (entry := self.queue.find(pod)) is not None and entry.phase >= Phase.BOUND:
                self._lose(entry, "gone")
        if not event.ordered and self.queue.state_after is None:
            self._set(state=None)

    def _bind(self, pod: Pod) -> None:
        """Move an allowed pod behind the bound pods. It takes the first plan of its shape."""
        if (entry := self.queue.find(pod)) and entry.phase is Phase.ALLOWED:
            self._put(replace(self._swap(entry, self.queue.unbound[0]), phase=Phase.BOUND))
            self._set(expected=tuple(sorted(self.queue.expected, key=lambda one: one.phase < Phase.BOUND)))

    def _allocated(self, event: m.Allocated) -> None:
        self._set(progress_at=self.now)
        entry, step = self.queue.steps[0] if self.queue.steps else (None, None)
        due = step.grants if entry and step and entry.phase >= Phase.ALLOWED else ()
        if not (entry and entry.plan and step and event.grant in due):
            self._interrupt(_UNANNOUNCED)
        elif not _is_as_planned(entry, event.masks):
            self._interrupt(_OFF_PLAN)
        else:
            at = step.grants.index(event.grant)
            left = replace(step, grants=step.grants[:at] + step.grants[at + 1 :])
            steps = (left, *entry.plan.steps[1:]) if left.grants else entry.plan.steps[1:]
            self._put(replace(entry, plan=replace(entry.plan, steps=steps, granted_at=self.now)))
            self.effects.append(step)

    def _listed(self, event: m.Listed) -> None:
        before, expected = self.queue.holders, self.queue.expected
        self._set(listed_at=event.taken_at, holders=event.holders)
        if not before <= event.holders:
            self._set(state=None)
        if event.holders - before - {one.pod.key for one in expected}:
            self._interrupt(_UNANNOUNCED)
        due = {
            one.pod.key for one in expected if one.phase is Phase.LISTED or one.is_allocated(event.taken_at)
        }
        for pod in [one.pod for one in expected if one.pod.key in event.pods or one.pod.key in due]:
            self._bind(pod)
            if (entry := self.queue.find(pod)) is None or entry.phase < Phase.BOUND:
                continue
            self._put(entry := replace(entry, phase=Phase.LISTED))
            if pod.key not in event.pods:
                self._lose(entry, "gone")
            elif pod.key in event.admitted:
                self._admitted(entry, event.admitted[pod.key])

    def _admitted(self, entry: Entry, masks: Sequence[int]) -> None:
        """End the turn with the first plan of the pod's shape that has its NUMA nodes."""
        pod = entry.pod
        if entry.plan is None:
            self._set(state=None)
        else:
            # Plans behind another shape are for pods that were bound later.
            runs = groupby(self.queue.expected, lambda one: bool(one.plan) and same_shape(one.pod, pod))
            run = next(list(run) for same, run in runs if same)
            done = [one for one in run if one.plan and not one.plan.steps] or run[:1]
            taken = next((one for one in done if _is_as_planned(one, masks)), None)
            if taken is not None and taken.plan and taken.plan.steps:
                return  # A List does not show whether the pod has its markers.
            entry = self._swap(entry, taken or run[0])
            if taken is None:
                self._interrupt(_OFF_PLAN)
                had_steps = entry.plan is not None and entry.plan.turn.steps
                entry = replace(entry, interrupted=entry.interrupted or (_OFF_PLAN if had_steps else None))
        self._set(progress_at=self.now)
        self._forget_unused(pod)
        self._forget(entry)
        self.effects.append(m.Ended(entry, "admitted"))

    def _lose(self, entry: Entry, end: str | None) -> None:
        """Forget a pod that will not be admitted as planned. An ``overdue`` pod may still come."""
        entry = self.queue.find(entry.pod) or entry
        state = self.queue.state if entry.phase is Phase.ALLOWED and end != "overdue" else None
        if entry.plan is not None and not entry.is_allocated():
            last = next(one for one in reversed(self.queue.expected) if one.plan)
            if entry.phase is last.phase is Phase.ALLOWED and last.plan and not last.plan.begun:
                # If the kubelet has begun a plan of this shape, it may have been for this pod.
                begun = any(one.plan and one.plan.begun for one in self.queue.unbound)
                state = last.plan.before if state and not begun else None
                entry = self._swap(entry, last)
            else:
                # Each later pod would get its predecessor's topology.
                state = None
                self._interrupt(_OFF_PLAN)
        self._set(state=state, listed_at=-inf)
        self._forget(entry)
        if end is not None:
            self.effects.append(m.Ended(entry, end))

    def _interrupt(self, why: Refusal, up_to: Phase = Phase.LISTED) -> None:
        """Drop the steps of the pods up to this phase, and the state after them."""
        for one in self.queue.expected:
            if (plan := one.plan) and plan.steps and one.phase <= up_to:
                lost = why if plan.turn.steers else None
                self._put(replace(one, plan=replace(plan, steps=()), interrupted=lost))
        self._set(state=None)

    # Bookkeeping.

    def _set(self, **changes: Any) -> None:
        self.queue = replace(self.queue, **changes)

    def _begin(self, effect: m.Effect, /, **changes: Any) -> None:
        self._set(**changes)
        self.effects.append(effect)

    def _put(self, entry: Entry) -> None:
        self._exchange({entry.pod.uid: entry})

    def _forget(self, entry: Entry) -> None:
        """Remove the pod. The state is read anew for the first pod of each burst."""
        self._exchange({entry.pod.uid: None})
        if not self.queue.expected:
            self._set(state=None)

    def _exchange(self, changes: Mapping[PodUid, Entry | None]) -> None:
        parts = self.queue.waiting, self.queue.expected
        waiting, expected = (filter(None, [changes.get(one.pod.uid, one) for one in part]) for part in parts)
        self._set(waiting=tuple(waiting), expected=tuple(expected))

    def _swap(self, entry: Entry, other: Entry) -> Entry:
        """Exchange the places and plans of two planned pods of one shape; return the first as it is then."""
        if entry is other or not (entry.plan and other.plan and same_shape(entry.pod, other.pod)):
            return entry
        moved = replace(entry, plan=other.plan, interrupted=other.interrupted)
        other = replace(other, plan=entry.plan, interrupted=entry.interrupted)
        self._exchange({other.pod.uid: moved, entry.pod.uid: other})
        return moved

    def _note_unused(self, pod: Pod) -> None:
        kept = [(name, one) for name, one in self.queue.unused.items() if self.now < one.until]
        noted = Unused(self.queue.unused_turns(pod, self.now) + 1, self.now + UNUSED_SECONDS)
        self._set(unused=dict(kept[-MAX_NAMESPACES:]) | {pod.namespace: noted})

    def _forget_unused(self, pod: Pod) -> None:
        if pod.namespace in self.queue.unused:
            self._set(unused={name: one for name, one in self.queue.unused.items() if name != pod.namespace})


def _is_as_planned(entry: Entry, masks: Sequence[int]) -> bool:
    """Return whether each mask touches the planned NUMA nodes, as far as the plan names any."""
    turn = entry.plan.turn if entry.plan else Turn()
    return turn.after is None or not turn.mask or all(mask & turn.mask for mask in masks)
