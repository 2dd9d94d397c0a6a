"""Reads the fields of Kubernetes objects, in which the API server omits empty values."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, TypeVar, cast

Json = dict[str, Any]
RELEASE_LABEL = "app.kubernetes.io/instance"

_Value = TypeVar("_Value")


def field(parent: Json, path: str, default: _Value) -> _Value:
    """Return the value at a path such as ``spec.nodeName``."""
    value: Any = parent
    for key in path.split("."):
        value = value.get(key)
        if value is None:
            return default
    return cast("_Value", value)


def mapping(parent: Json, path: str) -> Json:
    return field(parent, path, {})


def each(parent: Json, path: str) -> list[Any]:
    return field(parent, path, [])


def find(entries: Iterable[Json], key: str, value: object) -> Json:
    """Return the first entry with this value, or an empty one."""
    return next((entry for entry in entries if entry.get(key) == value), {})


def name_of(item: Json) -> str:
    return str(item["metadata"]["name"])


def namespace_of(item: Json) -> str:
    return field(item, "metadata.namespace", "")


def label(item: Json, key: str) -> str:
    return str(mapping(item, "metadata.labels").get(key, ""))


def condition(item: Json, kind: str) -> Json:
    return find(each(item, "status.conditions"), "type", kind)


def host_paths(pod_spec: Json) -> dict[str, str]:
    """Return the path of each hostPath volume by its name."""
    return {one["name"]: one["hostPath"]["path"] for one in each(pod_spec, "volumes") if one.get("hostPath")}


def value_of(option: str, words: Sequence[str]) -> str:
    """Return the last value of ``--option VALUE`` or ``--option=VALUE`` in a command line, if any."""
    value = ""
    for word, following in zip(words, [*words[1:], ""]):
        if word == option:
            value = following
        elif word.startswith(f"{option}="):
            value = word.partition("=")[2]
    return value
