"""The pods that are on their way to the kubelet, and the topology that each of their admissions needs.

The kubelet admits pods in the order in which their bindings were stored. So the plans form a queue, and the
last Allocate call of each step publishes the topology for the next step. Pods of one shape are
interchangeable: they take their plans in whichever order they arrive.

A pod without a plan may overtake only the pods that are not bound yet, so only those lose their plans. Once
such pods are bound, their order is known, and they are planned if the kubelet is still busy with earlier
steps. Any other surprise publishes true topology for all pods of the queue.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import groupby

from numaplace.core.managers.amounts import is_device
from numaplace.core.model.mask import union_of
from numaplace.core.model.names import MARKER, PodKey, ResourceName, Strategy
from numaplace.core.model.observation import Observation
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld
from numaplace.core.prediction.state import ManagersState
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.arrivals import holders, is_admitted, is_aligned
from numaplace.core.steering.decision import Reason, Refusal, SteeringDecision
from numaplace.core.steering.turn import Grant, Step, Turn, same_shape
from numaplace.daemon.features.steering.effects import Granted
from numaplace.daemon.features.steering.mode import Controller
from numaplace.daemon.features.steering.turns.records import UnusedTurns
from numaplace.daemon.features.steering.turns.report import TurnReport
from numaplace.metrics.labels import TurnEnd
from numaplace.util.recent import Recent

MAX_EXPECTED = 512
LATE_SECONDS = 60.0
"""A bound pod that is overdue may still be admitted for so long."""

UNANNOUNCED = Refusal(Reason.UNANNOUNCED)
_OFF_PLAN = Refusal(Reason.OFF_PLAN)


@dataclass(slots=True, eq=False)
class Plan:
    """A place in the queue, for any pod of the shape of ``pod``. ``allowed``: the gate has its response."""

    pod: Pod
    turn: Turn
    before: ManagersState | None
    allowed: bool = False
    interrupted: Refusal | None = None


@dataclass(slots=True)
class _PendingStep:
    """``withheld`` keeps the earlier sets of resources that the step does not request: that saves lists."""

    plan: Plan
    step: Step
    withheld: Withheld
    grants: list[Grant]


@dataclass(slots=True)
class _Expected:
    """``unplanned`` says why the pod has no plan. Without ``by_gate``, the gate has not announced it.

    ``interrupted`` says why it lost a plan that steered it.
    """

    pod: Pod
    since_seconds: float
    unplanned: Refusal | None = None
    by_gate: bool = True
    bound: bool = False
    listed: bool = False
    interrupted: Refusal | None = None


class ExpectedPods:
    """Follows each pod from the response to the gate until a List shows it, or it is gone or overdue."""

    def __init__(self, controller: Controller, report: TurnReport) -> None:
        self._context = controller.context
        self._probe = controller.probe
        self._publisher = controller.publisher
        self._clock = controller.context.clock
        self._report = report
        self._pods: dict[PodUid, _Expected] = {}
        self._plans: list[Plan] = []
        self._steps: deque[_PendingStep] = deque()
        self._holders: set[PodKey] = set()
        self._listed_holders: frozenset[PodKey] = frozenset()
        self._announced = dict(self._context.announced.pods)
        self._api_lists = self._context.announced.lists
        self._reviewed: Observation | None = None
        self._progress_at = self._clock()
        self._ended_at = Recent[PodUid, float]()
        self.unused = UnusedTurns(self._clock)
        self.blameless = Recent[PodKey, None]()
        """Pods that had true topology, or that the model would reject anyway."""
        self._after_plans: ManagersState | None = None
        self.changed = asyncio.Event()

    def __bool__(self) -> bool:
        return bool(self._pods)

    def __contains__(self, pod: Pod) -> bool:
        return pod.uid in self._pods

    @property
    def state(self) -> ManagersState | None:
        """The managers' state after all expected pods; ``None`` if the model does not know it."""
        return None if any(expected.unplanned for expected in self._pods.values()) else self._after_plans

    @property
    def late(self) -> tuple[Pod, ManagersState] | None:
        """The first bound pod without a plan and the state that it will meet, while a step is ahead of it."""
        if self._after_plans is None or not self._steps:
            return None
        if self._context.announced.dropped and self.unbound is not None:
            return None  # That pod may be bound unseen, and would meet the next plan's topology.
        unplanned = {one.pod.key: one.pod for one in self._pods.values() if one.unplanned and one.bound}
        # The watch has added the pods in the order of their bindings.
        key = next((key for key in self._announced if key in unplanned), None)
        if key is None or key in self._context.state.listed.entries:
            return None
        return unplanned[key], self._after_plans

    @property
    def unbound(self) -> Pod | None:
        """A pod whose binding may not be stored yet. While ``state`` is known, all of them have one shape."""
        return next((expected.pod for expected in self._pods.values() if not expected.bound), None)

    @property
    def all_just_bound(self) -> bool:
        """Whether ``pods_changed`` would find the bindings of all pods that are ``unbound``."""
        announced = self._context.announced.pods
        unbound = [expected.pod for expected in self._pods.values() if not expected.bound]
        return bool(unbound) and all(_is_among(pod, announced) for pod in unbound)

    @property
    def step(self) -> Step | None:
        """The step of the kubelet's next decision."""
        return self._steps[0].step if self._steps else None

    @property
    def withheld(self) -> Withheld:
        """The set for the kubelet's next decision."""
        return self._steps[0].withheld if self._steps else NOTHING_WITHHELD

    def withheld_after(self, granted: Granted) -> Withheld | None:
        """Return the set of the following step, if there is one and this grant completes the current step."""
        return self._steps[1].withheld if len(self._steps) > 1 and self._completes(granted) else None

    def is_last(self, granted: Granted) -> bool:
        """Return whether this grant completes the only step, and more plans can follow."""
        return len(self._steps) == 1 and self._completes(granted) and self._after_plans is not None

    def _completes(self, granted: Granted) -> bool:
        return self._steps[0].grants == [(granted[0], len(granted[1]))]

    def stale_for(self, pod: Pod) -> Withheld:
        """Return the topology that a new pod may find withheld if the kubelet skips pods before it."""
        if not self._steps or same_shape(pod, self._steps[-1].plan.pod):
            return NOTHING_WITHHELD
        sets = [pending.withheld for pending in self._steps]
        return {name: union_of(withheld.get(name, 0) for withheld in sets) for name in set().union(*sets)}

    def is_only_resource(self, resource: ResourceName) -> bool:
        """Return whether the pod under admission is planned for one NUMA node, and has no other devices."""
        if not self._steps:
            return False
        plan = self._steps[0].plan
        devices = {name for name in plan.pod.effective_limits if is_device(name)} - {MARKER}
        return plan.turn.after is not None and devices == {resource} and not plan.pod.claims

    def start(self, state: ManagersState) -> None:
        """Begin a queue on the state of a fresh List."""
        self._after_plans, self._plans = state, []
        self._listed_holders = holders(self._context.snapshot)
        self._holders = set(self._listed_holders)

    def add(self, pod: Pod, turn: Turn, grants: tuple[Grant, ...]) -> Plan:
        """Queue a plan that was made on ``state``, or for ``late``. ``grants`` are its Allocate calls."""
        is_late = self._pods.pop(pod.uid, None) is not None
        plan = Plan(pod, turn, self._after_plans, allowed=is_late)
        withheld = self._steps[-1].withheld if self._steps else self._publisher.withheld
        for step in turn.steps or ([Step("", SteeringDecision(), grants, Strategy.NONE)] if grants else ()):
            requested = {resource for resource, _ in step.grants}
            withheld = {name: mask for name, mask in withheld.items() if name not in requested}
            withheld |= step.decision.withheld
            self._steps.append(_PendingStep(plan, step, withheld, list(step.grants)))
        self._plans.append(plan)
        self._pods[pod.uid] = _Expected(pod, self._clock(), bound=is_late)
        self._holders.add(pod.key)
        self._after_plans = turn.after
        if turn.steers or turn.fragile:
            self.blameless.pop(pod.key, None)
        else:
            self.blameless.put(pod.key, None)
        return plan

    def add_unplanned(self, pod: Pod, why: Refusal, *, by_gate: bool = True) -> None:
        """Expect a pod without a plan, and give it true topology."""
        if pod.uid in self._pods:
            self._remove(self._pods[pod.uid])
        unbound = [one for one in self._pods.values() if not one.bound and one.unplanned is None]
        overtaken, known = self._plans[len(self._plans) - len(unbound) :], self._after_plans
        self._unsteer(overtaken, UNANNOUNCED)
        if known is not None and self._steps and by_gate and len(self._pods) < MAX_EXPECTED:
            # A step is ahead of all these pods, so they can be planned anew.
            self._after_plans = overtaken[0].before if overtaken else known
            self._plans = [plan for plan in self._plans if plan not in overtaken]
            for one, plan in zip(unbound, overtaken, strict=False):
                one.unplanned, one.interrupted = plan.turn.refusal or UNANNOUNCED, plan.interrupted
        for one in unbound:
            self.blameless.put(one.pod.key, None)
        if by_gate:
            self.blameless.put(pod.key, None)
        self._holders.add(pod.key)
        if len(self._pods) < MAX_EXPECTED:
            self._pods[pod.uid] = _Expected(pod, self._clock(), why, by_gate, bound=not by_gate)

    def plan_no_more(self) -> None:
        """Forget the state after the plans, until the next queue starts."""
        self._after_plans = None

    def binding_failed(self, pod: Pod) -> None:
        """End the earlier turn of a pod that the gate announces again."""
        if (expected := self._pods.get(pod.uid)) is not None and not expected.bound:
            self._remove(expected)
            self.unused.note({pod.namespace})

    def interrupt(self, why: Refusal) -> None:
        """Publish true topology for all expected pods."""
        self._unsteer({pending.plan for pending in self._steps}, why)

    def _unsteer(self, plans: Collection[Plan], why: Refusal) -> None:
        for pending in self._steps:
            if pending.plan in plans and pending.plan.turn.steers:
                pending.plan.interrupted = why
        self._steps = deque(pending for pending in self._steps if pending.plan not in plans)
        self.plan_no_more()
        if not self._steps:
            self._publisher.expose_all()
        self.changed.set()

    def _remove(self, expected: _Expected) -> None:
        """Forget a pod that will not be admitted as planned, with the last plan of its shape."""
        del self._pods[expected.pod.uid]
        self.plan_no_more()
        if expected.unplanned is None:
            plan = next(plan for plan in reversed(self._plans) if same_shape(plan.pod, expected.pod))
            # Other shapes follow only a bound pod. Each of them would get its predecessor's topology.
            self._unsteer(self._plans if expected.bound else [plan], _OFF_PLAN)
            self._plans.remove(plan)

    def _lost(self, expected: _Expected, end: TurnEnd) -> None:
        if end is TurnEnd.GONE:
            self._context.node.pod_lost()
        self._remove(expected)
        self._end(expected, end, Turn())

    def _end(self, expected: _Expected, end: TurnEnd, turn: Turn, interrupted: Refusal | None = None) -> None:
        if expected.bound:
            self._ended_at.put(expected.pod.uid, self._clock())
        if expected.by_gate:
            self._report.ended(
                expected.pod, turn, end, interrupted=interrupted, snapshot=self._context.snapshot
            )

    # The kubelet's calls.

    def preference_requested(self) -> None:
        if self._steps and not self._steps[0].plan.allowed:
            self.interrupt(UNANNOUNCED)

    def granted(self, granted: Granted) -> None:
        """Count an Allocate call towards the next step, and check its NUMA nodes against the plan."""
        (resource, ids), state = granted, self._context.state
        self._progress_at = self._clock()
        pending = self._steps[0] if self._steps else None
        if pending is None or not pending.plan.allowed or (resource, len(ids)) not in pending.grants:
            requests = (one.pod.effective_limits for one in self._pods.values() if one.by_gate)
            self._report.allocated(announced=any(resource in limits for limits in requests))
            self.interrupt(UNANNOUNCED)
            return
        self._report.allocated(announced=True)
        devices = state.devices.get(resource, {})
        masks = [devices[id_].mask for id_ in ids if id_ in devices and devices[id_].mask]
        if not _is_as_planned(pending.plan.turn, masks):
            self.interrupt(_OFF_PLAN)
            return
        self._report.granted(granted, pending.step, state)
        pending.grants.remove((resource, len(ids)))
        if not pending.grants:
            self._steps.popleft()
            self.changed.set()

    # The API server and PodResources.

    def pods_changed(self) -> None:
        before, self._announced = self._announced, dict(self._context.announced.pods)
        lists, self._api_lists = self._api_lists, self._context.announced.lists
        if lists != self._api_lists and self.state is None:
            # Only the watch shows the order of the pods without a plan.
            self.plan_no_more()
        if self._pods or self.state is not None:
            # First, because a pod without a turn may be ahead of the pods that were bound at the same time.
            self.notice_other_pods()
        for key in self._announced.keys() - before.keys():
            if self.unused.count(key[0]) and self._is_aligned(self._announced[key]):
                self.unused.forget(key[0])
        if not self._holders.isdisjoint(before.keys() - self._announced.keys()):
            self.plan_no_more()
        for expected in list(self._pods.values()):
            if _is_among(expected.pod, self._announced):
                expected.bound = True
            elif (known := before.get(expected.pod.key)) is not None and known.uid == expected.pod.uid:
                self._lost(expected, TurnEnd.GONE)
        self.changed.set()

    def notice_other_pods(self) -> None:
        """Expect the aligned pods that were bound to the node without a turn, and are not admitted yet."""
        for pod in self._coming():
            if pod.uid not in self._ended_at:
                self.add_unplanned(pod, UNANNOUNCED, by_gate=False)

    def has_late_pods(self) -> bool:
        """Return whether a bound pod is overdue, so that the kubelet may admit it at any moment."""
        since = self._clock() - LATE_SECONDS
        return any(self._ended_at.get(pod.uid, since) > since for pod in self._coming())

    def _coming(self) -> list[Pod]:
        model, snapshot = self._probe.model, self._context.snapshot
        others = (pod for pod in self._context.state.coming(self._context.specs) if pod not in self)
        return [
            pod
            for pod in others
            if snapshot and self._is_aligned(pod) and not is_admitted(pod, model, snapshot)
        ]

    def _is_aligned(self, pod: Pod) -> bool:
        snapshot = self._context.snapshot
        return snapshot is not None and is_aligned(pod, self._probe.model, snapshot)

    def review(self) -> None:
        """End the turns of pods that the latest List shows admitted, and of overdue pods."""
        seen = self._context.state.observation
        if seen is not self._reviewed and self._pods and (snapshot := self._context.snapshot) is not None:
            self._reviewed = seen
            self._review_list(snapshot)
        overdue = [
            expected for expected in self._pods.values() if self._clock() >= self._due_seconds(expected)
        ]
        for expected in overdue:
            self._lost(expected, TurnEnd.OVERDUE)
        self.unused.note({expected.pod.namespace for expected in overdue if not expected.bound})
        if not self._pods and self._steps:
            self.interrupt(_OFF_PLAN)

    def _due_seconds(self, expected: _Expected) -> float:
        """Return when the pod is overdue. In the kubelet's backlog, time runs from the last progress."""
        times, pods = self._context.times, self._context.pods
        arrived = expected.listed or (expected.bound and expected.by_gate)
        limit = times.admission_seconds if arrived else times.arrival_seconds
        due = max(expected.since_seconds, self._progress_at) + limit
        if not expected.bound and pods is not None and pods.watching:
            # The watch lags in a burst, but a stream of other pods must not keep an unused turn open.
            return min(due, expected.since_seconds + times.admission_seconds)
        return due

    def _review_list(self, snapshot: Snapshot) -> None:
        entries, model = self._context.state.listed.entries, self._probe.model
        before, self._listed_holders = self._listed_holders, holders(snapshot)
        if not before <= self._listed_holders:
            self.plan_no_more()
        if not self._listed_holders <= self._holders:
            self._holders |= self._listed_holders
            self.interrupt(UNANNOUNCED)
        for expected in list(self._pods.values()):
            if expected.pod.key not in entries:
                if expected.listed:
                    self._lost(expected, TurnEnd.GONE)
                continue
            expected.bound = expected.listed = True
            if is_admitted(expected.pod, model, snapshot):
                self._admitted(expected, snapshot)

    def _admitted(self, expected: _Expected, snapshot: Snapshot) -> None:
        """Compare the pod's NUMA nodes with the plans of its shape."""
        pod, self._progress_at = expected.pod, self._clock()
        del self._pods[pod.uid]
        self.unused.forget(pod.namespace)
        if expected.unplanned is not None:
            self.plan_no_more()
            self._end(expected, TurnEnd.ADMITTED, Turn(refusal=expected.unplanned), expected.interrupted)
            return
        listed = (container for use in snapshot.pods if use.key == pod.key for container in use.containers)
        masks = [mask for container in listed if (mask := snapshot.container_mask(container))]
        # Plans behind another shape are for pods that were bound later.
        runs = groupby(self._plans, lambda plan: same_shape(plan.pod, pod))
        plans = next(list(run) for same, run in runs if same)
        plan = next((plan for plan in plans if _is_as_planned(plan.turn, masks)), None)
        if plan is None:
            self.interrupt(_OFF_PLAN)
            plan = plans[0]
            if plan.turn.steps:
                plan.interrupted = plan.interrupted or _OFF_PLAN
        self._plans.remove(plan)
        self._end(expected, TurnEnd.ADMITTED, plan.turn, plan.interrupted)


def _is_among(pod: Pod, pods: Mapping[PodKey, Pod]) -> bool:
    return (known := pods.get(pod.key)) is not None and known.uid == pod.uid


def _is_as_planned(turn: Turn, masks: Collection[int]) -> bool:
    """Return whether each mask touches the planned NUMA nodes, as far as the plan names any."""
    return turn.after is None or not turn.mask or all(mask & turn.mask for mask in masks)
