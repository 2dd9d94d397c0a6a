"""Where nothing may be withheld, nothing is, and the decision says why in data and in words."""

from dataclasses import replace

import pytest
from numaplace.core.model.names import Strategy
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.harm import Harm
from numaplace.core.prediction.request import Request
from numaplace.core.prediction.state import StateUnknown
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.text import decision_lines, refusal_clause, refusal_text
from numaplace.core.steering.turn import plan_turn
from numaplace.core.topology_manager.options import PolicyName, PolicyOptions
from specified_node import SPREAD
from steering_machine import GPU, VF, Hardware, Machine, per_node, request

HARDWARE = Hardware(2, (8, 8), (16, 16), {GPU: per_node(4, 4), VF: per_node(4, 4)})
ONE = request(gpu=1, cpu=2, memory=1)


def used(hardware=HARDWARE):
    machine = Machine(hardware)
    machine.create("p", ONE)
    return machine


def reason(turn):
    assert not turn.steers
    return turn.refusal.reason


def test_it_steers_here_if_nothing_stands_against_it():
    turn = used().turn(ONE, SPREAD)
    assert ([step.decision.withheld for step in turn.steps], turn.refusal) == ([{GPU: 0b1}], None)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"policy": PolicyName.NONE}, Reason.POLICY_NONE),
        ({"policy": None}, Reason.POLICY_UNKNOWN),
        ({"cpu": None}, Reason.POLICY_UNKNOWN),
        ({"memory": None}, Reason.POLICY_UNKNOWN),
        ({"options": PolicyOptions(strategy=Strategy.LEAST_ALLOCATED)}, Reason.KUBELET_STRATEGY),
        ({"steerable": frozenset()}, Reason.NOTHING_STEERABLE),
    ],
)
def test_a_node_that_cannot_be_steered(change, expected):
    node = replace(HARDWARE.steering_node(), **change)
    assert reason(plan_turn(node, used().state(), ONE.pod(), settings=SPREAD)) is expected


def test_one_numa_node():
    assert reason(used(Hardware(1, (8,), (16,), {GPU: per_node(4)})).turn(ONE, SPREAD)) is Reason.ONE_NODE


def test_without_a_strategy():
    assert reason(used().turn(ONE, PlacementSettings())) is Reason.NO_STRATEGY


def test_an_unknown_state():
    unknown = StateUnknown("the kubelet does not answer")
    turn = plan_turn(HARDWARE.steering_node(), unknown, ONE.pod(), settings=SPREAD)
    assert reason(turn) is Reason.STATE_UNKNOWN
    assert refusal_clause(turn.refusal) == "the node's state is not known: the kubelet does not answer"


def test_nothing_to_gain_on_an_empty_node():
    assert reason(Machine(HARDWARE).turn(ONE, SPREAD)) is Reason.NOTHING_TO_GAIN


@pytest.mark.parametrize("one", [request(cpu=1, memory=1), Request.of({})])
def test_a_pod_that_asks_for_nothing_of_ours(one):
    assert reason(used().turn(one, SPREAD)) is Reason.NOTHING_STEERABLE


def test_every_reason_has_words():
    for one in Reason:
        for harm in (None, *Harm):
            refusal = Refusal(one, frozenset({GPU}), request=ONE, harm=harm, mask=2, what="so it is")
            assert refusal_text(refusal).startswith("example.com/gpu: ")


def test_a_decision_in_words():
    (step,) = used().turn(ONE, SPREAD).steps
    assert list(decision_lines(step.decision)) == [
        "example.com/gpu: topology of free devices withheld on NUMA 0",
        "{cpu: 2, example.com/gpu: 1, memory: 1Gi}: NUMA 1 "
        "(without steering NUMA 0; NUMA 1 scores 1, NUMA 0 scores 18)",
    ]


def test_equal_arguments_give_equal_plans():
    assert used().turn(ONE, SPREAD) == used().turn(ONE, SPREAD)
