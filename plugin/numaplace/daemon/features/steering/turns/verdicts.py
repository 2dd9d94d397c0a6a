"""Decides on the binding gate's requests, and queues the pods that need a turn.

A *verdict* tells the gate whether a pod may be bound. ``core.steering`` defines *binding gate* and *turn*.
"""

import asyncio
import math
from contextlib import suppress
from dataclasses import replace

from numaplace.api.turn import TurnResponse
from numaplace.core.model.pod import Pod
from numaplace.core.steering.arrivals import is_aligned
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.advance import NO_PREDICTION, OUT_OF_TIME
from numaplace.core.steering.turn import Turn
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.publisher import Publisher
from numaplace.daemon.features.steering.turns.planner import Planner, response_of
from numaplace.daemon.features.steering.turns.report import TurnReport
from numaplace.daemon.features.steering.turns.shell import Shell
from numaplace.util.errors import PeerError

QUEUE_SHARE = 0.9
"""A pod's turn must start within this fraction of the time limit of the gate's request.

The rest of the time is left for publishing all topology again if no turn could start.
"""

AHEAD_SHARE = 0.5
"""The fraction of a request's time limit that ``Verdicts._denial_ahead_of_queue`` may use."""

_NO_TURNS = Refusal(Reason.UNUSED_TURNS)


class Verdicts:
    """Responds to each request within its time limit. ``draining`` is true once the daemon begins to stop."""

    def __init__(
        self,
        context: SteeringContext,
        publisher: Publisher,
        planner: Planner,
        shell: Shell,
        report: TurnReport,
    ) -> None:
        self._context, self._publisher = context, publisher
        self._planner, self._shell, self._report = planner, shell, report
        self._unfollowed_at = -math.inf
        self.draining = False

    async def take(self, pod: Pod, *, wait_seconds: float, check: bool) -> TurnResponse:
        """Return the verdict within ``wait_seconds``.

        If the pod is allowed, its turn has begun. If ``check`` is true, the verdict is only predicted, and no
        turn begins.
        """
        if not check:
            self._planner.contradiction.announced(pod)
        if unsteered := self._needs_no_turn(pod):
            if not check and not pod.effective_limits.keys().isdisjoint(self._context.resources()):
                self._unfollowed_at = self._context.clock()
                self._report.missed.announced(pod, unsteered.refusal)
            return response_of(m.Verdict(unsteered))
        if check:
            return response_of(await self._check(pod, wait_seconds))
        until_seconds = self._context.clock() + wait_seconds
        self._planner.precedents.announced(pod)
        verdict = await self._denial_ahead_of_queue(pod, wait_seconds * AHEAD_SHARE)
        verdict = verdict or await self._queued(pod, max(until_seconds - self._context.clock(), 0.0))
        # Any other pod is expected by the queue, and misses its turn only by being overdue.
        self._report.missed.announced(pod, _NO_TURNS if verdict.turn.refusal == _NO_TURNS else OUT_OF_TIME)
        return response_of(verdict)

    async def _denial_ahead_of_queue(self, pod: Pod, seconds: float) -> m.Verdict | None:
        """Return a denial for a pod that has a precedent, without letting the pod wait in the queue.

        A *precedent* is a pod with the same requests that the kubelet has recently rejected (``precedents``).
        If other pods are ahead in the queue, this method checks the pod against a new PodResources List. It
        returns ``None`` if the pod has to be queued as usual.

        Without this check, the wait in the queue could time out on a slow node, and the pod would be bound
        without a prediction. The kubelet would reject the pod. Its replacement would queue behind it and time
        out too, and so on without end.
        """
        queue = self._shell.queue
        if not queue.expected or queue.find(pod) or not self._planner.precedents.has_one_for(pod):
            return None
        verdict = await self._check(pod, seconds)
        if verdict.denial is None:
            return None
        self._shell.send(m.DeniedAhead(pod))
        return verdict

    def _needs_no_turn(self, pod: Pod) -> Turn | None:
        """Return a plan without steps if the pod can bypass the queue, and otherwise ``None``.

        A pod can bypass the queue if it can be neither steered nor rejected, and affects no other pod's plan.
        """
        snapshot, model = self._context.snapshot, self._context.model
        if snapshot is not None and model.policy is not None and not is_aligned(pod, model, snapshot):
            return Turn(refusal=Refusal(Reason.NOTHING_STEERABLE))
        return None if self._planner.takes_turns else Turn(refusal=self._planner.off())

    async def _queued(self, pod: Pod, wait_seconds: float) -> m.Verdict:
        shell, pods = self._shell, self._context.pods
        response = shell.responses.setdefault(pod.uid, asyncio.Future())
        until = self._context.clock() + wait_seconds * QUEUE_SHARE
        shell.send(m.Requested(pod, until, watching=pods is not None and pods.watching))
        try:
            verdict = await asyncio.shield(response)
        except asyncio.CancelledError:
            shell.send(m.Dropped(pod))
            raise
        if verdict.busy or verdict.turn.refusal == _NO_TURNS:
            await self._publisher.settled(wait_seconds * (1 - QUEUE_SHARE))
        return verdict

    async def _check(self, pod: Pod, wait_seconds: float) -> m.Verdict:
        planner, until_seconds = self._planner, self._context.clock() + wait_seconds
        try:
            async with asyncio.timeout(wait_seconds):
                await self._context.lists.live(timeout_seconds=wait_seconds)
                state = planner.listed_state()
                turn = await planner.plan(pod, state, until_seconds=until_seconds)
        except PeerError, TimeoutError:
            return m.Verdict(Turn(refusal=NO_PREDICTION))
        return m.Verdict(replace(turn, steps=()), planner.denial(pod, turn))

    async def drain(self) -> None:
        """Wait for the pods that the kubelet would reject if the daemon exited now."""
        self.draining, times, shell = True, self._context.times, self._shell
        with suppress(TimeoutError):
            async with asyncio.timeout(times.admission_seconds):
                await shell.changed.until(lambda: not shell.queue.has_pods or None)
                # The queue does not track a pod that needed no turn, so give the last of those pods time to
                # reach the kubelet.
                await asyncio.sleep(self._unfollowed_at + times.arrival_seconds - self._context.clock())
