"""Reads why a pod was rejected, and searches docs/troubleshooting.md for it, as the pod's owner would."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

PAGE = (Path(__file__).resolve().parents[2] / "docs/troubleshooting.md").read_text()

_BY_A_MANAGER = re.compile(
    r"Allocate failed|Topology locality|SMT Alignment|\[memorymanager]|not enough cpus"
)
"""The page omits rejections that have nothing to do with devices, CPUs or memory, such as disk pressure."""


@dataclass(frozen=True, slots=True)
class Rejected:
    """Why the kubelet rejected a pod."""

    reason: str
    message: str

    @classmethod
    def of(cls, status: Mapping[str, object]) -> Rejected | None:
        """Read a pod's status. Each rejection that a test meets must have its entry in the manual."""
        if status.get("phase") != "Failed":
            return None
        rejected = cls(str(status.get("reason")), str(status.get("message")))
        _assert_explained(rejected.reason, rejected.message)
        return rejected


def _assert_explained(reason: str, message: str) -> None:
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
