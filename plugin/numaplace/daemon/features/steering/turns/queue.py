"""Plans the pods that the gate announces, each on the model's state after the pod before it.

A pod is allowed without waiting for earlier admissions, so the kubelet's own queue never runs empty. Only the
order has to be certain: pods of one shape are allowed together, and another shape waits until the API server
shows those bound. If the state after the expected pods is unknown, the next plan waits for them and for a
List. A pod that runs out of time passes as busy, and may still be planned after its binding.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from numaplace.api.turn import TurnResponse, Verdict
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.state import ManagersState, StateUnknown
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.turn import Turn, grants_of, same_shape
from numaplace.daemon.features.steering.mode import Controller
from numaplace.daemon.features.steering.publisher import UNDELIVERED
from numaplace.daemon.features.steering.turns.expected import UNANNOUNCED, ExpectedPods
from numaplace.daemon.features.steering.turns.planner import NO_PREDICTION, OUT_OF_TIME, Planner, allowed
from numaplace.daemon.features.steering.turns.records import MAX_UNUSED_TURNS
from numaplace.metrics.labels import SteeringFailure
from numaplace.util.errors import PeerError
from numaplace.util.recent import Recent

MAX_WAITING = 256
MAX_WAITING_PER_NAMESPACE = 128
QUEUE_SHARE = 0.9
"""The part of a request's time in which its turn has to start. The rest is for publishing true topology."""
HURRY_SHARE = 0.8
"""After this part of their time, requests of different shapes no longer wait for each other's bindings."""

_NO_TURN = allowed(Refusal(Reason.UNUSED_TURNS))
_BUSY = TurnResponse(Verdict.BUSY, reason=Verdict.BUSY, cause="other pods are being admitted on the node")


@dataclass(slots=True, eq=False)
class _Request:
    """A request that waits for its response. While ``blocked`` returns true, a new plan would be in vain."""

    pod: Pod
    since_seconds: float
    until_seconds: float
    response: asyncio.Future[TurnResponse] = field(default_factory=asyncio.Future)
    blocked: Callable[[], bool] = lambda: False

    def after(self, share: float) -> float:
        return self.since_seconds + share * (self.until_seconds - self.since_seconds)


