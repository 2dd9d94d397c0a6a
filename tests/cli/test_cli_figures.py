"""The figures of ``report`` and ``assess``: near NICs, empty nodes and split containers."""

import io
import json
import textwrap

import pytest
from gpu_clusters import CLUSTERS, SHARED_NIC, TOPOLOGY, Node
from numaplace.api.codec import encode
from numaplace.api.state import DRA, InactiveFeature, State, numa_nodes_of
from numaplace.cli.console import Console
from numaplace.cli.main import main

NO_NICS = "no pod has GPUs and its own NICs"


def state(node, **fields):
    if node is None:
        return "! the pod is Pending"
    empty = State("0", numa_nodes_of(TOPOLOGY), flat_bus=node.flat_bus, **fields)
    return json.dumps(json.loads(encode(empty.with_view(node.view(), created_seconds={}))))


@pytest.fixture
def run(tmp_path):
    def call(states, *argv):
        file = tmp_path / "daemons"
        file.write_text("".join(f"node-{number} {text}\n" for number, text in enumerate(states)))
        console = Console(out=io.StringIO(), err=io.StringIO(), env={})
        assert main([*argv, "--daemons", str(file)], console) == 0
        return console.out.getvalue()

    return call


@pytest.mark.parametrize(
    ("cluster", "near", "empty", "free", "split"),
    [
        ("before", "1 of 4 (25 %)", "0 of 4 (0 %)", 11, "2 of 4 (50 %)"),
        ("after", "4 of 4 (100 %)", "2 of 4 (50 %)", 3, "0 of 4 (0 %)"),
        ("idle", NO_NICS, "2 of 2 (100 %)", 0, "0 of 1 (0 %)"),
        ("other GPUs", NO_NICS, "2 of 3 (66.7 %)", 2, "0 of 1 (0 %)"),
        ("only far NICs", "0 of 1 (0 %)", "0 of 1 (0 %)", 3, "0 of 1 (0 %)"),
        ("flat", "unknown", "0 of 2 (0 %)", 6, "1 of 2 (50 %)"),
        ("partly flat", "1 of 1 (100 %), and unknown for 3 more", "0 of 2 (0 %)", 4, "1 of 4 (25 %)"),
        ("unlocated", "unknown", "0 of 1 (0 %)", 2, "unknown"),
        ("no data", "unknown", "unknown", "unknown", "unknown"),
    ],
)
def test_both_commands_have_the_figures(run, cluster, near, empty, free, split):
    states = list(map(state, CLUSTERS[cluster]))
    figures = (
        f"GPUs with a near NIC: {near}.\n"
        f"Empty GPU nodes: {empty}. Free GPUs on nodes in use: {free}.\n"
        f"Split containers: {split}.\n"
    )
    report = run(states, "report")
    assert report.endswith(figures)
    assert ("than needed" in report) == (split != "unknown")
    assert textwrap.indent(figures, "  ") in run(states, "assess")


@pytest.mark.parametrize("command", ["report", "assess"])
def test_an_unknown_figure_is_null_and_a_silent_node_is_not_empty(run, command):
    states = list(map(state, [*CLUSTERS["flat"], None]))
    assert json.loads(run(states, command, "-o", "json"))["figures"] == {
        "gpusWithNearNic": {"count": None, "total": 0, "unknown": 2},
        "emptyGpuNodes": {"count": 0, "total": 2, "unknown": 0},
        "freeGpusOnNodesInUse": 6,
        "splitContainers": {"count": 1, "total": 2, "unknown": 0},
        "nodesWithoutData": 1,
    }
    assert "leave out 1 node without data" in run(states, command)


def test_a_pod_on_a_failed_gpu_keeps_its_node_in_use(run):
    assert "nodes: 0 of 1 (0 %). Free GPUs on nodes in use: 3." in run(
        [state(Node("G0", unhealthy="G0"))], "report"
    )


def test_a_node_with_unseen_claims_is_not_empty(run):
    node = state(Node(resource="gpu.nvidia.com"), off=(InactiveFeature(DRA, "claims cannot be read"),))
    assert "Empty GPU nodes: unknown." in run([node], "report")


@pytest.mark.parametrize("unit", ["time-slice", "instance"])
def test_free_shares_are_named(run, unit):
    whole = state(Node("G0"))
    shared = whole.replace("whole", unit)
    assert "in use: 9, including 6 shares of cards." in run([shared, whole, shared], "report")


SECOND_MODEL = {"G3": "nvidia.com/H100"}


@pytest.mark.parametrize(
    ("node", "empty", "free"),
    [
        pytest.param(Node(unhealthy="G0 G1 G2 G3"), (0, 0), 0, id="all have failed"),
        pytest.param(Node(unhealthy="G3", renamed=SECOND_MODEL), (1, 1), 0, id="one resource has failed"),
        pytest.param(Node("G3", renamed=SECOND_MODEL), (0, 1), 3, id="one resource is in use"),
        pytest.param(Node("G0", renamed=SECOND_MODEL), (0, 1), 3, id="both have free GPUs"),
    ],
)
def test_a_nodes_room_counts_the_healthy_gpus_of_all_resources(run, node, empty, free):
    figures = json.loads(run([state(node)], "report", "-o", "json"))["figures"]
    nodes = figures["emptyGpuNodes"]
    assert ((nodes["count"], nodes["total"]), figures["freeGpusOnNodesInUse"]) == (empty, free)


@pytest.mark.parametrize(
    ("node", "near", "split"),
    [
        (Node("G0 G1 N0, G2 N2 N3", unlocated="G0 G1 G2 G3"), (None, 0, 2), (None, 0, 2)),
        (Node("G0 G1 N0 N1, G2 N2", unlocated="G0 G1"), (1, 1, 2), (0, 1, 1)),
        (Node("G0 N0, G2 N2", unlocated="G0", flat_bus=True), (None, 0, 2), (0, 1, 1)),
        (Node("G0 G1 N2", unlocated="G0"), (0, 1, 0), (1, 1, 0)),
        (Node("G3 N3", unlocated="G0 N3", renamed=SECOND_MODEL | {"N3": SHARED_NIC}), (0, 0, 0), (0, 1, 0)),
    ],
)
def test_only_containers_with_an_unlocated_device_are_unknown(run, node, near, split):
    """The figures are (count, total, unknown). A shared RDMA device has no position to know."""
    figures = json.loads(run([state(node)], "report", "-o", "json"))["figures"]
    assert [tuple(figures[name].values()) for name in ("gpusWithNearNic", "splitContainers")] == [near, split]
