"""Checks the values of a KubeletConfiguration: their types, durations, quantities and eviction thresholds.

A kubelet does not start if a value has the wrong type. This module reimplements the checks of the
configuration decoder and of ``eviction.ParseThresholdConfig`` in kubelet v1.37.2.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from numaplace.config.yamlfile.kubernetes_fields import KUBELET_KEYS
from numaplace.core.model.quantity import parse_quantity

Document = Mapping[str, Any]
Problems = Iterator[tuple[str, str]]
"""Pairs of a key and a description of what is wrong with its value."""

TEXTS = (
    "cpuManagerPolicyOptions", "topologyManagerPolicyOptions", "systemReserved", "kubeReserved",
    "evictionHard", "evictionSoft", "evictionSoftGracePeriod", "evictionMinimumReclaim", "qosReserved",
    "defaultPodSysctls",
)  # fmt: skip
"""The keys that map strings to strings. The kubelet cannot decode an unquoted number or boolean there."""

_SIGNALS = (
    "memory.available", "nodefs.available", "nodefs.inodesFree", "imagefs.available", "imagefs.inodesFree",
    "containerfs.available", "containerfs.inodesFree", "pid.available", "allocatableMemory.available",
)  # fmt: skip
_PERCENT = re.compile(r"[0-9]+(\.[0-9]+)?%")
_DURATION = re.compile(r"[+-]?(?:(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:ns|us|µs|μs|ms|s|m|h))+|[+-]?0", re.ASCII)
_PART = re.compile(r"([0-9.]+)([a-zµμ]+)")
_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}


def seconds(value: object) -> float | None:
    """Convert a Go duration, such as ``1m30s``, to seconds; ``None`` if the value is not a duration."""
    if not isinstance(value, str) or not _DURATION.fullmatch(value):
        return None
    total = sum(float(number) * _SECONDS[unit] for number, unit in _PART.findall(value))
    return -total if value.startswith("-") else total


def amount(value: object) -> float | None:
    """Convert a Kubernetes quantity to a number; ``None`` if the value is not a quantity."""
    try:
        return float(parse_quantity(str(value)))
    except ValueError:
        return None


def is_int64(quantity: object) -> bool:
    """Return whether Go's ``Quantity.AsInt64`` reads a valid quantity, as it must for ``reservedMemory``.

    That depends on the spelling (``ParseQuantity``): it reads 1536Mi and 1.5G, but not 1.5Gi or 1000m.
    """
    if not isinstance(quantity, str):
        return amount(quantity) == int(amount(quantity) or 0)
    digits, unit = re.findall(r"[+-]?[0-9]*\.?([0-9]*)(.*)", quantity)[0]
    return not digits if unit.endswith("i") else parse_quantity(f"1{unit}") >= 10 ** len(digits)


def mapping(document: Document, key: str) -> Mapping[str, Any]:
    value = document.get(key)
    return value if isinstance(value, dict) else {}


def merge_patch(base: Document, patch: Document) -> dict[str, Any]:
    """Apply a JSON merge patch (RFC 7386)."""
    result = dict(base)
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merge_patch(mapping(result, key), value) if isinstance(value, dict) else value
    return result


def _is_integer(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


_KINDS: Mapping[str, tuple[Callable[[object], bool], str]] = {
    "bool": (lambda value: isinstance(value, bool), "true or false"),
    "int": (_is_integer, "a whole number"),
    "float": (lambda value: _is_integer(value) or isinstance(value, float), "a number"),
    "str": (lambda value: isinstance(value, str), "a string"),
    "duration": (lambda value: seconds(value) is not None, "a duration such as 10s"),
    "list": (lambda value: isinstance(value, list), "a list"),
    "map": (lambda value: isinstance(value, dict), "a mapping"),
}


_INT64_KEYS = ("maxOpenFiles", "podPidsLimit")
"""The integer keys that have 64 bits. All others have 32."""


def wrong_types(document: Document) -> Problems:
    for kind, keys in KUBELET_KEYS.items():
        is_right, name = _KINDS[kind]
        for key in sorted(keys & document.keys()):
            if document[key] is not None and not is_right(document[key]):
                yield key, f"must be {name}"
            elif kind == "int" and key not in _INT64_KEYS and abs(document[key] or 0) >= 1 << 31:
                yield key, f"{document[key]} is out of range"
    entries = document.get("reservedMemory")
    for number, entry in enumerate(entries if isinstance(entries, list) else ()):
        whole = isinstance(entry, dict) and _is_integer(entry.get("numaNode", 0))
        if not whole or not isinstance(entry.get("limits") or {}, dict):
            yield f"reservedMemory[{number}]", "must be a mapping with numaNode and limits"
    for name, value in mapping(document, "featureGates").items():
        if not isinstance(value, bool):
            yield f"featureGates.{name}", "must be true or false, without quotes"


def bare_values(document: Document) -> Problems:
    """Yield the values that must be quoted, because the kubelet expects a string there."""
    for key in TEXTS:
        for name, value in mapping(document, key).items():
            if not isinstance(value, str):
                shown = str(value).lower() if isinstance(value, bool) else value
                yield f"{key}.{name}", f'{shown} must be quoted: "{shown}"'


def eviction(document: Document) -> Problems:
    for key in ("evictionHard", "evictionSoft", "evictionSoftGracePeriod", "evictionMinimumReclaim"):
        for name, value in mapping(document, key).items():
            problem = _UNKNOWN_SIGNAL if name not in _SIGNALS else _EVICTION[key](str(value))
            if problem:
                yield f"{key}.{name}", problem
    periods = mapping(document, "evictionSoftGracePeriod")
    for name, value in mapping(document, "evictionSoft").items():
        if name not in periods and value not in ("0%", "100%"):
            yield f"evictionSoft.{name}", "needs a period in evictionSoftGracePeriod"


_UNKNOWN_SIGNAL = f"unknown signal: expected one of {', '.join(_SIGNALS)}"


def _invalid(text: str, expected: str) -> str:
    return f'invalid value "{text}": must be {expected}'


def _threshold(text: str) -> str:
    if _PERCENT.fullmatch(text):
        return f"invalid value {text}: must be at most 100%" if float(text[:-1]) > 100 else ""
    return "" if (amount(text) or 0) > 0 else _invalid(text, "a quantity above 0 or a percentage")


def _grace_period(text: str) -> str:
    length = seconds(text)
    return "" if length is not None and length >= 0 else _invalid(text, "a duration such as 30s")


def _minimum_reclaim(text: str) -> str:
    if _PERCENT.fullmatch(text):
        return "" if float(text[:-1]) > 0 else f"invalid value {text}: must be above 0%"
    size = amount(text)
    return "" if size is not None and size >= 0 else _invalid(text, "a quantity or a percentage")


_EVICTION: Mapping[str, Callable[[str], str]] = {
    "evictionHard": _threshold,
    "evictionSoft": _threshold,
    "evictionSoftGracePeriod": _grace_period,
    "evictionMinimumReclaim": _minimum_reclaim,
}
