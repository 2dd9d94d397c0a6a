"""``explain`` says that a failed pod's devices come last."""

import io
import json

import pytest
from numaplace.cli.console import Console
from numaplace.cli.main import main

GPU = "nvidia.com/gpu"
STATE = {
    "version": "0",
    "numaNodes": [{"id": 0, "cpus": "0-3"}],
    "policy": "none",
    "cpus": {"allocatable": ""},
    "admission": {"allocatable": {"cpu": 4000}},
    "devices": [{"resource": GPU, "numaNodes": [0], "healthy": 2, "allocated": 0}],
    "doubtful": {GPU: 1},
}


@pytest.mark.parametrize(("limits", "is_said"), [({GPU: 1}, True), ({"cpu": 1}, False)])
def test_a_pod_that_requests_the_resource_gets_the_reason(tmp_path, limits, is_said):
    containers = [{"name": "main", "resources": {"limits": limits}}]
    pod, nodes = tmp_path / "pod.json", tmp_path / "nodes"
    pod.write_text(json.dumps({"kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": containers}}))
    nodes.write_text(f"a {json.dumps(STATE)}\n")
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    assert main(["explain", "-f", str(pod), "--daemons", str(nodes)], console) == 0
    assert (f"a pod has just failed comes last: 1 {GPU}." in console.out.getvalue()) is is_said
