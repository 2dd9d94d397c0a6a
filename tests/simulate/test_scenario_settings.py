"""A scenario's ``placement`` section has the configuration's keys, and its pods have annotations."""

import pytest
from numaplace.simulate.simulator.comparison import compare, settings_for
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.explain import explain
from numaplace.simulate.simulator.run import simulate
from numaplace.util.errors import ScenarioError
from scenario_cases import parse

GPU = "example.com/gpu"
CONTAINERS = [{"name": "main", GPU: 1, "cpu": 1, "memory": "1Gi"}]
SPREAD = {"numaplace.io/strategy": "least-allocated"}
OWN = [{"name": GPU, "strategy": "least-allocated"}]


def scenario(second=None, policy_of_kubelet="none", **placement):
    second = second or {"name": "second", "containers": CONTAINERS}
    return parse(
        {
            "node": {
                "numaNodes": [{"id": 0, "cpus": "0-3"}, {"id": 1, "cpus": "4-7"}],
                "devices": [{"resource": GPU, "numa": numa, "count": 2} for numa in (0, 1)],
            },
            "kubelet": {"topologyManagerPolicy": policy_of_kubelet},
            "placement": {"strategy": "most-allocated", "enforcement": "preferred", **placement},
            "steps": [{"create": {"name": "first", "containers": CONTAINERS}}, {"create": second}],
        }
    )


def last_container(played):
    return run_document(simulate(played))["steps"][-1]["containers"][0]


@pytest.mark.parametrize("enforcement", ["preferred", "steering", "nri"])
@pytest.mark.parametrize(
    "pod",
    [
        {"name": "second", "annotations": SPREAD, "containers": CONTAINERS},
        {
            "metadata": {"name": "second", "annotations": {**SPREAD, "other": {"any": ["thing"]}}},
            "spec": {"containers": CONTAINERS},
        },
    ],
)
def test_an_annotation_applies_where_it_is_allowed(pod, enforcement):
    allowed = scenario(pod, enforcement=enforcement, podOverrides=["strategy"])
    assert (last_container(allowed)["devices"][GPU]["numa"], allowed.notes) == ([1], ())
    assert explain(allowed).plugin.strategy == "least-allocated"
    ignored = scenario(pod, enforcement=enforcement)
    assert last_container(ignored)["devices"][GPU]["numa"] == [0]
    [note] = ignored.notes
    assert "placement.podOverrides" in note


@pytest.mark.parametrize("enforcement", ["preferred", "nri"])
def test_a_resource_has_its_own_strategy(enforcement):
    assert last_container(scenario(enforcement=enforcement, resources=OWN))["devices"][GPU]["numa"] == [1]


def test_a_column_of_a_comparison_has_one_strategy():
    played = scenario(resources=OWN)
    columns = {found.setting.title: found for found in compare(played, settings_for(played), runs=1, seed=0)}
    assert columns["pack"].spreads != columns["spread"].spreads


def test_a_resource_without_topology():
    played = scenario(resources=[{"name": GPU, "gpu": {"vendor": "amd"}, "excludeTopology": True}])
    assert last_container(played)["devices"][GPU]["numa"] == []


@pytest.mark.parametrize(
    ("placement", "policy", "enforcement", "numa"),
    [
        ({"goal": "spread"}, "none", "preferred", 1),
        ({"goal": "pack"}, "none", "preferred", 0),
        ({"goal": "spread"}, "single-numa-node", "gate", 0),
        ({"goal": "spread", "attached": []}, "single-numa-node", "gate", 1),
        ({"goal": "pack", "strategy": "least-allocated", "attached": []}, "restricted", "gate", 1),
        ({"goal": "observe"}, "single-numa-node", "off", 0),
        ({"goal": "spread", "enforcement": "off"}, "single-numa-node", "off", 0),
        ({"goal": "spread", "nri": {"mode": "exclusive"}}, "none", "nri", 1),
        ({"resources": OWN}, "none", "preferred", 1),
        ({"strategy": "least-allocated"}, "single-numa-node", "gate", 1),
        ({"strategy": "least-allocated", "steering": {"mode": "off"}}, "single-numa-node", "preferred", 0),
    ],
)
def test_enforcement_follows_from_the_settings_and_the_kubelet(placement, policy, enforcement, numa):
    played = scenario(**{"strategy": None, "enforcement": None} | placement, policy_of_kubelet=policy)
    assert (played.enforcement, last_container(played)["devices"][GPU]["numa"]) == (enforcement, [numa])


def test_reserved_cpus():
    assert last_container(scenario(enforcement="nri", nri={"reservedCPUs": "0-1"}))["cpus"] == "3"


def test_a_resource_that_the_node_lacks_is_noted():
    [note] = scenario(resources=[{"name": "example.com/typo", "strategy": "none"}]).notes
    assert "example.com/typo" in note


@pytest.mark.parametrize(
    ("placement", "problem"),
    [
        ({"podOverrides": ["policy"]}, r"placement.podOverrides\[0\]"),
        ({"nri": {"mode": "exclusive"}}, "placement.nri.mode: exclusive contradicts"),
        ({"nri": {"mode": "follow"}, "enforcement": "nri"}, "placement.nri.mode: follow contradicts"),
        ({"resources": OWN * 2}, "placement.resources: example.com/gpu is listed twice"),
        ({"http": {}}, 'unknown key "http"'),
    ],
)
def test_invalid_settings(placement, problem):
    with pytest.raises(ScenarioError, match=problem):
        scenario(**placement)
