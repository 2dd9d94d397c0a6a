"""Reads the dashboard's JSON."""

import json
from collections.abc import Iterator, Mapping
from typing import Any

from chart_tools import CHART
from live_series import JOB

TEXT = (CHART / "dashboards/numaplace.json").read_text()
DASHBOARD: dict[str, Any] = json.loads(TEXT)

ALL = {one["name"]: one["allValue"] for one in DASHBOARD["templating"]["list"] if one["type"] == "query"}
CHOSEN = {
    "$job": ALL["job"] or JOB,
    "$gate": ".*",
    "$node": ".*",
    "$resource": ".*",
    "$size": "4",
    "$__rate_interval": "2m",
}


def panels() -> Iterator[dict[str, Any]]:
    """Yield every panel, including those in collapsed rows, but not the rows themselves."""
    for panel in DASHBOARD["panels"]:
        if panel["type"] == "row":
            yield from panel["panels"]
        else:
            yield panel


def filled_in(query: str, chosen: Mapping[str, str] = CHOSEN) -> str:
    """Return the query as Grafana sends it."""
    for name, value in chosen.items():
        query = query.replace(name, value)
    return query


def queries(chosen: Mapping[str, str] = CHOSEN) -> dict[str, str]:
    """Return the panels' queries, keyed by panel title and legend."""
    return {
        f"{panel['title']} / {target['legendFormat']}": filled_in(target["expr"], chosen)
        for panel in panels()
        for target in panel["targets"]
    }
