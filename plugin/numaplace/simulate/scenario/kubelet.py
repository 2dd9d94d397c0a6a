"""Reads a scenario's ``kubelet`` section: a KubeletConfiguration, alone or inside another object.

``adapters.kubelet.config`` finds, validates and reads the configuration, as it does for ``doctor`` and the
daemon. Three rules are special to scenarios: strings need no quotes, settings that the resource managers do
not read may have any value, and a misspelt key is an error.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from difflib import get_close_matches
from typing import Any

from numaplace.adapters.kubelet.config.flags import FLAGS
from numaplace.adapters.kubelet.config.gates import KNOWN_GATES, is_openshift, is_unknown
from numaplace.adapters.kubelet.config.model import NOT_PREDICTED_GATES
from numaplace.adapters.kubelet.config.read import KubeletSettings, settings_of
from numaplace.adapters.kubelet.config.reservation import reservation_of
from numaplace.adapters.kubelet.config.validation import locked_gates, refusals, reserved_cpus
from numaplace.adapters.kubelet.config.values import mapping
from numaplace.adapters.kubelet.config.within import CONFIGZ, EKS, Found, combined, configurations_within
from numaplace.config.yamlfile.document import Items, Node, Scalar, Section, kind_name, nearest, text_at
from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.kinds import BOOL, integer
from numaplace.config.yamlfile.kubernetes_fields import KUBELET_CONFIGURATION
from numaplace.core.managers.admission import Scope
from numaplace.core.managers.node_fit import DEFAULT_MAX_PODS
from numaplace.core.model.names import CPU
from numaplace.core.model.text import listed
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.not_applied import FOR_SETTINGS, advice_for
from numaplace.simulate.scenario.records import ScenarioKubelet
from numaplace.util.errors import Problems

POLICY_KEYS = (
    "topologyManagerPolicy",
    "topologyManagerScope",
    "topologyManagerPolicyOptions",
    "cpuManagerPolicy",
    "cpuManagerPolicyOptions",
    "memoryManagerPolicy",
    "maxPods",
    "podsPerCore",
)
RESERVATION_KEYS = (
    "reservedSystemCPUs",
    "reservedMemory",
    "systemReserved",
    "kubeReserved",
    "evictionHard",
    "mergeDefaultEvictionSettings",
)
GATES = (
    "TopologyManagerPolicyAlphaOptions",
    "TopologyManagerPolicyBetaOptions",
    "CPUManagerPolicyAlphaOptions",
    "CPUManagerPolicyBetaOptions",
)
_KEYS = (*POLICY_KEYS, *RESERVATION_KEYS, "featureGates")
_NUMBER = integer(0, 1_000_000)
_MOST_NAMED = 5


def has_configuration(node: Node) -> bool:
    """Return whether a document has a kubelet's configuration or flags, valid or not."""
    try:
        return any(configurations_within([_plain(node)]))
    except ValueError:
        return True


