"""Loads a scenario file, or reports all its problems, each with the file, line, key and allowed values."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from numaplace.adapters.kubelet.versions import minor_number
from numaplace.config.yamlfile.document import Node, Section, items_at, kind_name, parse_documents, read_text
from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.kinds import Kind
from numaplace.core.model.hugepages import missing_hugepages
from numaplace.core.model.podresources import Allocatable
from numaplace.core.model.topology import NumaTopology
from numaplace.core.prediction.merge_cost import HintSources, can_pin_memory
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import V1_38
from numaplace.core.topology_manager.pod_overrides import for_pod
from numaplace.simulate.scenario.kubelet import has_configuration, pod_level_gate, read_kubelet
from numaplace.simulate.scenario.manifests import objects_of, unlisted
from numaplace.simulate.scenario.no_effect import no_effect_notes
from numaplace.simulate.scenario.node import read_machine
from numaplace.simulate.scenario.not_applied import claim_notes, missing_resource_notes, without_nri_notes
from numaplace.simulate.scenario.placement import read_shares, with_placement
from numaplace.simulate.scenario.records import Create, Enforcement, Machine, Running, Scenario
from numaplace.simulate.scenario.running import read_running
from numaplace.simulate.scenario.steps import read_steps
from numaplace.util.errors import ConfigError, ScenarioError

MAX_FILE_BYTES = 64 * 1024 * 1024


def _parse_version(text: str) -> int:
    if not (minor := minor_number(text)):
        raise ValueError(f"not a version: {text!r}")
    return minor


_VERSION = Kind('a Kubernetes version, such as "1.38" or v1.38.0', _parse_version)
_PASTED = re.compile(r"^kubelet\.|\.(metadata|spec|status)\.")
"""Matches the keys of a kubelet's file or a Kubernetes object within a scenario's first document."""


def load_scenario(file: Path) -> Scenario:
    """Read a scenario file, YAML or JSON. Raises ``ScenarioError`` with every problem found."""
    try:
        text = read_text(file, max_bytes=MAX_FILE_BYTES)
    except ConfigError as error:
        raise ScenarioError(error.problems) from error
    return parse_scenario(text, source=str(file))


def parse_scenario(text: str, *, source: str) -> Scenario:
    """Return the scenario of a text; ``source`` is its name in messages. Raises ``ScenarioError``."""
    try:
        documents, problems = parse_documents(text, source=source, is_ours=_is_ours)
    except ConfigError as error:
        raise ScenarioError(error.problems) from error
    first, *others = documents or (Section(source),)
    if not isinstance(first, Section):
        raise ScenarioError((f"{first.where}: the file must be a mapping of keys, it is {kind_name(first)}",))
    keys = Keys(first, "", problems)
    if "kind" in first.entries and "node" not in first.entries:
        advice = 'a scenario begins with "node"; manifests may follow it, after ---'
        advice += f"; for live nodes, use numaplace explain -f {source}"
        raise ScenarioError((f"{first.where}: this is a Kubernetes object: {advice}",))
    scenario = _read(keys, others)
    if problems:
        raise ScenarioError(problems)
    return scenario


def _is_ours(document: int, path: str) -> bool:
    return document == 0 and not _PASTED.search(path)


def _read(keys: Keys, documents: Sequence[Node]) -> Scenario:
    machine = Machine(())
    kind_notes: tuple[str, ...] = ()
    node = keys.mapping("node", required="a mapping that describes the hardware")
    if node is not None:
        machine, kind_notes = read_machine(node)
    minor = keys.value("kubeletVersion", _VERSION, 0)
    sources = [] if (own := keys.take("kubelet")) is None else [("kubelet", own)]
    objects: list[Node] = []
    for document in (item for whole in documents for item in unlisted(whole)):
        if has_configuration(document):
            sources.append(("", document))
            objects += (item for item in items_at(document, "items") if not has_configuration(item))
        else:
            objects.append(document)
    settings = read_kubelet(sources, keys.problems, minor=minor)
    manifests = tuple(objects_of(objects, keys.problems))
    scenario = Scenario(machine, settings)
    section = keys.mapping("placement")
    if section is not None:
        scenario = with_placement(scenario, section)
    running = tuple(read_running(keys, machine))
    shares = tuple(read_shares(keys, machine.ids))
    gated = scenario.enforcement is Enforcement.GATE
    steps, step_notes = read_steps(keys, machine.devices, running=running, manifests=manifests, gated=gated)
    keys.reject_unknown_keys()
    pods = [entry.pod for entry in (*running, *steps) if isinstance(entry, Running | Create)]
    arriving = [step.pod for step in steps if isinstance(step, Create)]
    if (gate := pod_level_gate(settings)) and (pod := next((pod for pod in arriving if pod.pod_level), None)):
        keys.problems.append(
            f"{settings.places.get('featureGates', keys.where)}: kubelet.featureGates: "
            f"{gate} is not modelled, and pod {pod.name} has pod-level resources"
        )
    placement = scenario.placement
    ignored = dict.fromkeys(
        f"ignoring annotation {reason}"
        for pod in arriving
        for reason in for_pod(placement.options, pod.annotations, placement.pod_overrides).ignored
    )
    notes = (
        *_version_notes(minor),
        *settings.notes,
        *no_effect_notes(scenario),
        *scenario.notes,
        *step_notes,
        *ignored,
        *claim_notes(pods),
        *(() if scenario.enforcement is Enforcement.NRI else without_nri_notes(arriving)),
        *missing_resource_notes(arriving, machine),
        *_hugepage_notes(scenario),
    )
    # These notes say that a resource forms no GPU-NIC pairs, because its ``kind`` is unknown. They do not
    # apply if the setting ``closeness`` names the pairs of resources explicitly.
    if placement.closeness.stated is None:
        notes += kind_notes
    return replace(scenario, running=running, allocated=shares, steps=steps, notes=notes)


def _hugepage_notes(scenario: Scenario) -> Iterator[str]:
    kubelet, machine = scenario.kubelet, scenario.machine
    exclusive = scenario.enforcement is Enforcement.NRI
    is_pinned = scenario.placement.pin_memory if exclusive else kubelet.memory_policy == "Static"
    if is_pinned or scenario.enforcement is Enforcement.OFF or not scenario.has_strategy:
        return
    topology = NumaTopology(machine.ids, {node.id: node.cpus for node in machine.numa_nodes})
    memory = {node.id: node.sizes for node in machine.numa_nodes}
    for missing in missing_hugepages(topology, memory):
        devices = {name: {one.id: one for one in some} for name, some in machine.devices.items()}
        view = replace(NodeView.of(topology, Allocatable(), devices=devices), kubelet_minor=kubelet.minor)
        pinned = HintSources.of(view).with_pinned_memory(topology, memory)
        if kubelet.cpu_policy == "static":
            pinned = pinned.with_exclusive_cpus(topology)
        advice = missing.advice(
            kubelet_can_pin=can_pin_memory(pinned, kubelet.policy), nri_exclusive=exclusive
        )
        yield f"{missing.summary} ({missing.detail}); {advice}"


def _version_notes(minor: int) -> tuple[str, ...]:
    if minor in (0, V1_38 - 1, V1_38):
        return ()
    nearest = "1.38" if minor > V1_38 else "1.37"
    return (f"kubeletVersion: the CPU and memory managers of 1.{minor} are simulated as those of {nearest}",)
