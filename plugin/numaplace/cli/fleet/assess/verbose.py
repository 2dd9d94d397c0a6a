"""The paragraphs that ``numaplace assess --verbose`` adds to the output.

``assess`` groups similar nodes, and *replays* their running pods on empty simulated nodes (see the module
``replay``). The paragraphs show the figures of each group, and optional chart values. One of these values
turns off the *binding gate*, the webhook that announces a pod to its node's daemon before the pod is bound.
"""

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from numaplace.cli.fleet.assess.replay import Assessed
from numaplace.cli.fleet.assess.verdict import (
    prose,
    setting_title,
)
from numaplace.cli.output.measures import LEGEND, gpus_text, measures_table
from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.names import MARKER
from numaplace.core.model.prices import EXCLUSIVE_PRICE
from numaplace.core.model.text import counted
from numaplace.core.state.measures import combined
from numaplace.simulate.scenario.records import Enforcement
from numaplace.util.manual import with_installed_paths

ESTIMATE = (
    "The replay is an estimate. It creates the running pods on empty nodes, oldest first, so it lacks the "
    "gaps that terminated pods leave. It simulates the GPU plugins of NVIDIA, AMD and Intel, and assumes "
    "equal links between all GPUs. Without numaplace, other devices are chosen at random."
)
NRI_OPTIONAL = (
    "To pin the unpinned containers beside their devices, also set config.nri.mode: exclusive. "
    f"Then {EXCLUSIVE_PRICE}."
)
GATE_OPTIONAL = (
    "The binding gate is optional on these nodes: under the policy none without a strict placement.policy, "
    "it neither steers nor rejects pods. Keep the gate if other nodes need it, if pods request "
    + MARKER
    + ", or if pods should wait for alignment. "
    "Otherwise this value saves a webhook call for each binding:\n{values}"
    "The fit labels then follow a burst of pods slightly later. Pods with devices of config.resources or of "
    "a redirected plugin are then rejected while a daemon restarts, instead of waiting."
)


def group_details(assessed: Assessed, *, colour: bool) -> Iterator[str]:
    """Yield a group's paragraphs for ``--verbose``."""
    group, kind, advice = assessed.group, assessed.group.kind, assessed.advice
    facts = [f"Topology Manager policy {kind.policy or 'unknown'}"]
    facts += ["static CPU manager"] if kind.static_cpus else []
    now, containers = combined(group.now), counted(group.containers, "container")
    lines = [
        f"{', '.join((*facts, *kind.resources))}.",
        f"Split over NUMA nodes: {now.split:.0f} of {containers} with devices or whole CPUs.",
    ]
    if now.gpus and not group.flat_bus:
        lines.append(gpus_text(group.now))
    if now.imbalance:
        lines.append(f"Imbalance: {', '.join(f'{name} {gap:.0f} %' for name, gap in now.imbalance.items())}.")
    yield prose("\n".join(lines))
    if assessed.results:
        columns = {"now": assessed.before}
        columns |= {setting_title(one): found for one, found in assessed.results.items()}
        heading = f"Estimate, from a replay of {counted(len(assessed.replayed), 'node')}:"
        yield f"{heading}\n{measures_table(columns, colour=colour, turned=True)}"
    if advice and advice.enforcement is Enforcement.PREFERRED and now.unpinned and kind.allows_nri:
        yield prose(with_installed_paths(NRI_OPTIONAL))


def footnotes(assessed: Sequence[Assessed], optional: Mapping[str, Any]) -> Iterator[str]:
    """Yield the paragraphs for ``--verbose`` that concern all groups."""
    if any(one.results for one in assessed):
        yield LEGEND
        yield prose(ESTIMATE)
    if optional:
        yield prose(GATE_OPTIONAL.format(values=textwrap.indent(yaml_text(optional), "  ")))
