"""The queue of turns between a gate, an API server and the ported kubelet, in virtual time.

A *history* is a list of numbers, each of which picks one of the actions that are possible next. So the
history decides how late watch events, Lists, device lists and calls arrive. The daemon's own ``Publisher``
produces the device lists.
"""

from collections import Counter
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.mask import union_of
from numaplace.core.model.names import CPU, MEMORY, Strategy
from numaplace.core.model.pod import PodUid
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.request import Request
from numaplace.core.steering.arrivals import holders
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.published_topology import published_devices
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.value import ConfirmTopology, MakePlan, Phase, Queue, ReadState, Timing
from numaplace.core.steering.turn import grants_of, plan_turn
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.daemon.features.steering.publisher import Publisher
from numaplace.daemon.features.steering.times import Times
from steering_machine import GIB, GPU, Hardware, Machine, per_node

HARDWARE = Hardware(2, (8, 8), (16, 16), {GPU: per_node(4, 4)})
NODE, SPREAD = HARDWARE.steering_node(), PlacementSettings(strategy=Strategy.LEAST_ALLOCATED)
TIMING = Timing(arrival_seconds=1.5, admission_seconds=5.0, quick_poll_seconds=0.01, slow_poll_seconds=0.5)
SHAPES = [[(1, 1)], [(1, 1)], [(5, 1)], [(1, 2)], [(1, 3)], [(3, 0)], [(1, 1), (2, 1)]]
"""Each container's CPUs and GPUs."""


class Gpus:
    """The publisher's context and its only resource: the GPUs as the daemon knows them, and its last list."""

    times, next_checkpoint, report = Times(), None, SimpleNamespace(list_sent=lambda _: None)

    def __init__(self, clock):
        self.clock = clock
        self.listed = self.granted = frozenset()
        self.sent = self._devices = tuple(HARDWARE.device_tables[GPU].values())

    def resources(self):
        return {GPU: self}

    def in_use(self, _resource):
        return self.listed | self.granted

    def recorded(self, _resource):
        return self.listed - self.granted

    def publish(self, withheld, *, in_use):
        before, self.sent = self.sent, published_devices(self._devices, in_use=in_use, withheld=withheld)
        return self.sent != before


