"""Bursts of pods of which each is planned on the predicted state after the one before."""

from random import Random

import pytest
from effort import examples, part
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from never_worse import steer_and_compare
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import CPU, MEMORY
from numaplace.core.prediction.request import Request
from numaplace.core.steering.turn import plan_turn
from numaplace.core.topology_manager.options import PolicyName
from specified_node import PACK, SPREAD
from steering_machine import GIB, GPU, NIC, VF, Hardware, Machine, as_pod, per_node, pick, request


def case(seed: int, *, policy: PolicyName):
    rng = Random(seed)
    nodes = rng.choice((2, 2, 3, 4))
    names = rng.sample((GPU, VF, NIC), rng.choice((1, 2, 2, 3)))
    each = {name: rng.choice((2, 3, 4, 6)) for name in names}
    hardware = Hardware(
        nodes,
        rng.choice(((), (6,) * nodes, (12,) * nodes)),
        rng.choice(((), (12,) * nodes)),
        {name: per_node(*[each[name]] * nodes) for name in names},
        policy=policy,
        scope=rng.choice(list(Scope)),
        unpinned_gib=rng.choice(((), (5,) * nodes)),
    )
    requests = []
    for _ in range(rng.choice((1, 1, 2, 3))):
        containers = [
            {name: rng.choice((0, 1, 1, 2)) for name in names}
            | rng.choice(({}, {CPU: 1, MEMORY: GIB}, {CPU: 3, MEMORY: 2 * GIB}))
            for _ in range(rng.choice((1, 1, 1, 2)))
        ]
        requests.append(Request.of(*containers))
    requests = [one for one in requests if any(one.containers)]
    return rng, hardware, tuple(requests)


POLICIES = [PolicyName.SINGLE_NUMA_NODE, PolicyName.RESTRICTED, PolicyName.BEST_EFFORT]


@pytest.mark.parametrize("policy", POLICIES)
def test_no_pod_of_a_burst_comes_off_worse_and_the_predicted_state_gives_the_same_plan(policy):
    """In half of the runs, pods go as well."""
    steered = 0
    for seed in range(part(42)):
        rng, hardware, requests = case(seed, policy=policy)
        machine, settings, after = Machine(hardware), rng.choice((PACK, SPREAD)), None
        for number in range(10 if requests else 0):
            one = as_pod(f"p{number}", rng.choice(requests))
            turn = plan_turn(hardware.steering_node(), after, one, settings=settings) if after else None
            listed = machine.turn(one, settings)
            assert turn is None or turn.steps == listed.steps, (seed, number)
            after = (turn or listed).after
            steered += steer_and_compare(machine, one.name, one, settings)
            if seed % 2 and rng.random() < 0.3:
                machine.delete(f"p{rng.randrange(number + 1)}")
                after = None
    assert steered > part(42) / 2, "the runs must steer some pods"


def test_a_burst_is_spread_without_a_list():
    hardware = Hardware(4, (8,) * 4, (16,) * 4, {GPU: per_node(4, 4, 4, 4)})
    machine = Machine(hardware)
    state, homes = machine.state(), []
    for number in range(16):
        one = as_pod(f"p{number}", request(gpu=1, cpu=2, memory=2))
        turn = plan_turn(hardware.steering_node(), state, one, settings=SPREAD)
        homes.append(pick(machine.admit_in_turn(one, turn)))
        state = turn.after
    assert homes == [(number % 4,) for number in range(16)]


@settings(max_examples=examples(60), suppress_health_check=list(HealthCheck))
@given(st.randoms(use_true_random=False))
def test_any_history_of_any_pods_gives_plans(rng):
    """No errors, and a reason for each turn that withholds nothing."""
    _, hardware, requests = case(rng.randrange(10_000), policy=rng.choice(list(PolicyName)))
    machine = Machine(hardware)
    for number in range(8):
        other = request(gpu=rng.choice((0, 1, 5)), vf=rng.choice((0, 1)), cpu=rng.choice((0, 2)))
        one = rng.choice((*requests, other))
        turn = machine.turn(one, SPREAD)
        assert turn.steers == (turn.refusal is None)
        machine.steer(f"p{number}", one, SPREAD)
        if rng.random() < 0.3:
            machine.delete(f"p{rng.randrange(number + 1)}")
