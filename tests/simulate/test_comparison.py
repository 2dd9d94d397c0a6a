"""The same steps under several settings (``simulate --compare``)."""

import io
import json
import re
from pathlib import Path
from typing import Any

import pytest
from numaplace.cli.console import Console
from numaplace.cli.main import main
from telco_scenarios import container, printed, result, scenario

EXAMPLES = Path(__file__).parents[2] / "docs/examples"


def compared(file: Path, *more: str) -> dict[str, Any]:
    """Return by setting on which NUMA nodes each container was, and in how many runs."""
    out = io.StringIO()
    assert main(["simulate", str(file), "--compare", "-o", "json", *more], Console(out=out, env={})) == 0
    return {
        f"{one['enforcement']} {one['strategy']}": one["problems"]
        or {
            container["pod"]: {tuple(numa["nodes"]): numa["runs"] for numa in container["numa"]}
            for container in one["containers"]
        }
        for one in json.loads(out.getvalue())["settings"]
    }


def test_under_an_aligning_policy():
    found = compared(EXAMPLES / "scenario-steering.yaml", "--runs", "2")
    first, second = {(0,): 1}, {(1,): 1}
    assert found["off none"]["upf-1"] == {(0,): 2}
    assert found["preferred least-allocated"]["upf-1"] == first
    assert found["gate least-allocated"]["upf-1"] == found["nri least-allocated"]["upf-1"] == second


def test_a_kubelet_alone_depends_on_chance():
    found = compared(EXAMPLES / "scenario-chance.yaml", "--runs", "20")
    assert sum(found["off none"]["train"].values()) == 20
    assert len(found["off none"]["train"]) > 1
    assert "gate least-allocated" not in found
    assert found == compared(EXAMPLES / "scenario-chance.yaml", "--runs", "20", "--seed", "0")


def test_the_reference_and_refused_pods():
    found = compared(EXAMPLES / "scenario.yaml", "--runs", "1")
    assert found["kubelet most-allocated"] == {"infer": {(1,): 1}, "train": {(0,): 1}, "late": {}}
    assert found["nri most-allocated"] == found["kubelet most-allocated"]


def test_from_a_node_where_numaplace_pins():
    found = compared(EXAMPLES / "scenario-nri.yaml", "--runs", "1")
    assert found["nri most-allocated"]["big"] == {(0, 1): 1}
    assert found["preferred most-allocated"]["infer"] == {(1,): 1}


def test_a_setting_that_the_node_cannot_have(tmp_path: Path):
    file = tmp_path / "s.yaml"
    file.write_text(
        """
node: {numaNodes: [{id: 0, memory: 8Gi}], devices: [{resource: example.com/a, numa: 0, count: 1}]}
steps: [{create: {name: p, containers: [{name: c, example.com/a: 1}]}}]
"""
    )
    found = compared(file, "--runs", "1")
    assert found["preferred none"] == {"p": {(0,): 1}}
    assert "needs a NUMA node with CPUs" in found["nri least-allocated"][0]
    out = io.StringIO()
    assert main(["simulate", str(file), "--compare"], Console(out=out, env={})) == 0
    assert "nri, spread: not possible here: " in out.getvalue()


@pytest.mark.parametrize("more", [["--from-node", "x.yaml"], ["--from-node", "--compare"], [], ["--compare"]])
def test_options_that_do_not_fit(more: list[str]):
    err = io.StringIO()
    assert main(["simulate", *more], Console(out=io.StringIO(), err=err, env={})) == 2
    assert "--from-node" in err.getvalue()


def settings(file: Path) -> tuple[dict[str, Any], Any]:
    """Return the settings by title, and the measures of the running pods."""
    out = io.StringIO()
    assert main(["simulate", str(file), "--compare", "--runs=1", "-ojson"], Console(out=out, env={})) == 0
    found = json.loads(out.getvalue())
    titles = (f"{one['enforcement']} {one['strategy']}" for one in found["settings"])
    return dict(zip(titles, found["settings"], strict=True)), found["now"]


TELCO = """
node:
  numaNodes: [{id: 0, cpus: 0-16, memory: 32Gi}, {id: 1, cpus: 17-33, memory: 32Gi}]
  devices: [{resource: intel.com/vf, numa: 0, count: 4}, {resource: intel.com/vf, numa: 1, count: 4}]
kubelet: {topologyManagerPolicy: single-numa-node, cpuManagerPolicy: static, reservedSystemCPUs: "0,17"}
"""


def test_balance_is_measured(tmp_path: Path):
    file = tmp_path / "s.yaml"
    file.write_text(
        TELCO
        + """
placement:
  enforcement: steering
  strategy: least-allocated
steps:
  - create: {name: a, containers: [{name: c, cpu: 2, memory: 1Gi, intel.com/vf: 1}]}
  - create: {name: b, containers: [{name: c, cpu: 2, memory: 1Gi, intel.com/vf: 1}]}
"""
    )
    found, now = settings(file)
    imbalance = {title: one["measures"]["imbalancePercent"]["intel.com/vf"] for title, one in found.items()}
    assert now is None
    assert (imbalance["off none"], imbalance["gate least-allocated"]) == (50, 0)
    assert found["gate least-allocated"]["notSteered"] == {}


