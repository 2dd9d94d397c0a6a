"""``enforcement: gate`` against ``enforcement: kubelet``, the KEP's own engine, with nothing declared."""

import json
import random
from dataclasses import replace
from pathlib import Path

import pytest
from effort import combinations_of, sample
from numaplace.core.model.pod import PodOverride
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Create, Enforcement
from numaplace.simulate.simulator.comparison import Setting, with_setting
from numaplace.simulate.simulator.results import Created
from numaplace.simulate.simulator.run import Simulator, simulate
from numaplace.simulate.simulator.unmarked import marker_notes
from yaml_text import read_yaml

VF, GPU, MARKER = "example.com/vf", "example.com/gpu", "numaplace.io/numa"
POLICIES = ["single-numa-node", "restricted", "best-effort"]


def scenario(steps, enforcement, *, policy="single-numa-node", scope="container", **placement):
    document = {
        "node": {
            "numaNodes": [{"id": n, "cpus": f"{n * 16}-{n * 16 + 15}", "memory": "32Gi"} for n in range(4)],
            "devices": [
                {"resource": resource, "numa": n, "count": count}
                for resource, count in ((VF, 8), (GPU, 4))
                for n in range(4)
            ],
        },
        "kubelet": {
            "topologyManagerPolicy": policy,
            "topologyManagerScope": scope,
            "cpuManagerPolicy": "static",
            "memoryManagerPolicy": "Static",
            "reservedSystemCPUs": "0",
            "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}],
        },
        "placement": {"strategy": "least-allocated", "enforcement": enforcement, **placement},
        "steps": steps,
    }
    return parse_scenario(json.dumps(document), source="case")


def create(name, *containers, init=()):
    def named(prefix, amounts):
        return [{"name": f"{prefix}{n}", "memory": "1Gi", **one} for n, one in enumerate(amounts)]

    return {
        "create": {"name": name, "containers": named("c", containers), "initContainers": named("i", init)}
    }


def container(chance):
    devices = chance.choice([{VF: 1}, {VF: 2}, {GPU: 1}, {VF: 1, GPU: 1}, {MARKER: 1}, {MARKER: 1}])
    return {"cpu": chance.choice([1, 2, 3, "500m"]), "memory": f"{chance.randint(1, 3)}Gi", **devices}


def history(chance):
    """The first pod leaves NUMA node 0 empty later, so that packing differs from the kubelet's own order."""
    steps, live = [create("first", {"cpu": 15, VF: 1})], []
    for number in range(20):
        if number == 2:
            steps.append({"delete": "first"})
        if len(live) > 6:
            steps.append({"delete": live.pop(chance.randrange(len(live)))})
        apps = [container(chance) for _ in range(chance.randint(1, 2))]
        # An init container with more CPUs or devices than the apps would make the node's state unknown.
        init = chance.choice(
            [[], [], [{**apps[0], "memory": "4Gi"}], [{**container(chance), "restartPolicy": "Always"}]]
        )
        live.append(f"p{number}")
        steps.append(create(live[-1], *apps, init=init))
    return steps


def places(played):
    return [
        (
            step.pod,
            step.admitted and all(one.preferred for one in step.containers),
            [(one.affinity, one.cpus) for one in step.containers],
        )
        for step in simulate(played).steps
        if isinstance(step, Created)
    ]


def masks(played):
    return [[mask for mask, _ in containers] for _, _, containers in places(played)]


@pytest.mark.parametrize("strategy", ["least-allocated", "most-allocated"])
@pytest.mark.parametrize(("policy", "scope"), combinations_of(POLICIES, ["container", "pod"]))
def test_mixed_histories_land_where_the_kep_puts_them(policy, scope, strategy):
    differs_from_stock = False
    all_weights = list(enumerate(["", "cpu=0", f"{VF}=5,memory=0"]))
    for seed, weights in sample(all_weights, seed=f"{policy} {strategy}"):
        steps = history(random.Random(f"{policy} {scope} {strategy} {seed}"))
        settings = {"policy": policy, "scope": scope, "strategy": strategy, "weights": weights}
        wanted = places(scenario(steps, "kubelet", **settings))
        # A pod that the KEP cannot align may fare better behind the gate, and the histories part.
        aligned = next((n for n, (_, fits, _) in enumerate(wanted) if not fits), len(wanted))
        assert places(scenario(steps, "gate", **settings))[:aligned] == wanted[:aligned]
        if not differs_from_stock:
            differs_from_stock = places(scenario(steps, "off", **settings))[:aligned] != wanted[:aligned]
    assert differs_from_stock


