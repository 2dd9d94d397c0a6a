"""Turns without an API server: each static pod is announced by ``POST /turn``, as the gate would."""

import json
import random
from pathlib import Path
from typing import Any

import pytest
from harness.backend import Tools
from harness.conformance import normalise
from harness.landing import land, landings, settle
from harness.logs import LogKeeper
from harness.scenario_node import load_case, merged, pod_of, scenario_node
from harness.steering import count, samples
from harness.turns import GATE, turn_request, wait_steering
from harness.waiters import until
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import MARKER
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.run import simulate

VF = "intel.com/vf"
STORIES, _ = load_case(Path(__file__).parents[1] / "tests/cases/scenarios/kep-6007-stories-steering.yaml")


def mixed_pods() -> list[dict[str, Any]]:
    """Return pods of several sizes; a third has no VF, some have two containers or an init container."""
    chance = random.Random(6007)

    def container(name: str, number: int) -> dict[str, Any]:
        devices = {VF: 1} if number % 3 else {MARKER: 1}
        return {"name": name, "cpu": chance.randint(1, 4), "memory": "1Gi", **devices}

    pods = [{"name": f"p{n}", "containers": [container("a", n)]} for n in range(12)]
    pods[3]["containers"].append(container("b", 1))
    pods[4]["containers"].append(container("b", 0))
    pods[5]["initContainers"] = [{**pods[5]["containers"][0], "name": "i"}]
    return pods


@pytest.mark.parametrize("policy", ["single-numa-node", "restricted"])
def test_mixed_pods_land_where_the_kep_puts_them(
    policy: str, tools: Tools, scratch: Path, logs: LogKeeper
) -> None:
    scenario = merged(STORIES, {"kubelet": {"topologyManagerPolicy": policy}})
    steps = [{"create": pod} for pod in mixed_pods()]
    kep = {**scenario, "steps": steps, "placement": {"strategy": "least-allocated", "enforcement": "kubelet"}}
    wanted = [
        tuple(sorted({node for one in step.containers for node in nodes_of(one.affinity)}))
        for step in simulate(parse_scenario(json.dumps(normalise(kep)), source="case")).steps
    ]
    pods = [pod_of(step["create"]) for step in steps]
    with (
        scenario_node(tools, scratch, scenario, logs=logs) as site,
        site.daemon("least-allocated", steering={}, pods_api=True, settings=GATE) as daemon,
    ):
        wait_steering(daemon)
        responses = []
        for pod in pods:
            responses.append(daemon.post("/turn", turn_request(pod)))
            site.node.create(pod)
        settle(site, pods)
        assert [one.nodes for one in landings(site, pods)] == wanted, responses
        until(lambda: count(daemon, "turns_total") == len(pods), "the last turn to end")
        ends = samples(daemon, "turns_total")
        assert count(daemon, "turns_total", end="admitted", interrupted="false") == len(pods), ends
        assert not site.hidden()

        large = pod_of({"name": "large", "containers": [{"name": "a", "cpu": 16, "memory": "1Gi", VF: 1}]})
        response = daemon.post("/turn", turn_request(large))
        assert (response["verdict"], response["reason"]) == ("reject", land(site, [large])[0].refusal)
