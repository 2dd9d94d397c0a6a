"""KEP-6007's user stories and worked examples on a stock kubelet, with a turn for each pod.

The scenario files are those of the simulator (tests/cases/scenarios). What they expect of a kubelet that has
the KEP's strategies (``enforcement: kubelet``), this kubelet does with steering. In each turn, it sees the
topology that the simulator withholds.
"""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.conformance import normalise
from harness.equipped import EquippedNode
from harness.flows import run_one_by_one
from harness.landing import Landing, land, landings, vanish
from harness.logs import LogKeeper
from harness.podresources import Held
from harness.pods import Container, Pod, unique
from harness.report import Report
from harness.scenario_node import Scenario, fill, load_case, merged, pod_of, scenario_node
from harness.turns import Gate, Withheld, gated
from numaplace.core.model.names import MARKER
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate

CASES = Path(__file__).parent.parent / "tests" / "cases" / "scenarios"
STORIES, STORY_VARIANTS = load_case(CASES / "kep-6007-stories-steering.yaml")
EXAMPLES = {name: load_case(CASES / f"kep-6007-{name}.yaml") for name in ("example-1", "example-2")}
SPREAD, PACKED = STORY_VARIANTS["1 and 3, in the kubelet"], STORY_VARIANTS["2, in the kubelet"]


def without_devices(nodes: Mapping[str, int], **more: int) -> Scenario:
    """Return story 1 for pods that have no devices, with the NUMA node of each."""
    container = {"name": "c", "cpu": 4, "memory": "1Gi", **more}
    return {
        "placement": SPREAD["placement"],
        "steps": [{"create": {"name": name, "containers": [container]}} for name in nodes],
        "expect": {name: {"numa": [node]} for name, node in nodes.items()},
    }


TOLD = {
    "1 and 3": SPREAD,
    "2": PACKED,
    "1 with the marker": without_devices({"a": 0, "b": 1, "c": 2}, **{MARKER: 1}),
    "1 with nothing to steer by": without_devices({"a": 0, "b": 0}),
}


def simulated_sets(scenario: Scenario) -> dict[str, Withheld]:
    """Return what the simulator withholds in the turn of each pod of the scenario."""
    with_gate = {**scenario, "placement": {**scenario["placement"], "enforcement": "gate"}}
    document = run_document(simulate(parse_scenario(json.dumps(normalise(with_gate)), source="case")))
    return {
        step["pod"]: {name: frozenset(nodes) for name, nodes in step["steering"]["withheld"].items()}
        for step in document["steps"]
        if "pod" in step
    }


def play(gate: Gate, scenario: Scenario) -> dict[str, Landing]:
    """Play a scenario's steps, and delete its pods again; return where they landed, by their names there."""
    sets = simulated_sets(scenario)
    pods: dict[str, Pod] = {}
    found: dict[str, Landing] = {}
    for step in scenario["steps"]:
        if "delete" in step:
            gate.delete([pods.pop(step["delete"])])
            continue
        name = step["create"]["name"]
        pod = pods[name] = pod_of(step["create"])
        response = gate.begin_turn(pod)
        assert gate.withheld() == sets[name], (name, response)
        gate.deliver(pod)
        (found[name],) = gate.settle([pod])
        gate.wait_true_topology()
    gate.delete(list(pods.values()))
    return found


def tell(site: EquippedNode, scenario: Scenario) -> dict[str, Landing]:
    placement = scenario["placement"]
    with gated(site, placement["strategy"], weights=placement.get("weights", "")) as gate:
        return play(gate, scenario)


def assert_as_expected(found: Mapping[str, Landing], expected: Scenario) -> None:
    for name, one in expected.items():
        landing = found[name]
        assert landing.admitted, (name, landing)
        assert list(landing.nodes) == one["numa"], (name, landing)


@pytest.fixture(scope="module")
def single(tools: Tools, scratch: Path, logs: LogKeeper) -> Iterator[EquippedNode]:
    with scenario_node(tools, scratch, STORIES, logs=logs) as site:
        yield site


@pytest.mark.parametrize("name", TOLD)
def test_user_story(single: EquippedNode, name: str, report: Report) -> None:
    found = tell(single, merged(STORIES, TOLD[name]))
    report.rows(f"KEP-6007 user story {name}", {"steering": [found[pod].nodes for pod in found]})
    assert_as_expected(found, TOLD[name]["expect"])


@pytest.mark.parametrize("policy", ["best-effort", "restricted"])
def test_user_story_1_under_another_policy(policy: str, tools: Tools, scratch: Path, logs: LogKeeper) -> None:
    scenario = merged(STORIES, {**SPREAD, "kubelet": {"topologyManagerPolicy": policy}})
    with scenario_node(tools, scratch, scenario, logs=logs) as site:
        assert_as_expected(tell(site, scenario), SPREAD["expect"])


