"""What the values make of the alerts; what these do is in test_chart_prometheus_alerts.py."""

import re
from typing import Any

import pytest
from chart_tools import CASES, ROOT, Rendered, template


def alerts() -> list[dict[str, Any]]:
    chart = Rendered(template(CASES / "values/everything.yaml", "--set", "gate.enabled=true"))
    rule = chart.one("PrometheusRule")
    return [alert for group in rule["spec"]["groups"] for alert in group["rules"]]


def test_values_reach_the_expressions() -> None:
    by_name: dict[str, list[dict[str, Any]]] = {}
    for alert in alerts():
        by_name.setdefault(alert["alert"], []).append(alert)
    assert by_name["NumaplaceSnapshotStale"][0]["expr"].endswith("> 90")
    assert by_name["NumaplaceSlowDecisions"][0]["expr"].endswith("> 0.1")
    sizes = [
        set(re.findall(r"[<>]=? (\d+)$", alert["expr"], re.M)) for alert in by_name["NumaplaceFragmented"]
    ]
    assert sizes == [{"4"}, {"8"}]
    assert [alert["labels"]["size"] for alert in by_name["NumaplaceFragmented"]] == ["4", "8"]


def runbook() -> dict[str, str]:
    """The sections about alerts in the troubleshooting page, by their anchors."""
    page = (ROOT / "docs/troubleshooting.md").read_text()
    _, _, page = page.partition("\n## Alerts\n")
    sections = page.partition("\n## ")[0].split("\n### ")[1:]
    return {heading.lower(): text for heading, _, text in (one.partition("\n") for one in sections)}


def test_every_alert_links_to_what_to_do() -> None:
    found = {alert["alert"]: alert["annotations"]["runbook_url"] for alert in alerts()}
    assert {url.partition("#")[0] for url in found.values()} == {"https://wiki.example.com/numaplace"}
    sections = runbook()
    assert {url.partition("#")[2] for url in found.values()} == sections.keys()
    for anchor, text in sections.items():
        assert re.findall(r"^- \*\*(\w+):\*\* \S", text, re.M) == ["Cause", "Check", "Remedy"], anchor


def test_without_a_url_alerts_have_no_link() -> None:
    chart = Rendered(template(CASES / "values/everything.yaml", "--set", "prometheusRule.runbookUrl=null"))
    (group,) = chart.one("PrometheusRule")["spec"]["groups"]
    assert {key for alert in group["rules"] for key in alert["annotations"]} == {"summary", "description"}


@pytest.mark.parametrize("kind", ["PodMonitor", "ServiceMonitor"])
def test_prometheus_is_told_the_node(kind: str) -> None:
    other = (
        "--set",
        "podMonitor.enabled=false,serviceMonitor.enabled=true,serviceMonitor.labels.release=prometheus",
    )
    arguments = other if kind == "ServiceMonitor" else ()
    monitor = Rendered(template(CASES / "values/everything.yaml", *arguments)).one(kind)
    endpoints = {"PodMonitor": "podMetricsEndpoints", "ServiceMonitor": "endpoints"}
    (endpoint,) = monitor["spec"][endpoints[kind]]
    assert endpoint["relabelings"] == [
        {"sourceLabels": ["__meta_kubernetes_pod_node_name"], "targetLabel": "node"}
    ]
    assert (endpoint["port"], endpoint["path"]) == ("http", "/metrics")
    assert monitor["metadata"]["labels"]["release"] == "prometheus"


@pytest.mark.parametrize("alert", alerts(), ids=lambda alert: alert["alert"])
def test_alerts_say_what_it_means(alert: dict[str, Any]) -> None:
    assert alert["annotations"].keys() == {"summary", "description", "runbook_url"}
    assert alert["labels"]["severity"] in {"info", "warning", "critical"}
    assert alert["labels"]["team"] == "nodes"
    assert int(alert.get("for", "1m").removesuffix("m")) > 0
