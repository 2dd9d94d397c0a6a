"""Searches docs/troubleshooting.md for a rejected pod's message, as the pod's owner would."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

PAGE = (Path(__file__).resolve().parents[2] / "docs/troubleshooting.md").read_text()

_BY_A_MANAGER = re.compile(
    r"Allocate failed|Topology locality|SMT Alignment|\[memorymanager]|not enough cpus"
)
"""The page omits rejections that have nothing to do with devices, CPUs or memory, such as disk pressure."""


def assert_explains(reason: str, message: str) -> None:
    """Fail if a resource manager has rejected the pod, and the page lacks the reason or the message."""
    if not _BY_A_MANAGER.search(message):
        return
    section = PAGE.partition("\n## My pod was rejected\n")[2].partition("\n## ")[0]
    assert re.search(rf"^### .*\b{reason}\b", section, re.MULTILINE), f"the manual lacks the reason {reason}"
    is_found = any(all(part in message for part in text.split("…")) for text in _quoted(section))
    assert is_found, f"docs/troubleshooting.md has no entry for this message: {message}"


def _quoted(section: str) -> Iterator[str]:
    """Yield the messages that the section shows whole, and the parts that begin its tables' rows."""
    yield from re.findall(r"^Message: +(.+)$", section, re.MULTILINE)
    for cell in re.findall(r"^\| (`.+?) \|", section, re.MULTILINE):
        yield from re.findall("`(.+?)`", cell)
