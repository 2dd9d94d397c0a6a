"""``explain`` and ``simulate`` advise no setting that would stall the kubelet."""

import io
import json

import pytest
from numaplace.cli.console import Console
from numaplace.cli.main import main

GPU, NIC, PAGES = "nvidia.com/gpu", "example.com/nic", "hugepages-1Gi"
STATIC_CPUS = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}
STATIC_MEMORY = {
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}],
}
STRICT = {"topologyManagerPolicy": "single-numa-node"} | STATIC_CPUS
LARGE = {"name": "main", "cpu": 24, "memory": "8Gi", GPU: 1, NIC: 1}


def server(numa_nodes):
    nodes = range(numa_nodes)
    return {
        "numaNodes": [{"id": n, "cpus": f"{16 * n}-{16 * n + 15}", "memory": "64Gi"} for n in nodes],
        "devices": [{"resource": name, "numa": n, "count": 2} for name in (GPU, NIC) for n in nodes[1::2]],
    }


@pytest.fixture
def run(tmp_path):
    def output(command, **scenario):
        file, out = tmp_path / "scenario.json", io.StringIO()
        file.write_text(
            json.dumps({"steps": [{"create": {"name": "job", "containers": [LARGE]}}]} | scenario)
        )
        assert main([command, str(file)], Console(out=out, err=out, env={})) == 0, out.getvalue()
        return " ".join(out.getvalue().split())

    return output


@pytest.mark.parametrize(
    ("numa_nodes", "version", "kubelet", "advised"),
    [
        (4, "1.34", STRICT | STATIC_MEMORY, True),
        (8, "1.34", STRICT, False),
        (8, "1.36", STRICT, True),
        (8, "1.37", STRICT | STATIC_MEMORY, False),
    ],
)
def test_explain_advises_best_effort_only_where_it_is_quick(run, numa_nodes, version, kubelet, advised):
    text = run("explain", node=server(numa_nodes), kubeletVersion=version, kubelet=kubelet)
    assert ("best-effort" in text, "#slow-admissions" in text) == (advised, not advised)


def test_numaplaces_own_policy_has_no_such_cost(run):
    placement = {"goal": "pack", "policy": "single-numa-node", "nri": {"mode": "exclusive", "memory": True}}
    assert "under the policy best-effort" in run("explain", node=server(8), placement=placement)


@pytest.mark.parametrize(
    ("numa_nodes", "policy", "advised"),
    [(4, "best-effort", True), (8, "best-effort", False), (8, "single-numa-node", True)],
)
def test_pinned_memory_is_advised_only_where_it_is_quick(run, numa_nodes, policy, advised):
    node, kubelet = server(numa_nodes), STATIC_CPUS | {"topologyManagerPolicy": policy}
    node["numaNodes"][0][PAGES] = "4Gi"
    text = run("simulate", node=node, kubelet=kubelet, placement={"goal": "spread"})
    assert f"{PAGES} is missing" in text
    assert ("memoryManagerPolicy: Static" in text, "after a reboot" in text) == (advised, advised)
