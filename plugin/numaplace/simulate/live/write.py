"""Writes the scenario file of a live node, and makes sure that it can be simulated.

The simulated node has to start in the state of the real one. If the kubelet's configuration does not lead to
that state, the settings are inferred from the PodResources API instead. A comment in the file names any
remaining difference.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from numaplace.adapters.kubelet.config.read import settings_of
from numaplace.config.yamlfile.document import yaml_comment, yaml_text
from numaplace.core.model.names import ResourceName
from numaplace.core.state.snapshot import Snapshot
from numaplace.simulate.live.facts import LiveNode, Section
from numaplace.simulate.live.hardware import node_section
from numaplace.simulate.live.kubelet import kubelet_sections, simulated_settings
from numaplace.simulate.live.placement import placement_section
from numaplace.simulate.live.pods import running_section
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Scenario
from numaplace.simulate.simulator.results import NodeUse
from numaplace.simulate.simulator.run import Simulator
from numaplace.util.errors import ScenarioError

STEPS = """\
# What if: write steps here, and run numaplace simulate with this file. For example:
#   - delete: {pod}
#   - create: {{name: new, containers: [{{name: main, {request}}}]}}
steps:
"""


@dataclass(frozen=True, slots=True)
class NodeScenario:
    """The content of a scenario file.

    ``notes`` has the comments for each section. They name the source of the section's values, and the facts
    that are not known.
    """

    document: dict[str, Any]
    notes: dict[str, tuple[str, ...]]

    def text(self, title: str) -> str:
        """Return the file as YAML with the notes as comments; ``title`` is its first line."""
        parts = [yaml_comment(title)]
        for key, value in self.document.items():
            comments = "".join(map(yaml_comment, self.notes.get(key, ())))
            parts.append(f"{comments}{yaml_text({key: value})}")
        return "\n".join((*parts, _steps(self.document)))

    def parsed(self) -> Scenario:
        return _parsed(self.document)


def scenario_of(node: LiveNode) -> NodeScenario:
    """Return the scenario of a node.

    Several versions of the ``kubelet`` section may be tried. Raises ``ScenarioError`` if the simulator
    rejects all of them.
    """
    hardware, running = node_section(node), running_section(node)
    resources = [entry["resource"] for entry in hardware[0].get("devices", ())]
    placement = placement_section(node.config, pins=node.view.nri, resources=resources)
    found: list[tuple[Section, list[str]]] = []
    refused = ScenarioError(())
    for kubelet in kubelet_sections(node):
        document = _document(node, hardware, kubelet, placement, running[0])
        try:
            simulated = first_state(document)
        except ScenarioError as error:
            refused = error
            continue
        found.append((kubelet, list(differences(node, simulated))))
        if not found[-1][1]:
            break
    if not found:
        raise refused
    kubelet, differing = min(found, key=lambda one: len(one[1]))
    notes = {"node": hardware[1], "kubelet": kubelet[1], "placement": placement[1], "running": running[1]}
    if differing:
        notes["running"] += (
            f"The simulated node starts in a different state than the real one: {'; '.join(differing)}.",
        )
    return NodeScenario(_document(node, hardware, kubelet, placement, running[0]), notes)


def scenario_under(node: LiveNode, settings: Mapping[str, Any], *, with_goal: bool = False) -> Scenario:
    """Return the node with this KubeletConfiguration. Raises ``ScenarioError``.

    Only ``with_goal`` does numaplace act on it.
    """
    kubelet: Section = simulated_settings(settings), ()
    placement = placement_section(node.config, pins=False) if with_goal else ({}, ())
    return _parsed(_document(node, node_section(node), kubelet, placement, running_section(node)[0]))


def _document(
    node: LiveNode, hardware: Section, kubelet: Section, placement: Section, running: list[dict[str, Any]]
) -> dict[str, Any]:
    minor = settings_of(node.kubelet.document).of_version(node.kubelet.version).minor
    version = {"kubeletVersion": f"1.{minor}"} if minor else {}
    return {
        **version,
        "node": hardware[0],
        "kubelet": kubelet[0],
        "placement": placement[0],
        "running": running,
    }


def first_state(document: dict[str, Any]) -> tuple[NodeUse, ...]:
    """Return the allocations of each NUMA node before the first step."""
    return Simulator(_parsed(document)).node.use()


def _parsed(document: dict[str, Any]) -> Scenario:
    return parse_scenario(json.dumps(document), source="the node's scenario")


def differences(node: LiveNode, simulated: Sequence[NodeUse]) -> Iterator[str]:
    """Yield a message for each amount that differs between the simulated node and the real node."""
    real = node.view.snapshot
    for use in simulated:
        for resource in real.resources:
            usage = real.usage(resource, 1 << use.id)
            for what, on_node, in_simulation in (
                ("allocatable", usage.allocatable, use.allocatable),
                ("allocated", usage.allocated + _unhealthy(real, resource, use.id), use.allocated),
            ):
                if on_node != in_simulation.get(resource, 0):
                    yield _difference(resource, use.id, what, on_node, in_simulation.get(resource, 0))


def _unhealthy(real: Snapshot, resource: ResourceName, numa: int) -> int:
    """Return how many unhealthy devices containers hold on a NUMA node. ``Snapshot.usage`` omits them."""
    states = real.devices(resource).values()
    return sum(one.allocated and not one.healthy and bool(one.mask >> numa & 1) for one in states)


def _difference(resource: ResourceName, numa: int, what: str, on_node: int, in_simulation: int) -> str:
    return f"{resource} of NUMA node {numa}: {on_node} {what} on the node, {in_simulation} in the simulation"


def _steps(document: dict[str, Any]) -> str:
    """Return the text of an empty ``steps`` section, with a comment that shows examples for this node."""
    holders = [one for one in document["running"] if "holds" in one] or document["running"]
    pod = "default/old"
    if holders:
        pod = f"{holders[0].get('namespace', 'default')}/{holders[0]['name']}"
    devices = document["node"].get("devices", ())
    request = "cpu: 2, memory: 4Gi" + (f", {devices[0]['resource']}: 1" if devices else "")
    return STEPS.format(pod=pod, request=request)
