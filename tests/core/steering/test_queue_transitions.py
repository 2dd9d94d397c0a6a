"""Transitions of the queue that generated histories rarely reach, or whose effect they excuse."""

from dataclasses import replace

import pytest
from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.prediction.request import Request
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.queue import advance as transitions
from numaplace.core.steering.queue import messages as m
from numaplace.core.steering.queue.value import Phase, Queue
from numaplace.core.steering.turn import grants_of, plan_turn
from queue_world import HARDWARE, NODE, SPREAD
from steering_machine import GIB, GPU, Machine

UNANNOUNCED, OFF_PLAN = Refusal(Reason.UNANNOUNCED), Refusal(Reason.OFF_PLAN)


def pod(name):
    spec = Request.of({CPU: 1, MEMORY: GIB, GPU: 1}).pod()
    return replace(spec, uid=name, namespace="default", name=name)


RUNNING, FIRST, SECOND = pod("running"), pod("first"), pod("second")


class Driver:
    """``RUNNING`` is on NUMA node 0, so the first turn withholds that."""

    def __init__(self):
        self.queue, self.verdicts, self.ends = Queue(1.5, 5.0, (0.01, 0.5)), {}, {}
        self.machine = Machine(HARDWARE)
        self.machine.kubelet.admit(RUNNING)
        self.list()

    def send(self, event, now=0.0):
        self.queue, effects = transitions.advance(self.queue, event, now)
        self.verdicts |= {one.pod.name: one.verdict for one in effects if isinstance(one, m.Respond)}
        self.ends |= {one.entry.pod.name: one.end for one in effects if isinstance(one, m.Ended)}

    def list(self, *admitted):
        keys = frozenset(one.key for one in (RUNNING, *admitted))
        self.send(m.Listed(0.0, keys, keys, {one.key: [0b10] for one in admitted}))

    def request(self, spec):
        self.send(m.Requested(spec, 2.0, watching=True))

    def read(self):
        self.send(m.Read(self.machine.state(), {}))

    def plan(self, **more):
        entry, state, stale = self.queue.job
        turn = plan_turn(NODE, state, entry.pod, settings=SPREAD, stale=stale)
        self.send(m.Planned(turn, grants_of(entry.pod.in_order, NODE), **more))


@pytest.fixture
def waiting():
    driver = Driver()
    driver.request(FIRST)
    return driver


@pytest.fixture
def publishing(waiting):
    waiting.read()
    waiting.plan()
    assert (waiting.queue.withheld, waiting.verdicts) == ({GPU: 0b01}, {})
    return waiting


@pytest.fixture
def allowed(publishing):
    publishing.send(m.Call.CONFIRM)
    assert publishing.verdicts["first"].turn.steers
    return publishing


@pytest.mark.parametrize("event", [m.Dropped(FIRST), m.Watched(others=[FIRST])], ids=["dropped", "bound"])
def test_a_pod_that_no_longer_waits_for_its_response_is_expected_with_true_topology(publishing, event):
    publishing.send(event)
    assert not publishing.verdicts["first"].turn.steers
    assert (publishing.queue.find(FIRST).plan, publishing.queue.withheld) == (None, {})


@pytest.mark.parametrize("limit", ["MAX_WAITING", "MAX_WAITING_PER_NAMESPACE"])
def test_a_request_beyond_a_limit_is_busy_at_once(waiting, monkeypatch, limit):
    monkeypatch.setattr(transitions, limit, 1)
    waiting.request(SECOND)
    assert {name: one.busy for name, one in waiting.verdicts.items()} == {"second": True}


def test_the_expected_pods_are_bounded(waiting, monkeypatch):
    monkeypatch.setattr(transitions, "MAX_EXPECTED", 2)
    waiting.send(m.Watched(others=[pod(name) for name in "abc"]))
    assert len(waiting.queue.expected) == 2


def test_a_state_is_discarded_if_a_pod_was_bound_while_it_was_read(waiting):
    waiting.send(m.Watched(others=[SECOND]))
    waiting.send(m.Read(Refusal(Reason.STATE_UNKNOWN), {}))
    assert waiting.queue.find(FIRST).phase is Phase.WAITING


def test_without_a_state_only_a_strict_policy_denies(waiting):
    waiting.request(SECOND)
    waiting.send(m.Read(Refusal(Reason.STATE_UNKNOWN), {FIRST.uid: ("reason", "cause")}))
    assert [one.denial for one in waiting.verdicts.values()] == [("reason", "cause"), None]


def test_a_plan_is_discarded_if_a_pod_ended_while_it_was_made(waiting):
    waiting.read()
    waiting.send(m.Watched(ended=[RUNNING]))
    waiting.plan()
    assert (waiting.queue.job, waiting.queue.withheld) == (m.Call.READ, {})


def test_a_pod_with_the_name_of_a_listed_pod_gets_no_turn(waiting):
    waiting.read()
    waiting.plan(namesake=True)
    assert (waiting.verdicts["first"].turn.refusal, waiting.queue.withheld) == (UNANNOUNCED, {})


def test_a_call_of_the_kubelet_before_the_response_is_for_another_pod(publishing):
    publishing.send(m.Asked())
    publishing.send(m.Call.CONFIRM)
    assert (publishing.verdicts["first"].turn.refusal, publishing.queue.withheld) == (UNANNOUNCED, {})


def test_a_list_before_the_response_shows_another_pod_of_that_name(publishing):
    publishing.list(FIRST)
    publishing.send(m.Call.CONFIRM)
    assert (list(publishing.verdicts), publishing.ends) == (["first"], {})


def test_a_list_ends_no_turn_before_its_last_allocate(allowed):
    allowed.list(FIRST)
    assert (allowed.ends, allowed.queue.withheld) == ({}, {GPU: 0b01})
    allowed.send(m.Allocated((GPU, 1), [0b10]))
    allowed.list(FIRST)
    assert (allowed.ends, allowed.queue.withheld) == ({"first": "admitted"}, {})


def test_devices_from_another_numa_node_interrupt_the_turn(allowed):
    allowed.send(m.Allocated((GPU, 1), [0b01]))
    assert (allowed.queue.find(FIRST).interrupted, allowed.queue.state) == (OFF_PLAN, None)


def test_a_pod_behind_a_step_is_allowed_without_a_confirmation(allowed):
    allowed.request(SECOND)
    allowed.plan()
    assert (list(allowed.verdicts), allowed.queue.job) == (["first", "second"], None)


def test_an_expected_pod_is_polled_for_with_one_list_at_a_time(allowed):
    queue, polls = allowed.queue, []
    for event, now in [(None, 0.4), (None, 0.5), (None, 0.6), (m.Call.POLL, 0.7), (None, 1.1), (None, 1.3)]:
        queue, effects = transitions.advance(queue, event, now)
        polls += [now] * effects.count(m.Call.POLL)
    assert polls == [0.5, 1.3]
