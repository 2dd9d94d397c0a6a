"""Generated histories of the queue of turns. ``queue_world`` has the properties; seeded faults break them."""

import inspect
import random
import types
from collections import Counter

import pytest
from effort import examples, part
from hypothesis import given, settings
from hypothesis import strategies as st
from numaplace.core.steering.queue import advance as transitions
from numaplace.core.steering.queue.advance import advance
from queue_world import World

LENGTH, CHOICES = 90, 64 * 77


@pytest.mark.parametrize("trouble", [False, True])
@settings(max_examples=examples(60), deadline=None)
@given(history=st.lists(st.integers(0, CHOICES), min_size=LENGTH // 2, max_size=LENGTH))
def test_one_response_each_nothing_withheld_at_rest_and_no_pod_that_fits_is_rejected(trouble, history):
    World(advance, trouble=trouble).play(history)


def play(transition, seeds):
    counts = Counter()
    for seed in seeds:
        dice, world = random.Random(seed), World(transition, trouble=bool(seed % 2))
        world.play([dice.randrange(CHOICES) for _ in range(LENGTH)])
        counts += world.counts
    return counts


def test_the_histories_reach_every_outcome():
    counts = play(advance, range(max(part(60), 20)))
    assert counts.keys() == {"steered", "denied", "other", "compared", "admitted", "gone", "overdue"}


def test_the_gpu_of_a_pod_that_ends_does_not_draw_the_planned_pod_to_a_withheld_numa_node():
    world = World(advance, trouble=False)
    world._rush([(1, 1)])
    world.play([])
    [running] = world.machine.kubelet.pods.values()
    world._rush([(1, 1)])
    world._end(running)
    world._admit()
    [planned] = world.machine.kubelet.pods
    assert set().union(*world.machine.homes(planned)) == {1}


FAULTS = {
    "a busy pod meets the topology of the pods that it overtakes": (
        "self._expect_unplanned(entry.pod, why, by_gate=True)",
        "pass",
        "wrong state|fits and is rejected",
    ),
    "the response does not wait for the topology": (
        "if follows_step:\n",
        "if True:\n",
        "misses the strategy|fits and",
    ),
    "a deleted pod stays in the state": (
        "self._plan_on(last.plan.before)",
        "pass",
        "wrong state",
    ),
    "the last set stays": (
        "if not plan_follows:",
        "if False:",
        "an empty queue withholds|fits and is rejected",
    ),
    "a late confirmation responds again": (
        "if entry.phase is Phase.PUBLISHING:\n                self._allow(",
        "if True:\n                self._allow(",
        "second response",
    ),
}
"""The text in ``advance.py``, its replacement, and the property that breaks."""


@pytest.mark.parametrize("fault", FAULTS)
def test_the_histories_find_a_seeded_fault(fault):
    right, wrong, broken = FAULTS[fault]
    source, faulty = inspect.getsource(transitions), types.ModuleType("faulty")
    assert source.count(right) == 1
    exec(source.replace(right, wrong), vars(faulty))
    with pytest.raises(AssertionError, match=broken):
        play(faulty.advance, range(100))
