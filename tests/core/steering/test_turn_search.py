"""A turn's plan: the search's shortcut changes no result, and a caller can end the plan early."""

import random
from dataclasses import replace
from itertools import combinations, count

import pytest
from numaplace.core.managers.admission import Scope
from numaplace.core.model.mask import mask_of, nodes_of
from numaplace.core.model.names import CPU, MARKER, MEMORY, Strategy
from numaplace.core.model.pod import ContainerKind
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.harm import harm
from numaplace.core.prediction.request import Request
from numaplace.core.steering.search import Search
from numaplace.core.steering.text import turn_clause
from numaplace.core.steering.turn import plan_turn
from numaplace.core.topology_manager.options import PolicyName
from steering_machine import GIB, GPU, NIC, VF, Hardware, Machine, per_node, request

POLICIES = [PolicyName.SINGLE_NUMA_NODE, PolicyName.RESTRICTED, PolicyName.BEST_EFFORT]
SPREAD = PlacementSettings(strategy=Strategy.LEAST_ALLOCATED)


def devices(chance, nodes):
    """Some devices may be on two NUMA nodes, or have no topology."""
    odd = chance.choice([(), (), ((0, 1),) * 2, ((),)])
    return per_node(*(chance.choice([0, 2, 4, 4]) for _ in range(nodes))) + odd


def amounts(chance, *names):
    chosen = {name: chance.choice([1, 1, 1, 2, 5]) for name in chance.sample(names, chance.randint(1, 2))}
    return {CPU: chance.choice([0, 1, 2, 3]), MEMORY: chance.randint(1, 4) * GIB, **chosen}


def random_turn(chance, policy):
    nodes = chance.randint(2, 5)
    found = {name: devices(chance, nodes) for name in (GPU, VF, NIC)}
    scope = chance.choice(list(Scope))
    machine = Machine(Hardware(nodes, (8,) * nodes, (16,) * nodes, found, policy=policy, scope=scope))
    for number in range(chance.randint(1, 2 * nodes)):
        machine.create(f"p{number}", Request.of(amounts(chance, GPU, VF, NIC)))
    pod = Request.of(*(amounts(chance, GPU, VF, NIC, MARKER) for _ in range(chance.randint(1, 2)))).pod()
    if chance.random() < 0.3:
        pod = replace(pod, init_containers=(replace(pod.containers[0], name="i", kind=ContainerKind.INIT),))
    node = machine.hardware.steering_node()
    return replace(node, steerable=node.steerable | {MARKER}), machine.state(), pod


@pytest.mark.parametrize("policy", POLICIES)
def test_the_shortcut_gives_the_plan_of_the_full_search(policy, monkeypatch):
    chance = random.Random(policy.value)
    cases = [random_turn(chance, policy) for _ in range(100)]

    def plans():
        merges = count()
        found = [plan_turn(*one, settings=SPREAD, should_stop=lambda: next(merges) < 0) for one in cases]
        return found, next(merges)

    quick, fewer = plans()
    monkeypatch.setattr("numaplace.core.steering.turn._rivals", lambda *_: 0)
    full, more = plans()
    assert quick == full
    assert sum(turn.steers for turn in full) >= 20
    assert fewer < more


def test_no_subset_of_a_withheld_set_would_work(monkeypatch):
    sizes = []

    class Checked(Search):
        def __init__(self, *node, wanted, outcome, **more):
            super().__init__(*node, wanted=wanted, outcome=outcome, **more)
            self.works = lambda some: (
                outcome(some).mask == wanted.mask and not harm(outcome(some), instead_of=outcome({}))
            )

        def run(self, **hints):
            found = super().run(**hints)
            if isinstance(found, dict):
                pairs = [(name, node) for name, mask in found.items() for node in nodes_of(mask)]
                sizes.append(len(pairs))
                assert self.works(found)
                for some in (one for size in range(len(pairs)) for one in combinations(pairs, size)):
                    assert not self.works(
                        {name: mask_of(n for of, n in some if of == name) for name, _ in some}
                    )
            return found

    monkeypatch.setattr("numaplace.core.steering.turn.Search", Checked)
    chance = random.Random(0)
    for policy in POLICIES * 100:
        plan_turn(*random_turn(chance, policy), settings=SPREAD)
    assert sum(size > 1 for size in sizes) >= 10


@pytest.mark.parametrize("gpus", [1, 5], ids=["steered", "rejected"])
def test_a_plan_that_is_stopped_at_any_point_neither_steers_nor_rejects(gpus):
    machine = Machine(Hardware(devices={GPU: per_node(4, 4)}))
    machine.create("first", request(gpu=1))
    case = machine.hardware.steering_node(), machine.state(), Request.of({GPU: 1}, {GPU: gpus}).pod()
    calls = count()
    whole = plan_turn(*case, settings=SPREAD, should_stop=lambda: next(calls) < 0)
    assert (whole.steers, whole.rejected) == (gpus == 1, gpus == 5)
    merges = next(calls)
    assert merges > 4
    for allowed in range(merges):
        turn = plan_turn(*case, settings=SPREAD, should_stop=iter([*[False] * allowed, True]).__next__)
        assert (turn.steers, turn.rejected) == (False, False)
        assert turn_clause(turn.refusal) == "numaplace did not choose the pod's NUMA node in time"
