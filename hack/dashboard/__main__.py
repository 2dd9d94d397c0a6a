"""Writes the chart's Grafana dashboard; ``--check`` changes nothing and fails when it is not current.

::

    python -m hack.dashboard
"""

import json
import sys
from pathlib import Path

from hack.dashboard import daemons, gain, gate, nodes, steering
from hack.dashboard.panels import SOURCE, Json, lay_out
from hack.generated import write_or_check

ROWS = (
    gain.GAIN,
    nodes.FLEET,
    nodes.CAPACITY,
    nodes.FRAGMENTATION,
    gate.GATE,
    daemons.DECISIONS,
    steering.STEERING,
    daemons.DEVICES,
    daemons.RELAY,
    daemons.RUNTIME,
    daemons.KUBELET,
    daemons.API_SERVER,
    nodes.ONE_NODE,
)
OPEN_ROWS = 3
"""The later rows are collapsed, and run no queries until they are opened."""

FILE = Path(__file__).parents[2] / "charts/numaplace/dashboards/numaplace.json"


LABEL_VALUES, ALPHABETICAL = 1, 1
"""Grafana's numbers for a query of a label's values, and for their order."""


def _variable(name: str, label: str, query: str, *, all_value: str | None = ".*") -> Json:
    """Return a variable with the values of a label.

    ``All`` stands for ``all_value``, which stays short with thousands of nodes. With ``None``, it stands for
    the listed values.
    """
    return {
        "name": name,
        "label": label,
        "type": "query",
        "datasource": SOURCE,
        "query": {"qryType": LABEL_VALUES, "query": query, "refId": name},
        "definition": query,
        "refresh": 2,
        "sort": ALPHABETICAL,
        "multi": True,
        "includeAll": True,
        "allValue": all_value,
        "current": {"selected": True, "text": ["All"], "value": ["$__all"]},
    }


ALERTS = {
    "name": "Alerts",
    "datasource": SOURCE,
    "enable": False,
    "iconColor": "red",
    "expr": 'ALERTS{alertname=~"Numaplace.+",alertstate="firing",node=~"$node"}',
    "titleFormat": "{{alertname}}",
    "textFormat": "{{node}} {{resource}}",
}
"""Alerts that fire, marked on all panels when switched on above them."""


def variables() -> list[Json]:
    sizes = ["2", "4", "8", "16"]
    here = 'job=~"$job"'
    return [
        {"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus"},
        # Other jobs also have the metrics ``up`` and ``process_*``.
        _variable("job", "Job", "label_values(numaplace_build_info, job)", all_value=None),
        _variable("gate", "Gate's job", "label_values(numaplace_gate_build_info, job)"),
        _variable("node", "Node", f"label_values(up{{{here}}}, node)"),
        _variable(
            "resource", "Resource", f'label_values(numaplace_allocatable{{{here},node=~"$node"}}, resource)'
        ),
        {
            "name": "size",
            "label": "Request size",
            "type": "custom",
            "query": ",".join(sizes),
            "current": {"selected": True, "text": "4", "value": "4"},
            "options": [{"selected": size == "4", "text": size, "value": size} for size in sizes],
        },
    ]


def dashboard() -> Json:
    return {
        "uid": "numaplace",
        "title": "numaplace",
        "description": "Where devices are placed by NUMA node, fragmentation, and the health of the daemons.",
        "tags": ["numaplace", "kubernetes", "numa"],
        "schemaVersion": 39,
        "editable": True,
        "graphTooltip": 1,
        "refresh": "1m",
        "time": {"from": "now-3h", "to": "now"},
        "timezone": "browser",
        "links": [],
        "annotations": {"list": [ALERTS]},
        "templating": {"list": variables()},
        "panels": lay_out(ROWS, OPEN_ROWS),
    }


if __name__ == "__main__":
    sys.exit(write_or_check(FILE, json.dumps(dashboard(), indent=1) + "\n"))
