"""What holds of every run: nothing is given twice, nothing is lost, nothing depends on chance."""

import json
from dataclasses import replace

import pytest
from effort import examples
from generated_scenarios import RESOURCES, assert_disjoint, scenarios
from hypothesis import given, settings
from numaplace.config.yamlfile.names import parse_cpu_list
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Create, Delete
from numaplace.simulate.simulator.document import run_document, step_document
from numaplace.simulate.simulator.results import Created
from numaplace.simulate.simulator.run import Simulator, simulate


def parsed(document):
    return parse_scenario(json.dumps(document), source="generated")


@settings(max_examples=examples(60))
@given(scenarios())
def test_never_more_than_there_is_and_nothing_twice(document):
    simulator = Simulator(parsed(document))
    living = {}
    for number, step in enumerate(parsed(document).steps):
        result = simulator.play(step, number=number)
        if isinstance(step, Delete):
            living.pop(step.name)
        elif isinstance(result, Created):
            living[result.pod] = step_document(result)
        for node in simulator.node.use():
            for resource, allocated in node.allocated.items():
                assert 0 <= allocated <= node.allocatable[resource]
        admitted = [one for one in living.values() if one["admitted"]]
        assert_disjoint(admitted)


def _comparable(simulator):
    """Each node's use, and the sum of its memory: within a group bytes may return to another node."""
    use = simulator.node.use()
    exact = [{name: number for name, number in node.allocated.items() if name != "memory"} for node in use]
    return exact, sum(node.allocated["memory"] for node in use)


@settings(max_examples=examples(40))
@given(scenarios())
def test_a_refused_pod_changes_nothing_and_all_deleted_is_as_new(document):
    scenario = parsed(document)
    simulator = Simulator(scenario)
    new = simulator.node.use()
    for number, step in enumerate(scenario.steps):
        before = _comparable(simulator)
        result = simulator.play(step, number=number)
        if isinstance(result, Created) and not result.admitted:
            assert _comparable(simulator) == before
    for pod in tuple(simulator.node.kubelet.pods.values()):
        simulator.play(Delete(pod.name), number=99)
    after = simulator.node.use()
    if any(isinstance(step, Create) and step.pod.init_containers for step in scenario.steps):
        # The kubelet's own account: memory that an init container left to its pod may never come free again.
        after, new = (
            [replace(node, allocated=_without_memory(node)) for node in use] for use in (after, new)
        )
    assert list(after) == list(new)


def _without_memory(node):
    return {name: amount for name, amount in node.allocated.items() if name != "memory"}


@settings(max_examples=examples(30))
@given(scenarios())
def test_the_same_scenario_gives_the_same_outcome(document):
    assert run_document(simulate(parsed(document))) == run_document(simulate(parsed(document)))


@settings(max_examples=examples(40))
@given(scenarios())
def test_what_is_admitted_gets_what_it_asks_for(document):
    specs = {step["create"]["name"]: step["create"] for step in document["steps"] if "create" in step}
    for step in run_document(simulate(parsed(document)))["steps"]:
        if not step.get("admitted"):
            continue
        spec = {
            one["name"]: one
            for kind in ("initContainers", "containers")
            for one in specs[step["pod"]].get(kind, [])
        }
        for container in step["containers"]:
            asked = spec[container["name"]]
            for resource in RESOURCES:
                held = container["devices"].get(resource, {"ids": []})["ids"]
                assert len(held) == asked.get(resource, 0)
            whole = isinstance(asked["cpu"], int)
            assert len(parse_cpu_list(container["cpus"])) == (asked["cpu"] if whole else 0)


@settings(max_examples=examples(30))
@given(scenarios())
def test_single_numa_node_admits_on_one_numa_node_only(document):
    document["kubelet"]["topologyManagerPolicy"] = "single-numa-node"
    for step in run_document(simulate(parsed(document)))["steps"]:
        for container in step["containers"] if step.get("admitted") else ():
            assert container["preferred"]
            if len(document["node"]["numaNodes"]) > 1:
                assert len(container["affinity"]) == 1


@pytest.mark.parametrize("enforcement", ["off", "kubelet", "preferred"])
def test_progress_is_told_of_every_step(enforcement):
    document = {
        "node": {"numaNodes": [{"id": 0, "cpus": "0-3"}]},
        "placement": {"enforcement": enforcement},
        "steps": [{"create": {"name": f"p{n}", "containers": [{"name": "c"}]}} for n in range(3)],
    }
    done = []
    simulate(parsed(document), progress=done.append)
    assert done == [1, 2, 3]