class World:
    """Simulates everything around the queue: the gate, the API server, the kubelet and the daemon's I/O.

    With ``trouble``, pods also bypass the gate, the kubelet skips pods and restarts, and components stall.
    """

    def __init__(self, advance, *, trouble):
        self.advance, self.trouble = advance, trouble
        self.queue, self.now = Queue(TIMING), 0.0
        self.machine, self.log, self.counts = Machine(HARDWARE), [], Counter()
        self.asked, self.verdicts, self.allowed, self.stored, self.deleted = {}, {}, [], [], set()
        self.calls, self.news, self.watched, self.ended = [], [], {}, set()
        self.excused, self.unsteered, self.skipped, self.disturbed = set(), set(), False, False
        self.list, self.ahead = self.machine.snapshot(), {}
        self.gpus = Gpus(lambda: self.now)
        self.publisher = Publisher(self.gpus)
        allocate = self.machine.kubelet.devices.allocate
        self.machine.kubelet.devices.allocate = partial(self._allocate, allocate)

    def play(self, history):
        for number in history:
            actions = [action for weight, action in self._possible(number // 64) for _ in range(weight)]
            actions[number % len(actions)]()
            if not (self.queue.has_pods or self.allowed or self.stored or self.news):
                self.skipped = self.disturbed = False
        while self.queue.has_pods or self.calls or self.stored or self.news:
            assert self.now < 1000, self.story("the queue never empties")
            pending = (
                [self._finish] * bool(self.calls)
                + [self._admit] * bool(self.stored)
                + [self._watch] * bool(self.news)
            )
            (pending or [partial(self._sleep, 1.0)])[0]()
        assert not self.asked, self.story("a request has no response")

    def _possible(self, pick):
        def one(of):
            return list(of)[pick % len(of)]

        running = self.machine.kubelet.pods
        if len(self.asked) + len(self.allowed) + len(self.stored) + len(running) < 7:
            yield 4, partial(self._rush, one(SHAPES))
            yield 3, partial(self._request_new_pod, one(SHAPES), wait=0.001 if pick % 19 == 0 else 2.0)
            yield self.trouble, lambda: self._store(self._pod(one(SHAPES), excused=True))
        if self.calls:
            yield 14, partial(self._finish, pick % len(self.calls))
        if self.allowed:
            yield 6, lambda: self._store(self.allowed.pop(pick % len(self.allowed)))
            yield 2, lambda: self._delete(self.allowed.pop(pick % len(self.allowed)))
            yield self.trouble, lambda: self._request(self.allowed.pop(pick % len(self.allowed)), 2.0)
        if self.asked:
            yield self.trouble, lambda: self.send(m.Dropped(one(self.asked.values())[0]))
        if self.stored:
            yield 6, self._admit
            yield self.trouble, lambda: self._skip(self.stored.pop(pick % len(self.stored)))
        if running:
            yield 1 + 4 * (not self.queue.has_pods), partial(self._end, one(running.values()))
        if self.news:
            yield 6, self._watch
        yield 3, self._list
        yield 1, self._deliver
        yield 1, partial(self._sleep, one([0.02, 0.15, 1.7] if self.trouble else [0.02, 0.15]))
        yield self.trouble, self._restart

    def story(self, problem):
        return "\n".join([problem, *self.log])

    def send(self, event, chosen=frozenset()):
        self.queue, effects = self.advance(self.queue, event, self.now)
        if self.queue.withheld != self.publisher.withheld:
            self.publisher.send(self.queue.withheld, chosen={GPU: chosen}, in_call=bool(chosen))
        for effect in effects:
            if isinstance(effect, m.Respond):
                self._responded(*effect)
            elif isinstance(effect, m.ReportEnd):
                self.log.append(f"{effect.entry.pod.name} is {effect.end}")
                self.counts[effect.end] += 1
                self.ahead.pop(effect.entry.pod.uid, None)
                if effect.end == "overdue":
                    self.excused.add(effect.entry.pod.uid)
                    self.skipped = self.disturbed = True
            elif isinstance(effect, m.Task):
                self.calls.append(effect)
                self._check_state(effect)
        self.unsteered |= {one.pod.uid for one in self.queue.expected if not one.plan or one.interrupted}
        assert self.queue.has_pods or not self.queue.withheld, self.story("an empty queue withholds topology")
        assert all(self.now < until for _, until in self.asked.values()), self.story("a response is late")

    def _check_state(self, call):
        if (
            isinstance(call, MakePlan)
            and call.entry.phase is Phase.WAITING
            and not (self.disturbed or self.trouble)
        ):
            pods = self.ahead | dict(self.machine.kubelet.pods)
            gpus = sum(pod.effective_limits.get(GPU, 0) for pod in pods.values())
            counted = sum(group.allocated for group in call.state.devices[GPU])
            assert counted == gpus, self.story("a plan is made on a wrong state")

    # The gate and the API server.

    def _pod(self, shape, *, excused=False):
        name = f"p{len(self.log)}"
        pod = Request.of(*({CPU: cpus, MEMORY: GIB, GPU: gpus} for cpus, gpus in shape)).pod()
        self.log.append(f"{name} requests {shape}")
        if excused:
            self.excused.add(name)
            self.skipped = self.disturbed = True
        return replace(pod, uid=PodUid(name), namespace="default", name=name)

    def _request_new_pod(self, shape, *, wait):
        self._request(self._pod(shape), wait)
        self._sleep(0.002)

    def _rush(self, shape):
        """Request a turn while calls and bindings are quick."""
        self._request_new_pod(shape, wait=2.0)
        while self.calls:
            self._finish()
        while self.allowed:
            self._store(self.allowed.pop())

    def _request(self, pod, wait):
        self.asked[pod.uid] = pod, self.now + wait
        self.send(m.Requested(pod, self.now + wait, watching=True))

    def _responded(self, pod, verdict):
        assert self.asked.pop(pod.uid, None), self.story(f"{pod.name} gets a second response")
        self.log.append(
            f"{pod.name}: mask {verdict.turn.mask}, busy {verdict.busy}, denied {bool(verdict.denial)}"
        )
        self.verdicts[pod.uid] = verdict
        self.counts["denied" if verdict.denial else "steered" if verdict.turn.steers else "other"] += 1
        if verdict.denial:
            assert self.disturbed or not self._fits_behind_bound_pods(pod), self.story("a wrong denial")
            return
        self.allowed.append(pod)
        self.ahead[pod.uid] = pod
        if verdict.turn.prediction is None:
            self._deliver()  # The daemon waits for the delivery before it responds.
            unseen = (one for one in self.stored if one.uid not in self.watched)
            publishing = (one.pod for one in self.queue.unbound)
            self.unsteered |= {one.uid for one in (*self.allowed, *unseen, *publishing)}
        if verdict.turn.refusal == Refusal(Reason.UNUSED_TURNS):
            self.excused.add(pod.uid)
            self.skipped = self.disturbed = True

    def _fits_behind_bound_pods(self, pod):
        """Return whether the pod fits even if all bound pods take the same NUMA node."""
        copy = self.machine.copy()
        ahead = Request.of(*(amounts_of(one, None) for one in (*self.stored, pod))).total
        return copy.kubelet.admit(Request.of(ahead).pod()).admitted

    def _delete(self, pod):
        self.log.append(f"{pod.name} is deleted before its binding")
        self.deleted.add(pod.uid)
        self._sleep(0.1)

    def _store(self, pod):
        self.log.append(f"{pod.name} is bound")
        self.stored.append(pod)
        self.news.append((pod, True))

    def _watch(self):
        news, self.news = self.news, []
        self.log.append("the watch catches up")
        for pod, exists in news:
            self.watched.pop(pod.uid, None)
            self.watched |= {pod.uid: pod} if exists else {}
        bound, ended = ([pod for pod, exists in news if exists is wanted] for wanted in (True, False))
        self.send(m.Watched(bound, ended, self._unannounced() if self.queue.has_pods else ()))

    def _unannounced(self):
        known = (
            {one.pod.uid for one in self.queue.expected} | {use.name for use in self.list.pods} | self.ended
        )
        return [pod for pod in self.watched.values() if pod.uid not in known]

    # The kubelet.

    def _restart(self):
        """Steered pods get other NUMA nodes, so the plans that withhold nothing are outdated too."""
        self.log.append("the kubelet restarts")
        self.unsteered |= {one.pod.uid for one in self.queue.expected}
        self.send(m.Interrupted(Refusal(Reason.KUBELET_STARTED)))

    def _deliver(self):
        self.machine.devices.publish(GPU, self.gpus.sent)

    def _switch(self):
        """Do what ``Publisher.switch`` does after a recent list."""
        self.publisher.send(self.queue.withheld, chosen={}, in_call=False)
        self._deliver()

    def _allocate(self, allocate, pod, container, affinity):
        allocate(pod, container, affinity)
        if ids := self.machine.devices.held(pod.uid, container.name).get(GPU):
            self.send(m.PreferenceRequested())
            grant, chosen = (GPU, len(ids)), frozenset(ids)
            self.send(m.Preferred(grant), chosen)
            self.gpus.granted |= chosen
            self.send(m.Allocated(grant, [self.machine.tables[GPU][one].mask for one in ids]), chosen)
            self._switch()

    def _admit(self):
        pod = self.stored.pop(0)
        alone = self.machine.copy().kubelet.admit(pod)
        wanted = self.machine.copy(options=PolicyOptions(strategy=SPREAD.strategy)).kubelet.admit(pod)
        outcome = self.machine.kubelet.admit(pod)
        mask = union_of(one.mask or 0 for one in outcome.affinities.values()) if outcome.admitted else 0
        self.log.append(f"the kubelet gives {pod.name} the mask {mask}")
        if pod.uid not in self.excused:
            turn = self.verdicts[pod.uid].turn
            # A documented risk: after an unexpected event, such as a skipped pod, a pod that could not wait
            # may be admitted under the topology that was withheld for another pod.
            risked = self.skipped and (
                turn.harmed_by_stale or pod.uid in self.unsteered or len(pod.containers) > 1
            )
            assert outcome.admitted or not alone.admitted or risked, self.story(
                f"{pod.name} fits and is rejected"
            )
            if (
                not self.disturbed
                and pod.uid not in self.unsteered
                and turn.steps
                and len(pod.containers) == 1
            ):
                self.counts["compared"] += 1
                assert mask == wanted.affinities["c0"].mask, self.story(f"{pod.name} misses the strategy")
        if not outcome.admitted:
            self._skip(pod)

    def _skip(self, pod):
        self.log.append(f"{pod.name} ends without an admission")
        self.news.append((pod, False))
        self.skipped = self.disturbed = True

    def _end(self, pod):
        self.log.append(f"{pod.name} ends")
        self.machine.delete(pod.name)
        self.news.append((pod, False))
        self.ended.add(pod.uid)
        self.disturbed = self.disturbed or self.queue.has_pods

    def _list(self):
        self.list = snapshot = self.machine.snapshot()
        self.gpus.listed, self.gpus.granted = snapshot.device_states[GPU].in_use, frozenset()
        self._sleep(0.001)
        masks = {use.key: [snapshot.container_mask(one) for one in use.containers] for use in snapshot.pods}
        self.send(m.Listed(self.now, masks.keys(), holders(snapshot), masks))

    # The daemon's I/O.

    def _sleep(self, seconds):
        end = self.now + seconds
        while (due := self.queue.next_deadline(self.now)) <= end:
            self.now = due
            self.send(m.Tick())
        self.now = end

    def _finish(self, position=0):
        match self.calls.pop(position):
            case MakePlan(entry, state, stale):
                pod = entry.pod
                planned = replace(pod, uid=PodUid(f"plan-{len(self.log)}-{pod.name}"))
                turn = plan_turn(NODE, state, planned, settings=SPREAD, stale=stale)
                self.send(m.Planned(turn, grants_of(pod.in_order, NODE), ("", "") if turn.rejected else None))
            case ReadState():
                self._list()
                self.send(m.Watched(unannounced=self._unannounced()))
                self.send(m.StateRead(self.machine.state()))
            case ConfirmTopology():
                self._switch()
                self.send(m.Confirmed())
            case m.Poll():
                self._list()
                self.send(m.Polled())
            case m.LookUp():
                for entry in self.queue.unbound:
                    if entry.pod.uid in self.deleted:
                        self.send(m.Deleted(entry.pod))
                self.send(m.LookedUp())