def read_kubelet(
    sources: Sequence[tuple[str, Node]], problems: Problems, *, minor: int = 0
) -> ScenarioKubelet:
    """Return the settings for a kubelet of that minor version, or the defaults if the input is invalid.

    ``sources`` are the ``kubelet`` section and any further documents with settings, as (key, content).
    """
    before = problems.total
    parts = [*_parts(key, node, problems) for key, node in sources]
    if not parts:
        return ScenarioKubelet(minor=minor)
    try:
        found = combined([part for part, _ in parts])
    except ValueError:
        problems.append(
            f"{parts[-1][1].where}: the kubelet's configuration is set twice, first at {parts[0][1].where}"
        )
        return ScenarioKubelet(minor=minor)
    keys = next((keys for part, keys in parts if part.document is not None), parts[0][1])
    line = next((keys.where for part, keys in parts if part.words), "")
    flagged = {FLAGS[name]: f"{line}: --{name}" for name in found.flags if name in FLAGS}
    document = {key: _typed(key, value) for key, value in found.completed.items() if key in _KEYS}
    _check(document, keys, flagged, minor=minor)
    # A configz response comes from a kubelet, so an unknown key in it belongs to another version and is no
    # typo.
    if found.path != ("kubeletconfig",):
        keys.known.extend(_KEYS)
        keys.pass_over(KUBELET_CONFIGURATION)
        keys.reject_unknown_keys()
    if problems.total > before:
        return ScenarioKubelet(minor=minor)
    settings, reservation = replace(settings_of(document), minor=minor), reservation_of(document)
    stated = any(key in document for key in ("systemReserved", "kubeReserved", "evictionHard"))
    return ScenarioKubelet(
        **{**asdict(settings), "policy": PolicyName(settings.policy), "scope": Scope(settings.scope)},
        reservation=reservation,
        states_reservation=found.memory_known and stated,
        max_pods=document.get("maxPods") or DEFAULT_MAX_PODS,
        pods_per_core=document.get("podsPerCore") or 0,
        places={**keys.section.key_where, **dict.fromkeys(flagged, line)},
        notes=(
            *_source_notes(found, settings, keys.where, line=line),
            *_gate_notes(settings, keys, minor=minor),
        ),
    )


def pod_level_gate(settings: KubeletSettings) -> str:
    """Return a feature gate that changes how pods with ``spec.resources`` are handled; empty if none does."""
    if not settings.beta("PodLevelResources"):
        return "PodLevelResources=false"
    return "PodLevelResourceManagers=true" if settings.enables("PodLevelResourceManagers") else ""


def _parts(key: str, node: Node, problems: Problems) -> Iterator[tuple[Found, Keys]]:
    """Yield each kubelet configuration or set of flags in ``node``, with a reader for its YAML keys."""
    plain, whole = _plain(node), Keys(Section(node.where), key, problems)
    try:
        parts = list(configurations_within([plain]))
    except ValueError as error:
        whole.problem(str(error))
        return
    if not parts and not isinstance(plain, dict):
        whole.problem(f"expected a mapping or the kubelet's flags, got {kind_name(node)}")
    elif not parts and "kind" in plain:
        advice = advice_for(str(plain["kind"]), text_at(node, "metadata", "name"), default=FOR_SETTINGS)
        whole.problem(f"this {plain['kind']} has no kubelet settings: {advice}", name="kind")
    elif not parts:
        parts = [Found(plain)]
    for part in parts:
        inner = nearest(node, *part.path)
        # A ConfigMap holds the configuration as one string, so all keys get that string's source location.
        if part.document is None or not isinstance(inner, Section):
            inner = Section(inner.where, {str(name): inner for name in part.document or ()})
        yield part, Keys(inner, ".".join(filter(None, (key, *map(str, part.path)))), problems)


def _check(document: Mapping[str, Any], keys: Keys, flagged: Mapping[str, str], *, minor: int) -> None:
    """Add a problem for each invalid value.

    For each key that a command-line flag sets, ``flagged`` has the flag and its source location.
    """
    # A locked feature gate can no longer be changed from its default. If the kubelet's version is unknown,
    # report only the locked gates of the managers' policies, because an older kubelet may not have locked the
    # other gates yet.
    locked = (gate for gate in locked_gates(document, minor=minor) if minor or "ManagerPolicy" in gate.key)
    for refusal in (*refusals(document, minor=minor), *locked):
        top, _, subkey = refusal.key.partition(".")
        name, _, number = top.rstrip("]").partition("[")
        where = nearest(keys.section, name, int(number) if number else subkey).where
        place = (
            f"{flagged[name]} ({refusal.key})" if name in flagged else f"{where}: {keys.path(refusal.key)}"
        )
        keys.problems.append(f"{place}: {refusal.text}")
    for name in mapping(document, "featureGates").keys() - KNOWN_GATES:
        for near in get_close_matches(str(name), GATES, n=1, cutoff=0.85):
            keys.problem(f'unknown feature gate "{name}" (did you mean "{near}"?)', name="featureGates")
    if isinstance(keys.section.entries.get("reservedMemory"), Items):
        for name, node in keys.items("reservedMemory", allowed=""):
            if isinstance(node, Section):
                entry = Keys(node, keys.path(name), keys.problems)
                entry.take("numaNode")
                entry.take("limits", required="a mapping such as {memory: 1Gi}")
                entry.reject_unknown_keys()