HALF = {"intel.com/vf": 1, "cpu": 2, "memory": "1Gi"}


@pytest.mark.parametrize(
    ("scope", "expected"),
    [
        # The NUMA nodes of both containers, pod after pod.
        pytest.param("container", [(0, 1), (2, 3), (0, 1)], id="container"),
        pytest.param("pod", [(0, 0), (1, 1), (2, 2)], id="pod"),
    ],
)
def test_interaction_with_scope(
    scope: str, expected: list[tuple[int, int]], tools: Tools, scratch: Path, logs: LogKeeper
) -> None:
    """Container scope spreads the containers of one pod; pod scope keeps them together."""
    scenario = merged(STORIES, {"kubelet": {"topologyManagerScope": scope}})
    with scenario_node(tools, scratch, scenario, logs=logs) as site, gated(site, "least-allocated") as gate:
        for pair in expected:
            pod = Pod(unique("two"), tuple(Container(name, HALF) for name in ("a", "b")))
            gate.land([pod])
            boxes = site.node.held()[pod.name]
            assert [nodes_of(site, boxes[name]) for name in ("a", "b")] == [(node,) for node in pair]


def nodes_of(site: EquippedNode, box: Held) -> tuple[int, ...]:
    node_of_cpu = site.node.topology.node_of_cpu()
    devices = {site.hardware.node_of[id_] for ids in box.devices.values() for id_ in ids}
    return tuple(sorted(devices | {node_of_cpu[cpu] for cpu in box.cpus}))


def test_user_stories_1_and_3_of_the_kubelet_alone(single: EquippedNode) -> None:
    """What the stories complain of."""
    variant = STORY_VARIANTS["1 and 3, nobody applies the strategy"]
    with single.alone():
        pods = [pod_of(step["create"]) for step in STORIES["steps"]]
        run_one_by_one(single.node, pods)
        names = [step["create"]["name"] for step in STORIES["steps"]]
        assert_as_expected(dict(zip(names, landings(single, pods), strict=True)), variant["expect"])


@pytest.mark.parametrize("example", EXAMPLES)
def test_worked_example(example: str, tools: Tools, scratch: Path, logs: LogKeeper, report: Report) -> None:
    """All weights of a worked example, one after the other on the same node; the KEP's answers."""
    scenario, variants = EXAMPLES[example]
    rows: dict[str, list[tuple[int, ...]]] = {}
    with scenario_node(tools, scratch, scenario, logs=logs) as site:
        shares = fill(site, scenario["allocated"])
        with gated(site, "least-allocated", keep=shares) as gate:
            for name, variant in variants.items():
                placement = variant["placement"]
                if placement["enforcement"] == "kubelet":
                    gate.reload(placement["strategy"], weights=placement.get("weights", ""))
                    found = play(gate, merged(scenario, variant))
                    assert_as_expected(found, variant["expect"])
                    rows[name] = [landing.nodes for landing in found.values()]
    assert {nodes[0] for nodes in rows.values()} == {(0,), (1,)}, "the weights decide"
    report.rows(f"KEP-6007 worked {example}", rows)


def test_user_story_2_under_policy_none(tools: Tools, scratch: Path, logs: LogKeeper) -> None:
    """Without a Topology Manager, jobs are packed without a gate."""
    scenario = merged(STORIES, {**PACKED, "kubelet": {"topologyManagerPolicy": "none"}})
    with scenario_node(tools, scratch, scenario, logs=logs) as site:
        pods = [pod_of(step["create"]) for step in scenario["steps"] if "create" in step]
        with site.daemon("most-allocated", weights="cpu=0"):
            run_one_by_one(site.node, pods[:3])
            vanish(site, pods[:1])
            run_one_by_one(site.node, pods[3:])
            nodes = {tuple(one.devices) for one in landings(site, pods[1:])}
        assert len(nodes) == 1, "all jobs' devices are on one NUMA node"


def test_worked_example_1_under_policy_none(tools: Tools, scratch: Path, logs: LogKeeper) -> None:
    """Without a Topology Manager, GPUs alone decide on GPUs."""
    scenario = merged(EXAMPLES["example-1"][0], {"kubelet": {"topologyManagerPolicy": "none"}})
    (step,) = scenario["steps"]
    found = {}
    with scenario_node(tools, scratch, scenario, logs=logs) as site:
        shares = fill(site, scenario["allocated"])
        for strategy in ("most-allocated", "least-allocated"):
            with site.daemon(strategy, weights="cpu=0,memory=0", keep=shares):
                (landing,) = land(site, [pod_of(step["create"])])
                found[strategy] = landing.devices
    assert found == {"most-allocated": {1}, "least-allocated": {0}}
