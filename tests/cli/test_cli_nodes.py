"""The strategy that ``numaplace nodes`` shows for each resource, and the features that are off."""

import io
import json
from dataclasses import replace

import msgspec
import pytest
from numaplace.api.state import InactiveFeature, State, numa_nodes_of
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.names import MARKER, Strategy
from numaplace.core.state.view import AlignmentPolicy
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.run import Simulator

GPU, SPREAD = "nvidia.com/gpu", Strategy.LEAST_ALLOCATED
GATED = {"served": (MARKER,), "gated": True}
NODE = """
node:
  numaNodes: [{id: 0, cpus: "0-3"}, {id: 1, cpus: "4-7"}]
  devices: [{resource: nvidia.com/gpu, numa: 0, count: 2}]
kubelet: {cpuManagerPolicy: static, reservedSystemCPUs: "0"}
"""


@pytest.mark.parametrize(
    ("policy", "daemon", "cpu", "gpu"),
    [
        pytest.param("restricted", {}, None, None, id="observed"),
        pytest.param("none", {"served": (GPU,)}, None, SPREAD, id="relayed"),
        pytest.param("none", {"strategies": {GPU: "most-allocated"}}, None, "most-allocated", id="own"),
        pytest.param("none", {"nri": True}, SPREAD, None, id="exclusive CPUs"),
        pytest.param("restricted", GATED, SPREAD, SPREAD, id="marker"),
        pytest.param("none", GATED, None, None, id="marker without alignment"),
    ],
)
def test_a_resource_shows_the_strategy_that_places_it(tmp_path, policy, daemon, cpu, gpu):
    view = Simulator(parse_scenario(NODE, source="node")).node.view()
    view = replace(view, policy=AlignmentPolicy(PolicyName(policy)))
    state = State("0", numa_nodes_of(view.topology), strategy=SPREAD).with_view(view, created_seconds={})
    (tmp_path / "daemons").write_bytes(b"n1 " + msgspec.json.encode(msgspec.structs.replace(state, **daemon)))
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    assert main(["nodes", "--daemons", str(tmp_path / "daemons"), "-o", "json"], console) == 0
    [shown] = json.loads(console.out.getvalue())["nodes"]
    strategies = {resource["name"]: resource["effectiveStrategy"] for resource in shown["resources"]}
    assert (strategies["cpu"], strategies[GPU]) == (cpu, gpu)
    assert main(["nodes", "--daemons", str(tmp_path / "daemons")], console) == 0
    assert console.out.getvalue().splitlines()[-1].split()[-1] == (gpu or "-")


def test_a_feature_that_is_off_is_named_with_its_nodes_and_its_cause(tmp_path):
    view = Simulator(parse_scenario(NODE, source="node")).node.view()
    state = State("0", numa_nodes_of(view.topology), strategy=SPREAD).with_view(view, created_seconds={})
    breaker = "the circuit breaker is open"
    causes = {"n1": breaker, "n2": None, "n3": breaker, "n4": "the kubelet is not tested"}
    with (tmp_path / "daemons").open("w") as daemons:
        for node, cause in causes.items():
            off = (InactiveFeature("steering", cause),) if cause else ()
            print(node, msgspec.json.encode(msgspec.structs.replace(state, off=off)).decode(), file=daemons)
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    assert main(["nodes", "--daemons", str(tmp_path / "daemons")], console) == 0
    assert console.out.getvalue().splitlines()[-2:] == [
        "steering is off on n1, n3: the circuit breaker is open",
        "steering is off on n4: the kubelet is not tested",
    ]
