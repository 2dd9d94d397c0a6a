"""The dashboard's first row and the queries of docs/gains.md in promtool, for ``gpu_clusters``."""

import json

import pytest
from chart_tools import ROOT
from dashboards import CHOSEN, queries
from docs.doc_commands import blocks
from gpu_clusters import CLUSTERS, GPU, Node
from live_series import scraped
from numaplace.core.model.names import MARKER
from numaplace.metrics.metrics import Metrics
from prometheus_tools import promtool

EFA = "vpc.amazonaws.com/efa"


def daemon_of(node):
    metrics = Metrics(version="1.2.3", clock=lambda: 0.0)
    if node:
        view = node.view()
        metrics.set_snapshot(view.snapshot, view.located, is_bus_flat=lambda: node.flat_bus)
    return metrics


def series(daemons):
    """The first node has two daemons, as in an upgrade."""
    for pod, (node, metrics) in enumerate([(0, daemons[0]), *enumerate(daemons)]):
        yield from samples(metrics, node, pod)


def samples(metrics, node, pod, values="{}"):
    """``values`` is in promtool's notation, with a field for the daemon's value."""
    for (name, labels), value in scraped(metrics)[0].items():
        pairs = (*labels, ("job", "numaplace"), ("node", f"node-{node}"), ("pod", pod))
        selector = ",".join(f'{key}="{text}"' for key, text in pairs)
        yield {"series": f"{name}{{{selector}}}", "values": values.format(value)}


def assert_passes(directory, group):
    (directory / "test.json").write_text(json.dumps({"tests": [group]}))
    assert "SUCCESS" in promtool("test", "rules", str(directory / "test.json"))


@pytest.fixture
def assert_shown(tmp_path):
    def check(daemons, expected, *, size=4):
        """``expected`` has the sum of each query's series, or ``None`` if it must have none."""
        panels = queries(CHOSEN | {"$job": ".*", "$size": str(size), "$resource": GPU})
        tests = [
            {
                "expr": f"sum({panels[name]})",
                "exp_samples": [] if value is None else [{"labels": "{}", "value": value}],
            }
            for name, value in expected.items()
        ]
        group = {"interval": "1m", "input_series": list(series(daemons)), "promql_expr_test": tests}
        assert_passes(tmp_path, group)

    return check


@pytest.mark.parametrize(
    ("cluster", "near", "empty", "free", "split"),
    [
        ("before", 0.25, 0, 11, 0.5),
        ("after", 1, 2, 3, 0),
        ("idle", None, 2, 0, 0),
        ("other GPUs", None, 2, 2, 0),
        ("only far NICs", 0, 0, 3, 0),
        ("flat", None, 0, 6, 0.5),
        ("partly flat", 1, 0, 4, 0.25),
        ("unlocated", None, None, None, None),
        ("no data", None, None, None, None),
    ],
)
def test_the_figures(assert_shown, cluster, near, empty, free, split):
    expected = {
        "GPUs with a near NIC / near": near,
        "Empty GPU nodes / empty": empty,
        "Free GPUs on nodes in use / free": free,
        "Split containers / split": split,
    }
    assert_shown(list(map(daemon_of, CLUSTERS[cluster])), expected)


def test_the_unknown_parts_are_shown(assert_shown):
    expected = {
        "GPUs with a near NIC / unknown": 0.75,
        "Empty GPU nodes / in use": 2,
        "Empty GPU nodes / unknown": 1,
        "Unhealthy devices / Unhealthy devices": None,
    }
    assert_shown(list(map(daemon_of, CLUSTERS["partly flat"] + CLUSTERS["unlocated"])), expected)


@pytest.mark.parametrize(("size", "counts"), [(2, (1, 1, None, None)), (4, (None, None, 1, 1))])
def test_an_empty_node_is_not_only_split(assert_shown, size, counts):
    fits = ("one NUMA node", "only split", "needs several NUMA nodes", "too few")
    names = ("Nodes by fit for a request of $size / {{resource}}: " + fit for fit in fits)
    assert_shown(
        [daemon_of(Node()), daemon_of(Node("G0, G2"))], dict(zip(names, counts, strict=True)), size=size
    )


@pytest.mark.parametrize(
    ("obstacles", "mode"),
    [
        (None, "observing"),
        ({}, "placing"),
        ({EFA: "socket-unknown"}, "placing"),
        ({GPU: "socket-unknown"}, "not attached"),
        ({GPU: "kubelet-too-old"}, "not attached"),
        ({"intel.com/vf": "crash-loop"}, "not attached"),
    ],
)
def test_a_node_has_one_mode_and_needs_attention_unless_it_is_attached(assert_shown, obstacles, mode):
    metrics = daemon_of(Node())
    if obstacles is not None:
        metrics.set_registered(MARKER, registered=True)
        metrics.set_attached({GPU: True} | dict.fromkeys(obstacles, False))
        metrics.set_attach_obstacles(obstacles)
    expected = {
        f"Nodes by mode / {one}": int(one == mode) for one in ("observing", "placing", "not attached")
    }
    expected["Nodes that need attention / Plugins not attached"] = 1 if mode == "not attached" else None
    assert_shown([metrics], expected)


@pytest.mark.parametrize(
    ("weeks", "splits", "near"),
    [
        pytest.param([["before"], ["after"]], (0.5, 0), (0.25, 1), id="a goal"),
        pytest.param([["before", "idle"], ["after", "before"]], (0.4, 0.25), (0.25, 0.625), id="ended jobs"),
        pytest.param([["flat"], ["flat"]], (0.5, 0.5), (0, 0), id="a flat bus"),
    ],
)
def test_the_manuals_queries_compare_two_weeks(tmp_path, weeks, splits, near):
    """A week's clusters have equal parts of its hours. Each has new daemons, as after an upgrade."""
    inputs, hour = [], 0
    for week in weeks:
        for cluster in week:
            hours = 7 * 24 // len(week)
            for node, daemon in enumerate(map(daemon_of, CLUSTERS[cluster])):
                inputs += samples(daemon, node, hour, "_ " * hour + f"{{}}x{hours - 1}")
            hour += hours
    shown = [text for language, text in blocks(ROOT / "docs/gains.md") if language == "promql"]
    tests = [
        {"expr": query, "eval_time": end, "exp_samples": [{"labels": "{}", "value": value}]}
        for query, values in zip(shown, (splits, near), strict=True)
        for end, value in zip(("6d23h30m", "13d23h30m"), values, strict=True)
    ]
    assert_passes(tmp_path, {"interval": "1h", "input_series": inputs, "promql_expr_test": tests})