def _source_notes(found: Found, settings: KubeletSettings, where: str, *, line: str) -> Iterator[str]:
    """Yield notes on ignored flags, and on defaults that are assumed for a distribution such as EKS."""
    stated, completed = found.stated, found.completed
    assumed = [
        f"{key}.{name} {value}"
        for key in ("systemReserved", "kubeReserved")
        for name, value in mapping(completed, key).items()
        if name not in mapping(stated, key) and not (name == CPU and settings.reserved_cpus)
    ]
    if assumed and (settings.cpu_policy == "static" or settings.memory_policy == "Static"):
        yield f"{where}: assuming {' and '.join(assumed)}, as {found.distribution} sets; {FOR_SETTINGS}"
    for key, text in reserved_cpus({**completed, "reservedSystemCPUs": settings.reserved_cpus}):
        why = " (nodeadm sets it)" if found.distribution == EKS else ""
        yield f"{where}: a kubelet does not start with this: {key} {text}{why}"
    unread = {"config-dir"} if found.document is not None else {"config-dir", "config"}
    if unread & found.flags.keys():
        yield f"{line}: the kubelet also reads a file: add it after ---, or use {CONFIGZ}"
    if others := [f"--{name}" for name in found.flags if name not in (*FLAGS, "config", "config-dir")]:
        others.sort(
            key=lambda name: not get_close_matches(name[2:], FLAGS, cutoff=0.85)
        )  # Misspelt ones first.
        yield f"{line}: ignoring flags {listed(others, most=_MOST_NAMED)}"


def _gate_notes(settings: KubeletSettings, keys: Keys, *, minor: int) -> Iterator[str]:
    place = f"{keys.place('featureGates')}: {keys.path('featureGates')}"
    if unpredicted := list(filter(settings.enables, NOT_PREDICTED_GATES)):
        yield f"{place}: numaplace does not steer with {listed(unpredicted)}, whose effect is not simulated"
    others = [name for name in settings.gates if name not in (*GATES, *unpredicted, "AllAlpha", "AllBeta")]
    unknown = [name for name in others if is_unknown(name, minor) and not is_openshift(settings.gates)]
    if known := [name for name in others if name not in unknown]:
        yield f"{place}: no effect on placement: {listed(known, most=_MOST_NAMED)}"
    if unknown:
        names = listed(unknown, most=_MOST_NAMED)
        yield f"{place}: ignoring gates with which an upstream kubelet does not start: {names}"


def _plain(node: Node) -> Any:
    """Return plain lists and dicts, with each scalar as its text. Keys without a value are omitted."""
    if isinstance(node, Scalar):
        return None if node.null else node.text
    if isinstance(node, Items):
        return [_plain(item) for item in node.items]
    return {key: value for key, item in node.entries.items() if (value := _plain(item)) is not None}


def _typed(key: str, value: Any) -> Any:
    """Convert a setting to the type that a kubelet expects. An invalid value is left for the validation."""
    with suppress(ValueError):
        match key, value:
            case "maxPods" | "podsPerCore" | "numaNode", str():
                return _NUMBER.parse(value)
            case "mergeDefaultEvictionSettings" | "gate", str():
                return BOOL.parse(value)
            case "reservedSystemCPUs", str():
                return re.sub(r"\s*,[\s,]*", ",", value).strip(", ")
            case "featureGates", dict():
                return {name: _typed("gate", on) for name, on in value.items()}
            case "reservedMemory", list():
                return [_typed("entry", entry) for entry in value]
            case "entry", dict():
                return {name: _typed(name, item) for name, item in value.items()}
    return value
