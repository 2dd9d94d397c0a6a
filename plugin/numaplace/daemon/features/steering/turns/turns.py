"""The steering mode with the binding gate, which announces each pod before it is bound.

A pod's turn lasts from the response to the gate until a List shows the pod admitted. ``queue`` plans the
turns, and ``expected`` follows them. No topology is withheld outside turns.
"""

from __future__ import annotations

import asyncio
import math
from contextlib import suppress

from numaplace.api.steering import GateUse
from numaplace.api.turn import TurnResponse
from numaplace.core.model.names import MARKER, PodKey, ResourceName, Strategy
from numaplace.core.model.pod import ContainerKind, Pod, PodOverride
from numaplace.core.steering.arrivals import is_aligned
from numaplace.core.steering.decision import Decided, Reason, Refusal, WithoutSteering, refused
from numaplace.core.steering.preconditions import node_refusal
from numaplace.daemon.features.steering.effects import Granted
from numaplace.daemon.features.steering.mode import Controller, Mode
from numaplace.daemon.features.steering.publisher import UNDELIVERED, NoSetError
from numaplace.daemon.features.steering.turns.expected import ExpectedPods
from numaplace.daemon.features.steering.turns.planner import NO_PREDICTION, Planner, allowed
from numaplace.daemon.features.steering.turns.queue import TurnQueue
from numaplace.daemon.features.steering.turns.report import TurnReport
from numaplace.metrics.labels import SteeringFailure
from numaplace.util.errors import PeerError


class Turns(Mode):
    """Sorts the gate's requests, and passes the kubelet's calls to the expected pods."""

    def __init__(self, controller: Controller) -> None:
        self._controller = controller
        self._context = context = controller.context
        self.report = TurnReport(context.report, context.send_event, clock=context.clock)
        self._planner = Planner(controller)
        self._expected = ExpectedPods(controller, self.report)
        self._queue = TurnQueue(controller, self._expected, self._planner)
        self._decided = refused(Reason.GATE)
        self._unfollowed_at = -math.inf
        self.draining = False

    async def take(self, pod: Pod, *, wait_seconds: float, check: bool) -> TurnResponse:
        """Return the verdict in time. Unless this is a ``check``, an allowed pod's turn has begun."""
        if not check:
            self._planner.contradiction.announced(pod)
            self._expected.binding_failed(pod)
        if response := self._needs_no_turn(pod):
            if not check and not pod.effective_limits.keys().isdisjoint(self._context.resources()):
                self._unfollowed_at = self._context.clock()
            return response
        return await (self._check(pod, wait_seconds) if check else self._queue.take(pod, wait_seconds))

    def _needs_no_turn(self, pod: Pod) -> TurnResponse | None:
        """Return the response if the pod can be neither steered nor rejected, and affects no other plan."""
        snapshot, model = self._context.snapshot, self._planner.model
        if snapshot is not None and model.policy is not None and not is_aligned(pod, model, snapshot):
            return allowed(Refusal(Reason.NOTHING_STEERABLE))
        return None if self._takes_turns else allowed(self._planner.off())

    @property
    def _takes_turns(self) -> bool:
        """Whether any pod can be steered or rejected on this node."""
        controller, settings = self._controller, self._controller.settings
        steers = settings.on and controller.suspension.off(settings) is None
        return steers or controller.probe.model.refuses or settings.choice.strict

    async def _check(self, pod: Pod, wait_seconds: float) -> TurnResponse:
        planner, until_seconds = self._planner, self._context.clock() + wait_seconds
        try:
            async with asyncio.timeout(wait_seconds):
                await self._context.lists.live(timeout_seconds=wait_seconds)
                turn = await planner.plan(pod, planner.listed_state(), until_seconds=until_seconds)
        except (PeerError, TimeoutError):
            return allowed(NO_PREDICTION)
        return planner.rejection(pod, turn, listed=False) or allowed(turn.refusal, turn.mask)

    @property
    def decided(self) -> Decided:
        step = self._expected.step
        return Decided(step.decision) if step is not None and step.decision.steers else self._decided

    @property
    def busy(self) -> bool:
        return self._expected.step is not None

    @property
    def awaited_pods_bound(self) -> bool:
        return self._expected.all_just_bound

    @property
    def gate_use(self) -> GateUse:
        pods = self._context.specs.pods
        marked = (
            key
            for key, pod in pods.items()
            if any(one.kind is ContainerKind.INIT and one.limits.get(MARKER) for one in pod.init_containers)
        )
        return self.report.use(pods, marked=marked, contradiction=self._planner.contradicted())

    def off(self) -> Decided | None:
        choice = self._controller.settings.choice
        strategies = choice.strategies_of(self._context.resources()) or {choice.strategy}
        if strategies <= {Strategy.NONE} and PodOverride.STRATEGY not in choice.pod_overrides:
            return refused(Reason.NO_STRATEGY)
        refusal = node_refusal(self._controller.probe.model)
        return None if refusal is None else refused(refusal.reason, refusal.what)

    async def at_rest(self) -> None:
        self._decided = refused(Reason.GATE)
        self._context.report.in_force(self._decided.decision)

    def listed(self) -> None:
        self._planner.contradiction.follow(self._controller.probe.model, self._context.state)

    def pods_changed(self, *, ended: bool) -> None:
        self._expected.pods_changed()

    def preference_requested(self, resource: ResourceName) -> bool:
        self._expected.preference_requested()
        return not self._expected.is_only_resource(resource)

    def preferred(self, granted: Granted) -> None:
        # The kubelet has made its decision, so it can apply the next list on its way to Allocate.
        if (following := self._expected.withheld_after(granted)) is not None:
            self._controller.publisher.send(following, chosen=dict([granted]), in_call=True)

    async def before_grant(self, granted: Granted) -> None:
        times, expected, clock = self._context.times, self._expected, asyncio.get_running_loop().time
        end = clock() + min(times.hold_seconds, self._controller.settings.deadline_seconds / 2)
        # A pod can be planned after its binding only while the kubelet is still in an earlier step.
        while expected.is_last(granted) and (expected.state is None or self._queue.hurried) and clock() < end:
            expected.changed.set()
            await asyncio.sleep(times.poll_seconds)

    def granted(self, granted: Granted) -> None:
        self.report.grants.pop(granted, None)
        if self._expected or self._takes_turns:
            self._expected.granted(granted)

    async def in_allocate(self, granted: Granted, *, since_seconds: float) -> None:
        publisher, expected = self._controller.publisher, self._expected
        if expected.step is None and self._queue.continues:
            return
        seconds = self._controller.settings.deadline_seconds
        if not await publisher.switch(expected.withheld, seconds, in_allocate=True):
            raise NoSetError(SteeringFailure.UNDELIVERED, UNDELIVERED)

    def interrupt(self, decided: Decided) -> None:
        self._decided = decided
        for refusal in decided.decision.refusals:
            self._expected.interrupt(refusal)

    def without_steering(self, granted: Granted) -> WithoutSteering | None:
        return self.report.grants.get(granted)

    def is_blameless(self, pod: PodKey) -> bool:
        return pod in self._expected.blameless

    async def drain(self) -> None:
        self.draining, times = True, self._context.times
        with suppress(TimeoutError):
            async with asyncio.timeout(times.admission_seconds):
                if self._queue.task is not None:
                    await asyncio.wait([self._queue.task])
                # A pod that needed no turn is not followed.
                await asyncio.sleep(self._unfollowed_at + times.arrival_seconds - self._context.clock())

    def close(self) -> None:
        self._queue.close()
