"""Converts the kubelet's command-line flags to the keys of a KubeletConfiguration.

A flag overrides the configuration file, as in the kubelet's function ``kubeletConfigFlagPrecedence``.
"""

import re
from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Any

from numaplace.config.yamlfile.kubernetes_fields import KUBELET_KEYS

FLAGS = {
    "topology-manager-policy": "topologyManagerPolicy",
    "topology-manager-scope": "topologyManagerScope",
    "topology-manager-policy-options": "topologyManagerPolicyOptions",
    "cpu-manager-policy": "cpuManagerPolicy",
    "cpu-manager-policy-options": "cpuManagerPolicyOptions",
    "memory-manager-policy": "memoryManagerPolicy",
    "cpu-cfs-quota": "cpuCFSQuota",
    "reserved-cpus": "reservedSystemCPUs",
    "reserved-memory": "reservedMemory",
    "system-reserved": "systemReserved",
    "system-reserved-cgroup": "systemReservedCgroup",
    "kube-reserved": "kubeReserved",
    "kube-reserved-cgroup": "kubeReservedCgroup",
    "eviction-hard": "evictionHard",
    "max-pods": "maxPods",
    "pods-per-core": "podsPerCore",
    "feature-gates": "featureGates",
}
"""The flags that can change or prevent a placement, each with its key in a KubeletConfiguration."""


def words_of(text: str) -> list[str]:
    """Split a command line into words. The text may also be an assignment, such as ``ARGS="--a=b"``."""
    unquoted = re.sub(r"[\"']", "", text).replace("\\", " ")
    return re.sub(r"(?<!\S)(\w+=)+(?=--)", "", re.sub(r",\s+(?=\w)", ",", unquoted)).split()


def parse_flags(words: Sequence[str]) -> dict[str, str]:
    """Return the flags' values by name. Both ``--flag=value`` and ``--flag value`` are accepted.

    If a flag is repeated, the last value wins. The exceptions are ``--reserved-memory`` and the flags that
    take a map, such as ``--feature-gates``. Their values are joined.
    """
    given: dict[str, list[str]] = {}
    for word, following in zip_longest(words, words[1:], fillvalue=""):
        if word.startswith("-"):
            name, equals, value = word.lstrip("-").partition("=")
            name = name.replace("_", "-")
            if not equals:
                value = "true" if FLAGS.get(name) in KUBELET_KEYS["bool"] else following
            given.setdefault(name, []).append(value)
    return {name: _joined(FLAGS.get(name, ""), values) for name, values in given.items()}


def with_flags(document: Mapping[str, Any], flags: Mapping[str, str]) -> dict[str, Any]:
    """Return the configuration in effect. A flag replaces its key; only feature gates are merged."""
    given = {FLAGS[name]: _value(FLAGS[name], text) for name, text in flags.items() if name in FLAGS}
    if "featureGates" in given and isinstance(document.get("featureGates"), dict):
        given["featureGates"] = document["featureGates"] | given["featureGates"]
    return {**document, **given}


def _joined(key: str, values: Sequence[str]) -> str:
    if key == "reservedMemory":
        return ";".join(values)
    return ",".join(values) if key in KUBELET_KEYS["map"] else values[-1]


def _value(key: str, text: str) -> Any:
    """Convert a flag's text to the type that the setting has in a file. Invalid text is left unchanged."""
    if key == "featureGates":
        return {name: _boolean(value) for name, value in _pairs(text).items()}
    if key == "reservedMemory":
        entries = (entry.partition(":") for entry in text.split(";") if entry.strip())
        return [{"numaNode": _number(node), "limits": _pairs(limits)} for node, _, limits in entries]
    if key in KUBELET_KEYS["map"]:
        return _pairs(text, "<" if key == "evictionHard" else "=")
    if key in KUBELET_KEYS["int"]:
        return _number(text)
    return _boolean(text) if key in KUBELET_KEYS["bool"] else text


def _number(text: str) -> int | str:
    return int(text) if re.fullmatch(r" *[0-9]{1,18} *", text) else text


def _boolean(text: str) -> bool | str:
    return {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}.get(
        text.lower(), text
    )


def _pairs(text: str, separator: str = "=") -> dict[str, str]:
    pairs = (pair.partition(separator) for pair in text.split(",") if pair.strip())
    return {name.strip(): value.strip() for name, _, value in pairs}
