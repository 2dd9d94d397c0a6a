"""Loads a scenario file, or reports all its problems: file, line, key, what is allowed."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from numaplace.engine.pod_overrides import for_pod
from numaplace.errors import ConfigError, ScenarioError
from numaplace.reading.document import Section, kind_name, parse_documents, read_text
from numaplace.reading.keys import Keys
from numaplace.simulate.scenario.kubelet import read_kubelet
from numaplace.simulate.scenario.manifests import MAX_FILE_BYTES, objects_of
from numaplace.simulate.scenario.node import read_machine
from numaplace.simulate.scenario.placement import read_shares, with_placement
from numaplace.simulate.scenario.records import Create, KubeletSettings, Machine, Scenario
from numaplace.simulate.scenario.running import read_running
from numaplace.simulate.scenario.steps import read_steps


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
        documents, problems = parse_documents(text, source=source, large=True)
    except ConfigError as error:
        raise ScenarioError(error.problems) from error
    first, *others = documents or (Section(source),)
    if not isinstance(first, Section):
        raise ScenarioError(
            (f"{first.where}: the file has to be a mapping of keys, it is {kind_name(first)}",)
        )
    keys = Keys(first, "", problems)
    if "kind" in first.entries and "node" not in first.entries:
        advice = 'a scenario begins with "node"; manifests may follow it, after ---'
        raise ScenarioError((f"{first.where}: this is a Kubernetes object: {advice}",))
    scenario = _read(keys, tuple(objects_of(others, problems)))
    if problems:
        raise ScenarioError(problems)
    return scenario


def _read(keys: Keys, manifests: tuple[Keys, ...]) -> Scenario:
    machine, settings = Machine(()), KubeletSettings()
    kind_notes: tuple[str, ...] = ()
    node = keys.mapping("node", required="a mapping that describes the hardware")
    if node is not None:
        machine, kind_notes = read_machine(node)
    kubelet = keys.mapping("kubelet")
    if kubelet is not None:
        settings = read_kubelet(kubelet)
    scenario = Scenario(machine, settings)
    section = keys.mapping("placement")
    if section is not None:
        scenario = with_placement(scenario, section)
    running = tuple(read_running(keys, machine))
    shares = tuple(read_shares(keys, machine.ids))
    steps, step_notes = read_steps(keys, machine.devices, running=running, manifests=manifests)
    keys.refuse_rest()
    placement = scenario.placement
    ignored = dict.fromkeys(
        f"ignoring annotation {reason}"
        for step in steps
        if isinstance(step, Create)
        for reason in for_pod(placement.options, step.pod.annotations, placement.pod_overrides).ignored
    )
    notes = (*filter(None, [settings.note]), *scenario.notes, *step_notes, *ignored)
    if placement.closeness.stated is None:  # Stated pairs need no kind.
        notes += kind_notes
    return replace(scenario, running=running, allocated=shares, steps=steps, notes=notes)