@pytest.mark.parametrize("name", ["stories-steering", "example-1", "example-2"])
def test_the_stories_of_the_kep_need_nothing_but_the_marker(name):
    case = read_yaml((Path(__file__).parents[1] / f"cases/scenarios/kep-6007-{name}.yaml").read_text())
    variants = [one for one in case["variants"] if one["placement"].get("enforcement") == "kubelet"]
    assert variants
    for variant in variants:
        document = {**case["scenario"], "placement": {**variant["placement"], "enforcement": "gate"}}
        document["steps"] = variant.get("steps", document["steps"])
        for step in document["steps"]:
            for box in step["create"]["containers"] if "create" in step else ():
                box.update({} if any("/" in key for key in box) else {MARKER: 1})
        found = places(parse_scenario(json.dumps(document), source=name))
        assert {
            pod: [boxes[0][0].bit_length() - 1] for pod, _, boxes in found if pod in variant["expect"]
        } == {pod: expected["numa"] for pod, expected in variant["expect"].items()}, variant["id"]


def test_a_pod_is_not_steered_if_its_first_container_would_take_the_room_of_its_second():
    fill = [create(f"f{n}", {"cpu": 1, VF: size}) for n, size in enumerate((6, 6, 6))]
    steps = [*fill, create("p", {"cpu": 1, VF: 2}, {"cpu": 1, VF: 8})]
    assert not places(scenario(steps, "kubelet"))[-1][1]
    assert masks(scenario(steps, "gate"))[-1] == [0b0001, 0b1000]


def test_an_init_container_that_ties_its_pod_does_not_affect_the_next_pod():
    small = {"cpu": 2, VF: 1}
    steps = [create("a", small), create("tied", small, init=[{"cpu": 2}]), create("b", small)]
    assert masks(scenario(steps, "gate")) == [[0b01], [0b01, 0b01], [0b10]]


def test_a_wide_container_is_steered_by_its_devices_and_its_marker_has_no_topology():
    steps = [
        create("a", {"cpu": "500m", VF: 1}),
        create("wide", {"cpu": 20, "memory": "40Gi", VF: 10, MARKER: 1}),
    ]
    assert masks(scenario(steps, "gate", policy="restricted"))[-1] == [0b0110]


SPREAD, UNSTEERED = [[0b01], [0b10]], [[0b01], [0b01]]


@pytest.mark.parametrize(
    ("placement", "limits", "expected"),
    [
        ({"goal": "spread"}, {GPU: 1}, UNSTEERED),
        ({"goal": "spread", "scope": "pod"}, {GPU: 1}, UNSTEERED),
        ({"goal": "spread"}, {GPU: 1, MARKER: 1}, SPREAD),
        ({"goal": "spread", "attached": []}, {GPU: 1}, SPREAD),
        ({"goal": "spread", "attached": [GPU]}, {GPU: 1, VF: 1}, SPREAD),
        ({"goal": "spread", "resources": [{"name": GPU, "gpu": {"vendor": "amd"}}]}, {GPU: 1}, SPREAD),
        ({"enforcement": "gate"}, {GPU: 1}, SPREAD),
        ({"enforcement": "steering", "attached": [GPU]}, {GPU: 1}, UNSTEERED),
    ],
)
def test_attached_devices_are_steered_only_with_the_marker(placement, limits, expected):
    played = scenario([create(name, limits) for name in "ab"], **{"enforcement": None, **placement})
    assert masks(played) == expected
    assert any(MARKER in note for note in marker_notes(played)) == (expected == UNSTEERED)


def test_the_gate_of_a_comparison_adds_the_marker_for_attached_devices():
    played = scenario([create(name, {GPU: 1}) for name in "ab"], None, goal="spread")
    assert masks(with_setting(played, Setting(Enforcement.GATE, played.placement.strategy))) == SPREAD


def test_an_attached_resource_that_the_node_lacks_is_noted():
    played = scenario([], "gate", attached=["example.com/typo"])
    assert "placement.attached: the node has no example.com/typo" in played.notes


def test_a_pod_overrides_the_strategy():
    played = scenario([create(name, {"cpu": 2, VF: 1}) for name in "abc"], "gate", strategy="most-allocated")
    played = replace(played, placement=replace(played.placement, pod_overrides=(PodOverride.STRATEGY,)))
    simulator, found = Simulator(played), []
    for number, step in enumerate(played.steps):
        annotations = {"numaplace.io/strategy": "least-allocated"} if number == 2 else {}
        result = simulator.play(Create(replace(step.pod, annotations=annotations)), number=number)
        found.append(result.containers[0].affinity)
    assert found == [0b01, 0b01, 0b10]
