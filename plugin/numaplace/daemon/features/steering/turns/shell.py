"""Runs the queue of turns: turns the node's news into events, carries out the effects, and publishes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from math import inf

from numaplace.adapters.kubelet.signals import Signal
from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.state import StateUnknown
from numaplace.core.steering.arrivals import holders, is_admitted, is_aligned
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.advance import NO_PREDICTION, advance
from numaplace.core.steering.queue.value import MakePlan, Phase, Queue
from numaplace.core.steering.turn import Step, Turn, grants_of
from numaplace.daemon.features.steering.effects import Granted
from numaplace.daemon.features.steering.mode import Controller
from numaplace.daemon.features.steering.publisher import UNDELIVERED
from numaplace.daemon.features.steering.turns.planner import Planner
from numaplace.daemon.features.steering.turns.report import TurnReport
from numaplace.metrics.labels import SteeringFailure, TurnEnd
from numaplace.util.errors import PeerError
from numaplace.util.recent import Recent

LATE_SECONDS = 60.0
"""A bound pod that is overdue may still be admitted for so long."""
LOOKUPS_AT_ONCE = 4


class Shell:
    """``responses`` are those of the waiting requests. ``blameless`` are pods that have left the queue."""

    def __init__(self, controller: Controller, planner: Planner, report: TurnReport) -> None:
        self._controller, self._planner, self._report = controller, planner, report
        self._context = controller.context
        times = self._context.times
        polls = times.least_pause_seconds, times.slow_poll_seconds
        self.queue = self._empty = Queue(times.arrival_seconds, times.admission_seconds, polls)
        self.changed = Signal()
        self.responses: dict[PodUid, asyncio.Future[m.Verdict]] = {}
        self.blameless = Recent[PodKey, bool]()
        self._ended_at = Recent[PodUid, float]()
        self._gone_until: dict[ResourceName, float] = {}
        self._announced, self._lists = dict(self._context.announced.pods), self._context.announced.lists
        self._reviewed: object = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None

    def send(self, event: m.Event, call: Granted | None = None) -> None:
        """Apply the latest List and the event. ``call`` has the devices of the kubelet's open call."""
        try:
            # The kubelet does not wait for a List's review, and a refusal must not wait for it.
            if not call and not isinstance(event, Refusal) and (listed := self._listed()):
                self._advance(listed, None)
            self._advance(event, call)
        except Exception as exc:  # noqa: BLE001 - no pod may wait for a bug
            self._failed(exc)

    def _advance(self, event: m.Event, call: Granted | None) -> None:
        now, publisher = self._context.clock(), self._controller.publisher
        self.queue, effects = advance(self.queue, event, now)
        if self.queue.withheld != publisher.withheld:
            publisher.send(self.queue.withheld, chosen=dict([call] if call else []), in_call=bool(call))
        for effect in effects:
            if isinstance(effect, m.Respond):
                self._respond(*effect)
            elif isinstance(effect, m.Ended):
                self._ended(effect)
            elif not isinstance(effect, Step):
                self._tasks.add(task := asyncio.create_task(self._run(effect), name="turns"))
                task.add_done_callback(self._tasks.discard)
            elif call:
                self._report.granted(call, effect)
        if self._timer is not None:
            self._timer.cancel()
        if (due := self.queue.next_deadline(now)) < inf:
            self._timer = asyncio.get_running_loop().call_later(due - now, self.send, None)
        self.changed.notify()

    def granted(self, resource: ResourceName) -> None:
        """Note an Allocate call. The kubelet may still admit a pod that the API server has just deleted."""
        if self._context.clock() < self._gone_until.get(resource, -inf):
            self._context.node.pod_lost()

    def close(self) -> None:
        """Allow the waiting pods, and forget all."""
        while self.responses:
            self.responses.popitem()[1].set_result(m.Verdict(Turn(refusal=NO_PREDICTION)))
        for task in self._tasks:
            task.cancel()
        self.queue = self._empty
        self._advance(None, None)

    def _failed(self, exc: Exception) -> None:
        self.close()
        self._controller.failed(SteeringFailure.ERROR, repr(exc), exc)

    # Effects.

    def _respond(self, pod: Pod, verdict: m.Verdict) -> None:
        self.blameless.put(pod.key, verdict.denial is not None)
        if verdict.denial and verdict.turn.rejected and not self.queue.expected:
            self._planner.contradiction.rejected(pod)
        if response := self.responses.pop(pod.uid, None):
            response.set_result(verdict)

    def _ended(self, ended: m.Ended) -> None:
        entry, end = ended.entry, TurnEnd(ended.end)
        self.blameless.put(entry.pod.key, entry.blameless)
        if entry.phase >= Phase.BOUND:
            self._ended_at.put(entry.pod.uid, self._context.clock() if end is TurnEnd.OVERDUE else -inf)
        if end is TurnEnd.GONE:
            until = self._context.clock() + self._context.times.admission_seconds
            for resource in entry.pod.effective_limits.keys() & self._context.resources():
                self._gone_until[resource] = until
            if entry.phase >= Phase.BOUND or (entry.plan and entry.plan.begun):
                self._context.node.pod_lost()
        if entry.by_gate:
            self._report.ended(entry, end)

    async def _run(self, job: m.Call | MakePlan) -> None:
        context, publisher = self._context, self._controller.publisher
        try:
            if isinstance(job, MakePlan):
                self.send(await self._plan(job))
                return
            if job is m.Call.READ:
                self.send(await self._read())
                return
            with suppress(PeerError):
                if job is m.Call.POLL:
                    await context.lists.live(timeout_seconds=context.times.arrival_seconds)
                elif job is m.Call.LOOK_UP:
                    await self._look_up()
                elif not await publisher.switch(self.queue.withheld, context.times.at_rest_seconds):
                    self._controller.failed(SteeringFailure.UNDELIVERED, UNDELIVERED)
            self.send(job)
        except Exception as exc:  # noqa: BLE001 - no pod may wait for a bug
            self._failed(exc)

    async def _plan(self, job: MakePlan) -> m.Planned:
        planner, pod = self._planner, job.entry.pod
        turn = await planner.plan(pod, job.state, until_seconds=job.entry.until, stale=job.stale)
        namesake = pod.key in self._context.state.listed.entries
        return m.Planned(turn, grants_of(pod.in_order, planner.model), planner.denial(pod, turn), namesake)

    async def _read(self) -> m.Read:
        context, planner = self._context, self._planner
        try:
            if any(one.since > self.queue.listed_at for one in self.queue.waiting):
                await context.lists.live(timeout_seconds=context.times.list_seconds)
            state = planner.listed_state()
        except PeerError:
            state = StateUnknown("PodResources does not respond")
        coming, since = self._coming(), context.clock() - LATE_SECONDS
        self.send(m.Watched(others=[pod for pod in coming if pod.uid not in self._ended_at]))
        if any(self._ended_at.get(pod.uid, since) > since for pod in coming):
            state = StateUnknown("the kubelet has not admitted earlier pods yet")
        if not isinstance(state, StateUnknown):
            return m.Read(state, {})
        denials = {one.pod.uid: no for one in self.queue.waiting if (no := planner.denial(one.pod, Turn()))}
        return m.Read(planner.off() or Refusal(Reason.STATE_UNKNOWN, what=state.what), denials)

    async def _look_up(self) -> None:
        pods, may_be_bound = iter([one.pod for one in self.queue.unbound]), self._context.may_be_bound

        async def work() -> None:
            with suppress(PeerError):
                for pod in pods:
                    unbound = any(one.pod is pod for one in self.queue.unbound)
                    if may_be_bound and unbound and not await may_be_bound(pod):
                        self.send(m.Deleted(pod))

        await asyncio.gather(*(work() for _ in range(LOOKUPS_AT_ONCE)))

    # Events.

    def pods_changed(self) -> None:
        announced, before, lists = self._context.announced, self._announced, self._lists
        self._announced, self._lists = dict(announced.pods), announced.lists
        if self.queue.has_pods or self.queue.unused:
            was, now = ({pod.uid: pod for pod in pods.values()} for pods in (before, announced.pods))
            bound = [pod for uid, pod in now.items() if uid not in was and self._is_aligned(pod)]
            others = [pod for pod in self._coming() if pod.uid not in self._ended_at and self.queue.has_pods]
            ordered = lists == announced.lists and not announced.dropped
            self.send(m.Watched(bound, [pod for uid, pod in was.items() if uid not in now], others, ordered))

    def _coming(self) -> list[Pod]:
        """Return the aligned pods that are bound and not admitted, apart from those that were allowed."""
        model, snapshot = self._controller.probe.model, self._context.snapshot
        allowed = {one.pod.uid for one in self.queue.expected if one.phase >= Phase.ALLOWED}
        others = (pod for pod in self._context.state.coming(self._context.specs) if pod.uid not in allowed)
        aligned = filter(self._is_aligned, others)
        return [pod for pod in aligned if snapshot and not is_admitted(pod, model, snapshot)]

    def _is_aligned(self, pod: Pod) -> bool:
        snapshot = self._context.snapshot
        return snapshot is not None and is_aligned(pod, self._controller.probe.model, snapshot)

    def _listed(self) -> m.Listed | None:
        """Return the latest List if the queue has pods, and has not seen it."""
        seen, queue = self._context.state.observation, self.queue
        if seen is self._reviewed or not queue.has_pods:
            return None
        self._reviewed, entries = seen, self._context.state.listed.entries
        if (snapshot := self._context.snapshot) is None:
            return None
        expected, model = {one.pod.key: one.pod for one in queue.expected}, self._controller.probe.model
        admitted = {
            use.key: [mask for one in use.containers if (mask := snapshot.container_mask(one))]
            for use in snapshot.pods
            if use.key in expected and is_admitted(expected[use.key], model, snapshot)
        }
        return m.Listed(snapshot.taken_at_seconds, entries, holders(snapshot), admitted)
