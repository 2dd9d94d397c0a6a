"""Turns on the real kubelet: each static pod is announced by ``POST /turn``, as the gate would."""

from __future__ import annotations

import json
import random
from pathlib import Path
from typing import Any

import pytest
from harness.backend import Tools
from harness.conformance import normalise
from harness.daemon import Daemon
from harness.kubelet import NODE_NAME
from harness.landing import land, landings, settle
from harness.logs import LogKeeper
from harness.pods import Pod
from harness.scenario_node import load_case, merged, pod_of, scenario_node
from harness.steering import count, samples
from harness.waiters import until
from numaplace.core.model.mask import nodes_of
from numaplace.core.model.names import MARKER
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.run import simulate

VF = "intel.com/vf"
STORIES, _ = load_case(Path(__file__).parents[1] / "tests/cases/scenarios/kep-6007-stories-steering.yaml")


def turn(daemon: Daemon, pod: Pod, **fields: object) -> Any:
    manifest = pod.manifest()
    manifest["metadata"] |= {"name": f"{pod.name}-{NODE_NAME}", "uid": pod.name}
    return daemon.post("/turn", {"pod": manifest, "waitSeconds": 8, **fields})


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
    gate = {"gate": {"serviceAccount": "gate", "marker": True}}
    with (
        scenario_node(tools, scratch, scenario, logs=logs) as site,
        site.daemon("least-allocated", steering={}, pods_api=True, settings=gate) as daemon,
    ):
        daemon.wait_ready()
        until(lambda: turn(daemon, pods[0], check=True)["reason"] == "nothing-to-gain", "steering to start")
        responses = []
        for pod in pods:
            responses.append(turn(daemon, pod))
            site.node.create(pod)
        settle(site, pods)
        assert [one.nodes for one in landings(site, pods)] == wanted, responses
        until(lambda: count(daemon, "turns_total") == len(pods), "the last turn to end")
        ends = samples(daemon, "turns_total")
        assert count(daemon, "turns_total", end="admitted", interrupted="false") == len(pods), ends
        assert not site.hidden()

        large = pod_of({"name": "large", "containers": [{"name": "a", "cpu": 16, "memory": "1Gi", VF: 1}]})
        response = turn(daemon, large)
        assert (response["verdict"], response["reason"]) == ("reject", land(site, [large])[0].refusal)