def test_running_pods_are_replayed_if_no_step_creates_a_pod(tmp_path: Path):
    """The pods have no memory request, as ``--from-node`` writes them without their specs."""
    file = tmp_path / "s.yaml"
    file.write_text(
        TELCO
        + """
running:
  - {name: a, containers: [{name: c, cpu: 4}], holds: [{container: c, cpus: 1-4}]}
  - {name: b, containers: [{name: c, cpu: 4}], holds: [{container: c, cpus: 5-8}]}
"""
    )
    found, now = settings(file)
    assert now["imbalancePercent"] == found["off none"]["measures"]["imbalancePercent"] == {"cpu": 50}
    assert found["gate least-allocated"]["measures"]["imbalancePercent"] == {"cpu": 0}


def test_the_table_says_why_pods_were_not_steered(tmp_path):
    file, out = tmp_path / "s.yaml", io.StringIO()
    headroom = "steering: {headroom: {cpu: 100}}"
    file.write_text((EXAMPLES / "scenario-steering.yaml").read_text().replace("enforcement: gate", headroom))
    assert main(["simulate", str(file), "--compare", "--runs", "1"], Console(out=out, env={})) == 0
    assert "spread: not steered: headroom (2 pods); see " in out.getvalue()


def imbalances(directory: Path, document: dict[str, Any]) -> dict[str, str]:
    """Return the last column of each row of the table of measures."""
    table = printed(directory, document, "--compare", "--runs=1")[0].partition("after the last step\n")[2]
    rows = (re.split(r"\s{2,}", line) for line in table.partition("\n\n")[0].splitlines())
    return {cells[0]: cells[-1] for cells in rows if cells[-1].endswith("%")}


@pytest.mark.parametrize(
    ("placement", "own_row"),
    [
        ({"goal": "spread"}, {}),
        ({"goal": "pack"}, {}),
        ({}, {}),
        ({"goal": "spread", "steering": {"mode": "off"}}, {"no steering, spread": "100 %"}),
        ({"strategy": "least-allocated"}, {}),
        ({"strategy": "least-allocated", "enforcement": "kubelet"}, {"KEP-6007, spread": "0 %"}),
    ],
    ids=str,
)
def test_the_row_of_a_goal_shows_what_that_goal_does(tmp_path, placement, own_row):
    rows = imbalances(tmp_path, scenario([[container("upf", 2, 1, marked=False)]] * 4, placement=placement))
    assert rows.popitem()[0].startswith("nri, ")
    assert rows == {"without numaplace": "100 %", "pack": "100 %", "spread": "0 %", **own_row}


def test_a_goal_also_spreads_pods_without_devices_or_markers(tmp_path):
    played = scenario([[container("db", 4, marked=False)]] * 2, placement={"goal": "spread"})
    del played["node"]["devices"]
    found = result(tmp_path, played, "--compare", "--runs=1")["settings"]
    [spread] = (one for one in found if (one["enforcement"], one["strategy"]) == ("gate", "least-allocated"))
    assert [one["numa"][0]["nodes"] for one in spread["containers"]] == [[0], [1]]


def test_the_document_keeps_its_released_settings_in_their_order(tmp_path):
    found = result(tmp_path, scenario([], placement={"goal": "spread"}), "--compare")["settings"]
    assert [(one["enforcement"], one["strategy"].partition("-")[0]) for one in found] == [
        ("off", "none"),
        ("preferred", "none"),
        ("preferred", "most"),
        ("preferred", "least"),
        ("gate", "least"),
        ("nri", "least"),
        ("gate", "most"),
    ]


def test_the_files_own_goal_keeps_its_strategies_for_single_resources(tmp_path):
    gpu = "nvidia.com/gpu"
    document = {
        "node": {
            "numaNodes": [{"id": numa, "cpus": f"{8 * numa}-{8 * numa + 7}"} for numa in (0, 1)],
            "devices": [{"resource": gpu, "numa": numa, "count": 4} for numa in (0, 1)],
        },
        "kubelet": {"topologyManagerPolicy": "single-numa-node"},
        "placement": {
            "enforcement": "gate",
            "strategy": "most-allocated",
            "resources": [{"name": gpu, "strategy": "least-allocated"}],
        },
        "steps": [{"create": {"name": name, "containers": [{"name": "main", gpu: 1}]}} for name in "ab"],
    }
    (tmp_path / "own.yaml").write_text(json.dumps(document))
    assert compared(tmp_path / "own.yaml", "--runs", "1")["gate most-allocated"]["b"] == {(1,): 1}


def test_a_pod_that_needs_two_numa_nodes_is_not_called_split(tmp_path):
    node = {
        "numaNodes": [{"id": n, "cpus": str(n), "memory": "8Gi"} for n in (0, 1)],
        "devices": [{"resource": "nvidia.com/gpu", "numa": n, "count": 4} for n in (0, 1)],
    }
    train = {"name": "train", "containers": [{"name": "main", "nvidia.com/gpu": 8}]}
    file, out = tmp_path / "scenario.json", io.StringIO()
    file.write_text(json.dumps({"node": node, "steps": [{"create": train}]}))
    assert main(["simulate", str(file), "--compare", "--runs", "1"], Console(out=out, env={})) == 0
    [row] = re.findall(r"^train +8 gpu(.*)", out.getvalue(), re.MULTILINE)
    assert set(row.split()) == {"0-1"}
