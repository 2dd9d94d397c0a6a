"""Runs the queue of pods that the binding gate has announced (``core.steering.queue``).

``core.steering`` defines *binding gate* and *turn*.

The queue is a pure state machine. This module turns changes on the node into events for the queue. It then
carries out the effects that the queue returns, and publishes the device topology that the queue has chosen.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from math import inf

from numaplace.adapters.kubelet.signals import Signal
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.prediction.state import StateUnknown
from numaplace.core.steering.arrivals import holders, is_admitted, is_aligned
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.advance import NO_PREDICTION, advance
from numaplace.core.steering.queue.value import ConfirmTopology, MakePlan, Phase, Queue, ReadState, Timing
from numaplace.core.steering.turn import Turn, grants_of
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.publisher import UNDELIVERED, Publisher
from numaplace.daemon.features.steering.turns.effects import Granted
from numaplace.daemon.features.steering.turns.planner import Planner
from numaplace.daemon.features.steering.turns.report import TurnReport
from numaplace.metrics.labels import SteeringFailure, TurnEnd
from numaplace.util.errors import PeerError

LOOKUPS_AT_ONCE = 4

OnFailure = Callable[[SteeringFailure, str, BaseException | None], None]


class Shell:
    """Does the I/O for ``queue``, which makes all decisions.

    A *verdict* is the response that tells the gate whether a pod may be bound. ``responses`` has a future for
    each pod that still waits for its verdict.
    """

    def __init__(
        self,
        context: SteeringContext,
        publisher: Publisher,
        planner: Planner,
        report: TurnReport,
        *,
        on_failure: OnFailure,
    ) -> None:
        self._context, self._publisher, self._planner, self._report = context, publisher, planner, report
        self._on_failure = on_failure
        times = self._context.times
        timing = Timing(
            arrival_seconds=times.arrival_seconds,
            admission_seconds=times.admission_seconds,
            quick_poll_seconds=times.least_pause_seconds,
            slow_poll_seconds=times.slow_poll_seconds,
        )
        self.queue = Queue(timing)
        self.changed = Signal()
        self.responses: dict[PodUid, asyncio.Future[m.Verdict]] = {}
        self._announced, self._lists = dict(self._context.announced.pods), self._context.announced.lists
        self._reviewed: object = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None

    def send(self, event: m.Event, call: Granted | None = None) -> None:
        """Pass the latest PodResources List to the queue, and then the event.

        If the kubelet is waiting for a response to Allocate, ``call`` has that call's resource and devices.
        """
        try:
            # Applying a List takes time. So skip it while the kubelet waits for a response, and when the
            # event is ``Interrupted``, for example after a restart of the kubelet.
            if not call and not isinstance(event, m.Interrupted) and (listed := self._listed()):
                self._advance(listed, None)
            self._advance(event, call)
        except Exception as exc:  # noqa: BLE001 - a bug must not keep pods waiting
            self._failed(exc)

    def _advance(self, event: m.Event, call: Granted | None) -> None:
        now, publisher = self._context.clock(), self._publisher
        self.queue, effects = advance(self.queue, event, now)
        if self.queue.withheld != publisher.withheld:
            publisher.send(self.queue.withheld, chosen=dict([call] if call else []), in_call=bool(call))
        for effect in effects:
            self._carry_out(effect, call)
        if self._timer is not None:
            self._timer.cancel()
        if (due := self.queue.next_deadline(now)) < inf:
            self._timer = asyncio.get_running_loop().call_later(due - now, self.send, m.Tick())
        self.changed.notify()

    def close(self) -> None:
        """Allow the waiting pods, and empty the queue."""
        while self.responses:
            self.responses.popitem()[1].set_result(m.Verdict(Turn(refusal=NO_PREDICTION)))
        for task in self._tasks:
            task.cancel()
        self.queue = Queue(self.queue.timing, history=self.queue.history)
        self._advance(m.Tick(), None)

    def _failed(self, exc: Exception) -> None:
        self.close()
        self._on_failure(SteeringFailure.ERROR, repr(exc), exc)

    # Effects.

    def _carry_out(self, effect: m.Effect, call: Granted | None) -> None:
        match effect:
            case m.Respond(pod, verdict):
                self._respond(pod, verdict)
            case m.ReportEnd():
                self._report_end(effect)
            case m.ReportGrant(step):
                if call:
                    self._report.granted(call, step)
            case _:
                self._tasks.add(task := asyncio.create_task(self._run(effect), name="turns"))
                task.add_done_callback(self._tasks.discard)

    def _respond(self, pod: Pod, verdict: m.Verdict) -> None:
        if verdict.denial and verdict.turn.rejected and not self.queue.expected:
            self._planner.contradiction.rejected(pod)
        if response := self.responses.pop(pod.uid, None):
            response.set_result(verdict)

    def _report_end(self, ended: m.ReportEnd) -> None:
        if ended.may_orphan_grants:
            self._context.node.pod_lost()
        entry = ended.entry
        if ended.end is m.End.GONE and not (entry.plan and entry.plan.turn.is_certain):
            self._planner.precedents.vanished(entry.pod)
        if entry.by_gate:
            self._report.ended(entry, TurnEnd(ended.end))

    async def _run(self, task: m.Task) -> None:
        try:
            self.send(await self._result_of(task))
        except Exception as exc:  # noqa: BLE001 - a bug must not keep pods waiting
            self._failed(exc)

    async def _result_of(self, task: m.Task) -> m.Event:
        match task:
            case ReadState():
                return await self._read()
            case MakePlan():
                return await self._plan(task)
            case ConfirmTopology():
                return await self._confirm()
            case m.Poll():
                return await self._poll()
            case m.LookUp():
                return await self._look_up()

    async def _confirm(self) -> m.Confirmed:
        if not await self._publisher.switch(self.queue.withheld, self._context.times.at_rest_seconds):
            self._on_failure(SteeringFailure.UNDELIVERED, UNDELIVERED, None)
        return m.Confirmed()

    async def _poll(self) -> m.Polled:
        with suppress(PeerError):
            await self._context.lists.live(timeout_seconds=self._context.times.arrival_seconds)
        return m.Polled()

    async def _plan(self, job: MakePlan) -> m.Planned:
        planner, pod = self._planner, job.entry.pod
        turn = await planner.plan(pod, job.state, until_seconds=job.entry.until, stale=job.stale)
        name_conflict = pod.key in self._context.state.listed.entries
        denial = planner.denial(pod, turn)
        return m.Planned(turn, grants_of(pod.in_order, self._context.model), denial, name_conflict)

    async def _read(self) -> m.StateRead | m.StateUnavailable:
        context, planner = self._context, self._planner
        await planner.read_checkpoint_if_old()
        try:
            if any(one.since > self.queue.listed_at for one in self.queue.waiting):
                await context.lists.live(timeout_seconds=context.times.list_seconds)
            state = planner.listed_state()
        except PeerError:
            state = StateUnknown("PodResources does not respond")
        incoming_pods = self._incoming_pods()
        self.send(m.Watched(unannounced=incoming_pods))
        if self.queue.history.may_be_admitted_late(incoming_pods, context.clock()):
            state = StateUnknown("the kubelet has not admitted earlier pods yet")
        if not isinstance(state, StateUnknown):
            return m.StateRead(state)
        waiting = (one.pod for one in self.queue.waiting)
        denials = {pod.uid: denial for pod in waiting if (denial := planner.denial(pod, Turn()))}
        return m.StateUnavailable(planner.off() or Refusal(Reason.STATE_UNKNOWN, what=state.what), denials)

    async def _look_up(self) -> m.LookedUp:
        pods, may_be_bound = iter([one.pod for one in self.queue.unbound]), self._context.may_be_bound

        async def work() -> None:
            with suppress(PeerError):
                for pod in pods:
                    unbound = any(one.pod is pod for one in self.queue.unbound)
                    if may_be_bound and unbound and not await may_be_bound(pod):
                        self.send(m.Deleted(pod))

        await asyncio.gather(*(work() for _ in range(LOOKUPS_AT_ONCE)))
        return m.LookedUp()

    # Events.

    def pods_changed(self) -> None:
        announced, before, lists = self._context.announced, self._announced, self._lists
        self._announced, self._lists = dict(announced.pods), announced.lists
        if self.queue.has_pods or self.queue.unused:
            was, now = ({pod.uid: pod for pod in pods.values()} for pods in (before, announced.pods))
            bound = [pod for uid, pod in now.items() if uid not in was and self._is_aligned(pod)]
            ended = [pod for uid, pod in was.items() if uid not in now]
            unannounced = self._incoming_pods() if self.queue.has_pods else []
            ordered = lists == announced.lists and not announced.dropped
            self.send(m.Watched(bound, ended, unannounced, ordered))

    def _incoming_pods(self) -> list[Pod]:
        """Return the bound pods that are not admitted yet, and need devices, exclusive CPUs or NUMA memory.

        Pods whose binding this daemon has allowed are left out.
        """
        model, snapshot = self._context.probe.model, self._context.snapshot
        allowed = {one.pod.uid for one in self.queue.expected if one.phase >= Phase.ALLOWED}
        others = (
            pod for pod in self._context.state.incoming_pods(self._context.specs) if pod.uid not in allowed
        )
        aligned = filter(self._is_aligned, others)
        return [pod for pod in aligned if snapshot and not is_admitted(pod, model, snapshot)]

    def _is_aligned(self, pod: Pod) -> bool:
        snapshot = self._context.snapshot
        return snapshot is not None and is_aligned(pod, self._context.probe.model, snapshot)

    def _listed(self) -> m.Listed | None:
        """Return the latest List as an event; ``None`` if the queue is empty or already has that List."""
        seen, queue = self._context.state.observation, self.queue
        if seen is self._reviewed or not queue.has_pods:
            return None
        self._reviewed, entries = seen, self._context.state.listed.entries
        if (snapshot := self._context.snapshot) is None:
            return None
        expected, model = {one.pod.key: one.pod for one in queue.expected}, self._context.probe.model
        admitted = {
            use.key: [mask for one in use.containers if (mask := snapshot.container_mask(one))]
            for use in snapshot.pods
            if use.key in expected and is_admitted(expected[use.key], model, snapshot)
        }
        return m.Listed(snapshot.taken_at_seconds, entries, holders(snapshot), admitted)
