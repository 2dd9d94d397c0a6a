"""The alerts in Prometheus's own promtool: what each waits for and says, and that a healthy node has none."""

import json
import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import live_series
import pytest
import yaml
from chart_tools import CASES, Rendered, render, template
from numaplace.metrics.gate import GateMetrics
from prometheus_operator import targets
from prometheus_tools import ask, promtool, unknown
from yaml_text import read_yaml

TESTS = read_yaml((CASES / "alerts.yaml").read_text())
TEAM = {"team": "nodes"}
# Of Prometheus itself.
UP = "up"
GATE_UP = {'up{job="monitoring/np-numaplace-gate",pod="g"}': "1x200"}


@cache
def rules(values: Path = CASES / "values/everything.yaml") -> dict[str, Any]:
    return Rendered(template(values, "--set", "gate.enabled=true")).one("PrometheusRule")["spec"]


@cache
def alerts() -> dict[str, dict[str, Any]]:
    """The last of those with one name wins: only sizes differ in them."""
    return {one["alert"]: one for group in rules()["groups"] for one in group["rules"]}


def run(
    folder: Path, tests: Mapping[str, dict[str, Any]], groups: dict[str, Any] | None = None
) -> dict[str, str]:
    """Run all tests in one promtool, and return what it says of those that fail."""
    (folder / "rules.yaml").write_text(yaml.safe_dump(groups or rules()))
    files = []
    for number, (name, test) in enumerate(tests.items()):
        group = {"name": name, "interval": "1m", **test}
        document = {"rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": [group]}
        file = folder / f"{number}.yaml"
        file.write_text(yaml.safe_dump(document))
        files.append(str(file))
    done = promtool("test", "rules", "--junit", str(folder / "junit.xml"), *files, check=False)
    suites = list(ElementTree.parse(folder / "junit.xml").getroot().iter("testsuite"))
    assert [suite.get("name") for suite in suites] == files, done
    found = {name: "".join(suite.itertext()).strip() for name, suite in zip(tests, suites, strict=True)}
    return {name: text for name, text in found.items() if text}


def inputs(series: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"series": name, "values": values} for name, values in series.items()]


def series_of(metric: str, labels: Mapping[str, str]) -> str:
    return f"{metric}{{{','.join(f'{name}={json.dumps(text)}' for name, text in labels.items())}}}"


def firing(at: str, samples: list[dict[str, Any]]) -> dict[str, Any]:
    """Return a test that exactly these alerts fire."""
    expected = [{"labels": series_of("ALERTS", one), "value": 1} for one in samples]
    return {"expr": 'ALERTS{alertstate="firing"}', "eval_time": at, "exp_samples": expected}


def test_promtool_finds_nothing_to_say(tmp_path: Path) -> None:
    file = tmp_path / "rules.yaml"
    file.write_text(yaml.safe_dump(rules()))
    assert "rules found" in promtool("check", "rules", "--lint=all", "--lint-fatal", str(file))


def test_metrics_and_labels_are_the_daemons() -> None:
    queries = {name: alert["expr"] for name, alert in alerts().items() if "Gate" not in name}
    assert {alert: found for alert, answer in ask(queries).items() if (found := unknown(answer))} == {}


def test_the_series_of_the_gates_cases_are_the_gates() -> None:
    text = GateMetrics(version="1", denial_reasons=()).render()[0].decode()
    series = [one for case in TESTS for one in case["series"] if one.startswith("numaplace_gate_")]
    assert len(series) == 2
    assert [one for one in series if one.replace(',pod="a"', "") not in text] == []


def name_of(case: dict[str, Any]) -> str:
    return f"{case['alert']} {case.get('id', '')}".strip()


def test_of(case: dict[str, Any], rule: dict[str, Any]) -> dict[str, Any]:
    alert = case["alert"]
    series = case["series"] if alert == "NumaplaceAbsent" else {**ALWAYS, **case["series"]}
    series = series if alert == "NumaplaceGateDown" else series | GATE_UP
    shown = {**case.get("labelsOfExpression", {}), **case["labels"], **TEAM}
    # The last of the sizes wins in `alerts`.
    description = rule["annotations"]["description"].replace("8", case["labels"].get("size", "8"))
    said = {**rule["annotations"], "summary": case["summary"], "description": description}
    return {
        "input_series": inputs(series),
        "promql_expr_test": [
            firing(case["quiet"], []),
            firing(case["fires"], [{"alertname": alert, "alertstate": "firing", **shown}]),
        ],
        "alert_rule_test": [
            {
                "eval_time": case["fires"],
                "alertname": alert,
                "exp_alerts": [{"exp_labels": shown, "exp_annotations": said}],
            }
        ],
    }


test_of.__test__ = False  # type: ignore[attr-defined]


