"""Plans the admission of a pod that the binding gate has announced, and derives the verdict.

The *binding gate* is the webhook that announces a pod to its node's daemon before the pod is bound. The
*verdict* is the daemon's response: whether the pod may be bound. ``core.steering.turn`` makes the plan. This
module supplies its inputs and its deadline.
"""

import asyncio
import time
from dataclasses import replace
from functools import partial
from itertools import count

from numaplace.api.turn import TurnResponse, Verdict
from numaplace.core.managers.admission import UNEXPECTED_ADMISSION_ERROR
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import NO_IDS, IdsByResource
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.predict import NOTHING_WITHHELD, Withheld
from numaplace.core.prediction.state import NOT_KNOWN, ManagersState, StateUnknown
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.known_state import known_state
from numaplace.core.steering.precedent import Allocations
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.advance import OUT_OF_TIME
from numaplace.core.steering.rehearsal import Rehearsal
from numaplace.core.steering.text import turn_clause
from numaplace.core.steering.turn import Turn, grants_of, plan_turn
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.suspension import Suspension
from numaplace.daemon.features.steering.turns.contradiction import Contradiction
from numaplace.daemon.features.steering.turns.precedents import Precedents
from numaplace.util.threads import in_thread

ON_LOOP_CPU_SECONDS = 0.005
"""The CPU time that planning may take on the event loop. A slower plan starts again in a thread.

Most plans take 2 ms, and starting a thread on a busy node takes longer than that.
"""