class TurnQueue:
    """Runs one task while requests wait or pods are expected."""

    def __init__(self, controller: Controller, expected: ExpectedPods, planner: Planner) -> None:
        self._controller = controller
        self._context = controller.context
        self._times = controller.context.times
        self._clock = controller.context.clock
        self._publisher = controller.publisher
        self._expected = expected
        self._planner = planner
        self._requests: list[_Request] = []
        self._shape_since = self._clock()
        self._rejected_at = Recent[str, float]()
        self.task: asyncio.Task[None] | None = None

    @property
    def continues(self) -> bool:
        """Whether another plan is about to follow, which makes true topology in between needless."""
        return self._expected.state is not None and bool(self._waiting())

    @property
    def hurried(self) -> list[_Request]:
        """The requests that are about to run out of time, unless they can be allowed together."""
        now = self._clock()
        found = [one for one in self._waiting() if now >= one.after(HURRY_SHARE) and not one.blocked()]
        found = [one for one in found if not self._gets_no_turn(one.pod)]
        return [] if all(same_shape(one.pod, found[0].pod) for one in found) else found

    def _gets_no_turn(self, pod: Pod) -> bool:
        """Return whether the pod's namespace has left too many turns unused. Such a pod changes no plan."""
        return self._expected.unused.count(pod.namespace) >= MAX_UNUSED_TURNS

    async def take(self, pod: Pod, wait_seconds: float) -> TurnResponse:
        """Return the verdict in time. After ``busy`` or a cancellation, the pod gets true topology."""
        response = await self._queued(pod, wait_seconds * QUEUE_SHARE)
        if response is None:
            response = _NO_TURN if self._gets_no_turn(pod) else _BUSY
            self._passes(pod, OUT_OF_TIME)
        if response in (_NO_TURN, _BUSY):
            await self._publisher.settled(wait_seconds * (1 - QUEUE_SHARE))
        return response

    async def _queued(self, pod: Pod, seconds: float) -> TurnResponse | None:
        """Return the response, or ``None`` if the queue is full or too slow."""
        neighbors = sum(other.pod.namespace == pod.namespace for other in self._requests)
        if len(self._requests) >= MAX_WAITING or neighbors >= MAX_WAITING_PER_NAMESPACE:
            return None
        now = self._clock()
        self._requests.append(request := _Request(pod, now, now + seconds))
        self._wake()
        try:
            async with asyncio.timeout(seconds):
                return await request.response
        except TimeoutError:
            return None
        except asyncio.CancelledError:
            self._passes(pod, NO_PREDICTION)
            raise
        finally:
            self._requests.remove(request)

    def _passes(self, pod: Pod, why: Refusal) -> TurnResponse:
        """Allow a pod without a plan."""
        if not self._gets_no_turn(pod):
            self._expected.add_unplanned(pod, why)
            self._wake()
        return allowed(why)

    def close(self) -> None:
        for request in self._waiting():
            request.response.set_result(allowed(NO_PREDICTION))
        if self.task is not None:
            self.task.cancel()
            self.task = None

    def _wake(self) -> None:
        self._expected.changed.set()
        if self.task is None or self.task.done():
            self.task = asyncio.create_task(self._run(), name="turns")

    async def _run(self) -> None:
        expected = self._expected
        try:
            while True:
                expected.changed.clear()
                expected.review()
                if expected.step is not None and expected.unbound is None and expected.state is not None:
                    # Behind a bound pod's step they can be planned late. At their deadline it may be gone.
                    for busy in self.hurried:
                        self._passes(busy.pod, OUT_OF_TIME)
                        busy.response.set_result(_BUSY)
                if (request := self._next()) is not None:
                    await self._serve(request)
                elif (late := expected.late) is not None:
                    await self._plan_late(*late)
                elif expected:
                    await self._wait()
                else:
                    return
        except Exception as exc:  # noqa: BLE001 - waiting requests pass at their deadlines
            self._controller.failed(SteeringFailure.ERROR, repr(exc), exc)
        finally:
            expected.interrupt(NO_PREDICTION)

    def _waiting(self) -> list[_Request]:
        return [request for request in self._requests if not request.response.done()]

    def _next(self) -> _Request | None:
        """Return the request that can be planned now."""
        expected, waiting = self._expected, []
        for request in sorted(self._waiting(), key=self._rank):
            if not self._gets_no_turn(request.pod):
                waiting.append(request)
            elif expected.step is None:
                self._publisher.expose_all()
                request.response.set_result(_NO_TURN)
        if not waiting or (expected and expected.state is None):
            return None
        if (unbound := expected.unbound) is None:
            self._shape_since = self._clock()
            return None if waiting[0].blocked() else waiting[0]
        # Requests that came after their shape had begun do not overtake other shapes.
        for position, request in enumerate(waiting):
            may_go = position == 0 or request.since_seconds <= self._shape_since
            if may_go and same_shape(request.pod, unbound) and not request.blocked():
                return request
        return None

    def _rank(self, request: _Request) -> tuple[int, bool]:
        """Rank a namespace lower after an unused turn, or after a rejection while this request waited."""
        namespace = request.pod.namespace
        rejected = self._rejected_at.get(namespace, -math.inf) >= request.since_seconds
        return self._expected.unused.count(namespace), rejected

    async def _wait(self) -> None:
        """Wait for a change. The kubelet limits the rate of Lists, so poll fast only for a request."""
        expected, times, pods = self._expected, self._times, self._context.pods
        if expected.step is None and not self.continues:
            self._publisher.expose_all()
        arriving = expected.unbound is not None and pods is not None and pods.watching
        in_a_hurry = self._waiting() and expected.step is None and not arriving
        pause = times.poll_seconds if in_a_hurry else times.slow_poll_seconds
        seen = self._context.state.observation
        age = pause if seen is None else self._clock() - seen.taken_at_seconds
        try:
            async with asyncio.timeout(max(pause - age, times.poll_seconds)):
                await expected.changed.wait()
        except TimeoutError:
            with suppress(PeerError):
                await self._context.lists.live(timeout_seconds=times.arrival_seconds)

    async def _serve(self, request: _Request) -> None:
        expected, pod = self._expected, request.pod
        if pod in expected:
            request.response.set_result(allowed(None))
            return
        if not expected and not await self._start(request):
            return
        state = expected.state
        if state is None:
            return
        turn = await self._planner.plan(
            pod, state, until_seconds=request.until_seconds, stale=expected.stale_for(pod)
        )
        if request.response.done() or expected.state is not state:
            return
        if turn.rejected and self._may_fit_yet(request):
            request.blocked = lambda: self._may_fit_yet(request)
        elif response := self._planner.rejection(pod, turn, listed=not expected):
            expected.blameless.put(pod.key, None)
            self._rejected_at.put(pod.namespace, self._clock())
            request.response.set_result(response)
        elif turn.fragile and self._may_outwait_steps(request):
            request.blocked = lambda: self._may_outwait_steps(request)
        elif pod.key in self._context.state.listed.entries:
            # A List cannot tell the pod from its predecessor of the same name.
            if expected:
                request.blocked = lambda: bool(expected)
            else:
                request.response.set_result(self._passes(pod, UNANNOUNCED))
        else:
            await self._allow(request, turn)

    async def _plan_late(self, pod: Pod, state: ManagersState) -> None:
        expected = self._expected
        turn = await self._planner.plan(pod, state, until_seconds=math.inf, stale=expected.stale_for(pod))
        if (late := expected.late) is None or late[0] is not pod or late[1] is not state:
            return
        if turn.after is None or self._planner.rejection(pod, turn, listed=False):
            expected.plan_no_more()
        else:
            expected.add(pod, turn, grants_of(pod.in_order, self._planner.model))

    async def _start(self, request: _Request) -> bool:
        """Begin a queue on a fresh List. With an unknown state, respond to all requests and return False."""
        context, seen = self._context, self._context.state.observation
        oldest = max(request.since_seconds, self._clock() - self._times.fresh_seconds)
        try:
            if seen is None or seen.taken_at_seconds < oldest:
                await context.lists.live(timeout_seconds=self._times.list_seconds)
            state = self._planner.listed_state()
        except PeerError:
            state = StateUnknown("PodResources does not respond")
        self._expected.notice_other_pods()
        if self._expected:
            return False
        if self._expected.has_late_pods():
            state = StateUnknown("the kubelet has not admitted earlier pods yet")
        if not isinstance(state, StateUnknown):
            self._expected.start(state)
            return True
        why = self._planner.off() or Refusal(Reason.STATE_UNKNOWN, what=state.what)
        for waiting in self._waiting():
            rejection = self._planner.rejection(waiting.pod, Turn(), listed=True)
            waiting.response.set_result(rejection or self._passes(waiting.pod, why))
        return False

    def _may_fit_yet(self, request: _Request) -> bool:
        """Return whether a pod in the way may never be bound, or may have ended since the last List."""
        seen = self._context.state.observation
        stale = seen is not None and seen.taken_at_seconds < request.since_seconds
        return bool(self._expected) and (stale or self._expected.unbound is not None)

    def _may_outwait_steps(self, request: _Request) -> bool:
        """Return whether a fragile pod still waits for the earlier admissions: for half of its time.

        A pod that runs out of time is bound behind the same steps, so a longer wait only costs it its plan.
        """
        return self._expected.step is not None and self._clock() < request.after(0.5)

    async def _allow(self, request: _Request, turn: Turn) -> None:
        expected, pod = self._expected, request.pod
        is_next = expected.step is None
        plan = expected.add(pod, turn, grants_of(pod.in_order, self._planner.model))
        if is_next and not await self._publisher.switch(expected.withheld, self._times.at_rest_seconds):
            self._controller.failed(SteeringFailure.UNDELIVERED, UNDELIVERED)
        if request.response.done():
            return
        plan.allowed = True
        if plan.interrupted is not None:
            request.response.set_result(allowed(plan.interrupted))
        elif turn.steers:
            request.response.set_result(TurnResponse(steered=True, numa_nodes=nodes_of(turn.mask)))
        else:
            request.response.set_result(allowed(turn.refusal, turn.mask))
