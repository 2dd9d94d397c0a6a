"""Applies a user's file with some of the kubelet's settings to a node's configuration."""

from __future__ import annotations

from typing import Any

from numaplace.adapters.kubelet.config.flags import FLAGS, with_flags
from numaplace.adapters.kubelet.config.values import Document, mapping, merge_patch
from numaplace.adapters.kubelet.config.within import KIND, Found, combined, configurations_within
from numaplace.config.yamlfile.document import parse_documents, plain_documents
from numaplace.config.yamlfile.kubernetes_fields import KUBELET_CONFIGURATION
from numaplace.config.yamlfile.readers import did_you_mean
from numaplace.core.model.text import listed
from numaplace.util.errors import ConfigError, InputError

HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": KIND}


def patched(node: Document, text: str, *, source: str) -> tuple[dict[str, Any], list[str]]:
    """Return the configuration with the file merged in as a drop-in file is, and notes on the file.

    The settings may be bare keys, or in any file that ``within`` knows. Raises ``InputError``.
    """
    if problems := parse_documents(text, source=source)[1]:
        raise ConfigError(problems)
    try:
        found = combined([part for one in plain_documents(text) for part in _parts(one)] or [Found(None)])
    except ValueError as error:
        raise InputError(f"{source}: {error}") from error
    given = {str(key): value for key, value in (found.document or {}).items()}
    for key, expected in HEADER.items():
        if (value := given.pop(key, expected)) != expected:
            problems.append(f'{source}: {key}: invalid value "{value}": must be {expected}')
    for key in sorted(given.keys() - KUBELET_CONFIGURATION - node.keys()):
        hint = did_you_mean(key, KUBELET_CONFIGURATION)
        problems.append(f'{source}: the kubelet has no setting "{key}"{hint}')
    if not given and not found.flags:
        problems.append(f"{source}: has no settings: expected keys of a {KIND}")
    if problems:
        raise ConfigError(problems)
    notes = [
        f"{key} keeps the node's {listed(kept)}, as in a drop-in file. null removes a key."
        for key, value in given.items()
        if isinstance(value, dict) and (kept := sorted(mapping(node, key).keys() - value.keys()))
    ]
    if others := [f"--{name}" for name in found.flags if name not in FLAGS]:
        notes.append(f"These flags are not checked: {listed(others)}.")
    # The kubelet applies its default thresholds before the drop-in files, so removed ones stay off.
    return {"evictionHard": {}, **with_flags(merge_patch(node, given), found.flags)}, notes


def _parts(document: object) -> list[Found]:
    if document is None or (parts := list(configurations_within([document]))):
        return [] if document is None else parts
    if not isinstance(document, dict) or "kind" in document:
        raise ValueError(f"expected a {KIND}, some of its keys, or the kubelet's flags")
    return [Found(document)]