@pytest.fixture(scope="module")
def failed(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    known = alerts()
    tests = {name_of(case): test_of(case, known[case["alert"]]) for case in TESTS}
    assert len(tests) == len(TESTS)
    return run(tmp_path_factory.mktemp("alerts"), tests)


@pytest.mark.parametrize("case", TESTS, ids=name_of)
def test_an_alert_fires_when_it_should_and_says_what_it_is(
    case: dict[str, Any], failed: dict[str, str]
) -> None:
    assert failed.get(name_of(case)) is None


def test_a_test_that_should_fail_does(tmp_path: Path) -> None:
    case = TESTS[0] | {"summary": "numaplace on n2 does not answer"}
    wrong = {
        "too early": test_of(TESTS[0] | {"fires": TESTS[0]["quiet"]}, alerts()[case["alert"]]),
        "other words": test_of(case, alerts()[case["alert"]]),
    }
    assert run(tmp_path, wrong).keys() == wrong.keys()


# Another node, whose daemon is there.
ALWAYS = {'up{job="monitoring/np-numaplace",node="n9",pod="z"}': "1x80"}


def test_every_alert_has_a_test() -> None:
    assert {case["alert"] for case in TESTS} == alerts().keys()


def test_a_healthy_node_has_no_alert_and_a_sick_one_has_them_all(tmp_path: Path) -> None:
    lines = [re.fullmatch(r"  (\S+?\}) (\S+)", line) for line in live_series.load().splitlines()[1:]]
    series = {match[1]: match[2] for match in lines if match}
    assert len(series) == len(lines)
    blind = {"alertname": "NumaplaceNoSnapshot", "node": "blind", "severity": "warning"}
    others = alerts().keys() - {"NumaplaceDown", "NumaplaceAbsent", "NumaplaceNoSnapshot"}
    others = {name for name in others if "Gate" not in name}
    names = {
        "expr": 'count(count by (alertname) (ALERTS{alertstate="firing"}))',
        "eval_time": "58m",
        "exp_samples": [{"labels": "{}", "value": len(others)}],
    }
    expected = {
        "fine": firing("58m", []),
        "blind": firing("58m", [{**blind, **TEAM, "alertstate": "firing"}]),
        "ill": names,
    }
    tests = {
        node: {
            "interval": f"{live_series.STEP_SECONDS}s",
            "input_series": inputs(
                GATE_UP | {one: text for one, text in series.items() if f'node="{node}"' in one}
            ),
            "promql_expr_test": [test],
        }
        for node, test in expected.items()
    }
    assert run(tmp_path, tests) == {}


MONITORS = {
    "PodMonitor": {"podMonitor": {"enabled": True}},
    "PodMonitor in another namespace": {"podMonitor": {"enabled": True, "namespace": "monitoring"}},
    "ServiceMonitor": {"serviceMonitor": {"enabled": True}},
    "ServiceMonitor beside an unused namespace": {
        "serviceMonitor": {"enabled": True},
        "podMonitor": {"namespace": "monitoring"},
    },
}
NAMES = {
    "the release's": {},
    "nameOverride": {"nameOverride": "other", "commonLabels": {"job": "own"}},
    "a long fullnameOverride": {"fullnameOverride": "n" * 39 + "-cut"},
    "nodeConfigs": {
        "nodeConfigs": [
            {"name": "edge", "nodeLabel": {"site": "edge"}, "config": {"http": {"address": ":9500"}}}
        ]
    },
}
ALERTING = {"image": {"repository": "example.com/x"}, "goal": "pack", "prometheusRule": {"enabled": True}}


@pytest.mark.parametrize("names", NAMES)
@pytest.mark.parametrize("monitor", MONITORS)
def test_the_alerts_find_the_targets_as_the_operator_labels_them(monitor, names, tmp_path):
    chart = render(ALERTING | MONITORS[monitor] | NAMES[names], tmp_path)

    def up(workload, node):
        (labels,) = targets(chart, workload, node=node)
        return series_of(UP, labels)

    def only(expected, series):
        query = 'count by (alertname, node) (ALERTS{alertstate="firing"})'
        samples = [{"labels": series_of("", one), "value": 1} for one in expected]
        check = {"expr": query, "eval_time": "20m", "exp_samples": samples}
        return {"input_series": inputs(series), "promql_expr_test": [check]}

    daemons = {
        f"n{number}": up(one, f"n{number}")
        for number, one in enumerate([*chart.of("DaemonSet").values()] * 2)
    }
    gate = up(chart.one("Deployment"), "other")
    healthy = dict.fromkeys([*daemons.values(), gate], "1x20")
    tests = {
        "healthy": only([], healthy),
        "no daemon": only([{"alertname": "NumaplaceAbsent"}], {gate: "1x20"}),
        "the gate is down": only([{"alertname": "NumaplaceGateDown"}], healthy | {gate: "0x20"}),
    }
    for node, series in daemons.items():
        down = {"alertname": "NumaplaceDown", "node": node}
        tests[f"{node} is down"] = only([down], healthy | {series: "0x20"})
    assert run(tmp_path, tests, chart.one("PrometheusRule")["spec"]) == {}


def test_without_a_monitor_no_alert_guesses_the_job(tmp_path: Path) -> None:
    (group,) = render(ALERTING, tmp_path).one("PrometheusRule")["spec"]["groups"]
    assert [one["alert"] for one in group["rules"] if "up{" in one["expr"]] == []


def test_alerts_can_be_left_out(tmp_path: Path) -> None:
    values = read_yaml((CASES / "values/everything.yaml").read_text())
    values["prometheusRule"]["disabled"] = ["NumaplaceFragmented", "NumaplaceNoDevices"]
    values["gate"] = {"enabled": True}
    (group,) = render(values, tmp_path).one("PrometheusRule")["spec"]["groups"]
    assert alerts().keys() - {one["alert"] for one in group["rules"]} == {
        "NumaplaceFragmented",
        "NumaplaceNoDevices",
    }
