"""Prometheus sees a counter's first event only if it has scraped the series at 0 before."""

import json
import re
from itertools import product
from pathlib import Path

import pytest
from cluster_site import connected
from daemon_site import GPU, VF
from numaplace.metrics.gate import GateMetrics
from numaplace.metrics.labels import FallbackReason, RejectionResult, SteeringFailure
from numaplace.metrics.parse import parse_samples

CHART = Path(__file__).parents[2] / "charts/numaplace"


def watched_counters():
    """Return the name and matchers of each counter in the alerts, and in the panels that are no graphs."""
    rows = json.loads((CHART / "dashboards/numaplace.json").read_text())["panels"]
    panels = [one for row in rows for one in row.get("panels", [row]) if one["type"] != "timeseries"]
    queries = [target["expr"] for one in panels for target in one["targets"]]
    queries.append((CHART / "templates/_alerts.tpl").read_text())
    return set(re.findall(r"(?:increase|rate)\((numaplace_\w+)(?:\{(.*?)\})?\[", "\n".join(queries)))


@pytest.fixture
async def at_zero(site, api):
    """The samples with the value 0 of a new daemon and a new gate."""
    async with connected(site, api) as served:
        text = served.metrics.render()[0] + GateMetrics(version="1", denial_reasons=()).render()[0]
    return [one for one in parse_samples(text.decode()) if one.value == 0]


def values_of(samples, name, *labels):
    return {tuple(one.labels[label] for label in labels) for one in samples if one.name == name}


def test_the_counters_of_alerts_and_status_panels_start_at_0(at_zero):
    watched = watched_counters()
    assert {"numaplace_events_total", "numaplace_gate_invalid_requests_total"} <= dict(watched).keys()
    for name, matchers in watched:
        assert values_of(at_zero, name), name
        for label, values in re.findall(r'(\w+)=~?"([\w|-]+)"', matchers):
            assert values_of(at_zero, name, label) >= set(product(values.split("|"))), name


def test_each_kind_of_incident_has_its_series(at_zero):
    expected = {
        "fallbacks": {"resource": (GPU, VF), "reason": FallbackReason},
        "steering_failures": {"reason": SteeringFailure},
        "task_restarts": {"task": ("poller", "cluster-watch", "rescan", "registration")},
        "rejections": {"reason": ("TopologyAffinityError", "OutOfcpu"), "result": RejectionResult},
        "starved_decisions": {"resource": (GPU, VF)},
        "vendor_bypasses": {"resource": (GPU, VF)},
        "vendor_outages": {"resource": (GPU, VF)},
        "vendor_lists_refused": {"resource": (GPU, VF)},
    }
    for name, labels in expected.items():
        assert values_of(at_zero, f"numaplace_{name}_total", *labels) >= set(product(*labels.values())), name
