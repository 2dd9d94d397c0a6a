"""Which rejected pods become precedents, and when a precedent is renewed or forgotten."""

import math
from types import SimpleNamespace
from unittest import mock

import pytest
from core.steering.specified_node import Node, pod
from numaplace.core.steering.precedent import PRECEDENT_SECONDS, Allocations
from numaplace.core.steering.turn import Turn
from numaplace.daemon.features.steering.turns.precedents import MAX_PRECEDENTS, Precedents

UNCERTAIN = Turn()
AFFINITY = "TopologyAffinityError"


class Daemon:
    """The daemon's precedents, and the facts that they depend on. Pods with equal ``gib`` have one shape."""

    def __init__(self):
        self.node, self.now, self.plugin_age_seconds, self.has_list = Node(), 1000.0, math.inf, True
        self.lists = mock.Mock(spec=["refresh_allocatable"])
        context = SimpleNamespace(
            clock=lambda: self.now, youngest_plugin_seconds=lambda: self.plugin_age_seconds, lists=self.lists
        )
        self.precedents = Precedents(context, self._allocations)

    def _allocations(self):
        node = self.node
        found = Allocations.of(node.model, node.snapshot(), specs=node.specs(), started_seconds=0)
        return found if self.has_list else None

    def reject(self, name="rejected", *, gib=1):
        rejected = pod(name, (2, gib, 0))
        self.precedents.announced(rejected)
        self.precedents.rejected(rejected.uid, AFFINITY)

    def denies(self, *, gib=1):
        return bool(self.precedents.denial(pod("next", (2, gib, 0)), UNCERTAIN))


@pytest.fixture
def daemon():
    return Daemon()


def test_a_rejection_denies_only_equal_pods_and_makes_the_daemon_read_the_capacity(daemon):
    daemon.reject()
    assert (daemon.denies(), daemon.denies(gib=2)) == (True, False)
    assert not daemon.precedents.has_one_for(pod("other", (2, 2, 0)))
    daemon.lists.refresh_allocatable.assert_called_once_with()


def denies_a_pod_that_is_certain_to_fit(daemon):
    new = pod("next", (2, 1, 0))
    turn = daemon.node.turn(new)
    assert turn.is_certain
    return daemon.precedents.denial(new, turn) is not None


def test_only_a_repeated_rejection_overrules_a_certain_prediction(daemon):
    daemon.reject("first")
    assert not denies_a_pod_that_is_certain_to_fit(daemon)
    daemon.now += 1
    daemon.reject("second")
    assert denies_a_pod_that_is_certain_to_fit(daemon)
    daemon.node.run(pod("change", (1, 1, 0)))
    daemon.now += 1
    daemon.reject("third")
    assert not denies_a_pod_that_is_certain_to_fit(daemon)


def test_pods_that_were_allowed_together_may_have_met_one_transient_cause(daemon):
    for name in "ab":
        daemon.precedents.announced(pod(name, (2, 1, 0)))
    for name in "ab":
        daemon.now += 1
        daemon.precedents.rejected(name, AFFINITY)
    assert not denies_a_pod_that_is_certain_to_fit(daemon)


def test_a_pod_that_was_not_announced_is_no_precedent(daemon):
    daemon.precedents.rejected("unknown", AFFINITY)
    assert not daemon.denies()


def test_a_rejection_that_is_reported_again_renews_nothing(daemon):
    daemon.reject()
    daemon.node.run(pod("change", (1, 1, 0)))
    daemon.precedents.rejected("rejected", AFFINITY)
    assert not daemon.denies()


def test_a_further_rejection_renews_the_precedent(daemon):
    """Otherwise every replacement would be allowed and rejected after one change of the node."""
    daemon.reject("first")
    daemon.node.run(pod("change", (1, 1, 0)))
    daemon.reject("second")
    assert daemon.denies()


def test_a_precedent_lasts_from_the_announcement_of_its_pod(daemon):
    slow = pod("slow", (2, 1, 0))
    daemon.precedents.announced(slow)
    daemon.now += PRECEDENT_SECONDS - 1
    daemon.precedents.rejected(slow.uid, AFFINITY)
    assert daemon.denies()
    daemon.now += 1
    assert not daemon.denies()


@pytest.mark.parametrize(("plugin_age_seconds", "is_denied"), [(11, True), (10, False), (9, False)])
def test_a_plugin_that_has_started_since_the_announcement_ends_it(daemon, plugin_age_seconds, is_denied):
    daemon.reject()
    daemon.now += 10
    daemon.plugin_age_seconds = plugin_age_seconds
    assert daemon.denies() == is_denied


def test_one_of_several_precedents_is_found_and_checked_for_its_pod(daemon):
    for gib in (1, 2):
        daemon.reject(gib=gib)
    assert daemon.precedents.has_one_for(pod("next", (2, 2, 0)))
    daemon.node.run(pod("change", (1, 1, 0)))
    assert not daemon.denies(gib=2)


def test_no_precedent_begins_or_lasts_without_a_list(daemon):
    daemon.reject(gib=1)
    daemon.has_list = False
    assert not daemon.denies(gib=1)
    daemon.reject(gib=2)
    daemon.has_list = True
    assert (daemon.denies(gib=1), daemon.denies(gib=2)) == (False, False)


def test_each_shape_has_one_precedent_and_the_oldest_makes_room(daemon):
    shapes = range(1, MAX_PRECEDENTS + 1)
    for gib in (*shapes, MAX_PRECEDENTS):
        daemon.reject(gib=gib)
    assert daemon.denies(gib=1)
    daemon.reject(gib=MAX_PRECEDENTS + 1)
    assert [daemon.denies(gib=gib) for gib in (1, 2, MAX_PRECEDENTS + 1)] == [False, True, True]
