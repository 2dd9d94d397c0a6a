"""Builds the JSON that ``numaplace assess`` prints for a group of similar nodes.

``docs/internals/json.md`` describes the keys.
"""

from typing import Any

from numaplace.cli.fleet.assess.replay import Assessed
from numaplace.cli.fleet.assess.values import (
    chart_values,
)
from numaplace.cli.output.measures import measures_document
from numaplace.core.state.measures import combined
from numaplace.simulate.simulator.comparison import Setting


def _setting_document(setting: Setting) -> dict[str, str]:
    return {"enforcement": str(setting.enforcement), "strategy": str(setting.strategy)}


def group_document(assessed: Assessed) -> dict[str, Any]:
    group, advice = assessed.group, assessed.advice
    return {
        "nodes": group.names,
        "topologyManagerPolicy": group.kind.policy or None,
        "staticCpuManager": group.kind.static_cpus,
        "resources": list(group.kind.resources),
        "oldKubelet": bool(group.kind.unattachable),
        "foreignResources": list(group.kind.foreign),
        "containers": group.containers,
        "now": measures_document(combined(group.now)),
        "unknown": group.unknowns.document(),
        "replayedNodes": list(assessed.replayed),
        "replayedNodesNow": measures_document(assessed.before),
        "estimates": [
            _setting_document(setting) | measures_document(found)
            for setting, found in assessed.results.items()
        ],
        "recommended": advice and _setting_document(advice) | {"values": chart_values(assessed, advice)},
    }