class Planner:
    """Plans one pod at a time."""

    def __init__(self, context: SteeringContext, suspension: Suspension) -> None:
        self._context, self._suspension = context, suspension
        self._planning = asyncio.Lock()
        self._numbers = count()
        self.contradiction = Contradiction(context)
        self.precedents = Precedents(context, self._allocations)

    @property
    def takes_turns(self) -> bool:
        """Whether any pod can be steered or rejected on this node."""
        context = self._context
        return self._suspension.may_steer or context.probe.model.refuses or context.settings.choice.strict

    def off(self) -> Refusal | None:
        """Return why no pod is steered now."""
        return self._suspension.why() if self._context.settings.on else Refusal(Reason.OFF)

    async def read_checkpoint_if_old(self) -> None:
        if self._suspension.may_steer:
            await self._suspension.read_if_old()

    def listed_state(self) -> ManagersState | StateUnknown:
        """Return the state of the kubelet's resource managers according to the latest PodResources List."""
        context = self._context
        if self._suspension.untested():
            return NOT_KNOWN
        unlisted, started = self._unlisted(), context.kubelet_started_seconds()
        return known_state(
            context.model, context.snapshot, specs=context.specs, unlisted=unlisted, started_seconds=started
        )

    def _allocations(self) -> Allocations | None:
        context = self._context
        if (snapshot := context.snapshot) is None:
            return None
        started = context.kubelet_started_seconds()
        return Allocations.of(context.model, snapshot, specs=context.specs, started_seconds=started)

    def _unlisted(self) -> IdsByResource:
        """Return the devices that may still be in use at the next admission, although List omits them."""
        state = self._context.state
        released = self._suspension.released() if state.unlisted else {}
        # A List that was requested just before an Allocate call may already show that call's devices,
        # although ``core.state.ledger`` still counts them as not listed yet.
        listed, granted = state.listed.devices.held, state.ledger.in_flight()
        unlisted = {}
        for name, ids in state.unlisted_or_in_flight().items():
            free = released.get(name, NO_IDS) - granted.get(name, NO_IDS)
            unlisted[name] = ids - listed.get(name, NO_IDS) - free
        return unlisted

    def rehearsal(self) -> Rehearsal | None:
        """Return a predictor of admissions, based on the latest List; ``None`` if the state is unknown."""
        state, clock = self.listed_state(), self._context.clock
        if isinstance(state, StateUnknown):
            return None
        until_seconds, choice = clock() + self._context.times.plan_seconds, self._context.settings.choice
        return Rehearsal(
            self._context.model, state, choice, off=self.off(), should_stop=lambda: clock() > until_seconds
        )

    async def plan(
        self,
        pod: Pod,
        state: ManagersState | StateUnknown,
        *,
        until_seconds: float,
        stale: Withheld = NOTHING_WITHHELD,
    ) -> Turn:
        """Return the plan. Planning stops after ``plan_seconds``, or at ``until_seconds`` if earlier.

        ``stale`` has the NUMA nodes whose devices are still published without topology for earlier pods.
        """
        model, choice = self._context.model, self._context.settings.choice
        # Plan under a new UID. The state may already contain this pod's real UID: the pod may have been
        # planned before, and another pod with the same requests may have taken over that plan.
        pod = replace(pod, uid=PodUid(f"plan-{next(self._numbers)}"))
        plan = partial(plan_turn, model, state, pod, settings=choice, off=self.off(), stale=stale)
        turn = Turn(refusal=OUT_OF_TIME)
        if _merges_quickly(model):
            async with self._planning:
                limit = time.thread_time() + ON_LOOP_CPU_SECONDS
                turn = plan(should_stop=lambda: time.thread_time() > limit)
                # Yield, so that each iteration of the event loop runs at most one plan.
                await asyncio.sleep(0)
        if turn.refusal == OUT_OF_TIME:
            clock = self._context.clock
            await self._planning.acquire()
            until_seconds = min(until_seconds, clock() + self._context.times.plan_seconds)
            planned = in_thread(partial(plan, should_stop=lambda: clock() > until_seconds), name="turn")
            planned.add_done_callback(lambda _: self._planning.release())
            turn = await asyncio.shield(planned)
        if turn.rejected and self.contradiction.check():
            return Turn(refusal=Refusal(Reason.CONTRADICTED))
        return turn

    def denial(self, pod: Pod, turn: Turn) -> m.Denial | None:
        """Return the reason and the cause if the pod should be denied. ``turn`` is its plan."""
        if turn.rejected and turn.prediction is not None:
            return turn.prediction.reason, turn.prediction.cause
        if denial := self._by_precedent(pod, turn):
            return denial
        # A strict placement.policy rejects in GetPreferredAllocation, so it only affects pods that request
        # a resource that numaplace publishes.
        if grants_of(pod.in_order, self._context.probe.model) and (cause := self._context.rejection(pod)):
            return UNEXPECTED_ADMISSION_ERROR, cause
        return None

    def _by_precedent(self, pod: Pod, turn: Turn) -> m.Denial | None:
        # A *precedent* is an equal pod that the kubelet has just rejected (``core.steering.precedent``). It
        # counts even if the state is unknown: the rejected pod's own devices often make it so. Ignore it if
        # the model may be wrong, because the kubelet's state may then have changed unseen.
        denial = self.precedents.denial(pod, turn)
        return None if denial and (self._suspension.untested() or self.contradiction.check()) else denial


def _merges_quickly(model: KubeletModel) -> bool:
    """Return whether the model merges a container's topology hints within a few milliseconds.

    A merge cannot be interrupted, so a slow merge must not run on the event loop.
    """
    return len(model.topology.nodes) <= (8 if model.policy is PolicyName.SINGLE_NUMA_NODE else 4)


def response_of(verdict: m.Verdict) -> TurnResponse:
    if verdict.denial:
        return TurnResponse(Verdict.REJECT, reason=verdict.denial[0], cause=verdict.denial[1])
    if verdict.busy:
        return TurnResponse(
            Verdict.BUSY, reason=Verdict.BUSY, cause="other pods are being admitted on the node"
        )
    refusal, nodes = verdict.turn.refusal, nodes_of(verdict.turn.mask)
    if refusal is None:
        return TurnResponse(steered=verdict.turn.steers, numa_nodes=nodes)
    return TurnResponse(reason=refusal.reason.value, cause=turn_clause(refusal), numa_nodes=nodes)
