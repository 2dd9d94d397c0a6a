"""What a check finds."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum


class Level(StrEnum):
    """Severity. ``unknown``: could not be read from here, which is not a problem by itself."""

    OK = "ok"
    UNKNOWN = "unknown"
    WARNING = "warning"
    PROBLEM = "problem"


@dataclass(frozen=True, slots=True)
class Finding:
    """One finding, in sentences for people. ``check`` is filled in by ``checks.table.examine``.

    ``code`` names the condition within its check, whatever the level; codes are stable across releases.
    ``detail`` is the evidence, ``advice`` what to do (empty: nothing). ``sets_kubelet``: it is a setting of
    the kubelet; ``examine`` adds how that is changed on this node.
    """

    level: Level
    code: str
    summary: str
    detail: str = ""
    advice: str = ""
    check: str = ""
    sets_kubelet: bool = False

    @classmethod
    def ok(cls, code: str, summary: str, detail: str = "", advice: str = "") -> Finding:
        return cls(Level.OK, code, summary, detail, advice)

    @classmethod
    def unknown(cls, code: str, summary: str, detail: str = "", advice: str = "") -> Finding:
        return cls(Level.UNKNOWN, code, summary, detail, advice)

    @classmethod
    def warning(
        cls, code: str, summary: str, detail: str = "", advice: str = "", *, sets_kubelet: bool = False
    ) -> Finding:
        return cls(Level.WARNING, code, summary, detail, advice, sets_kubelet=sets_kubelet)

    @classmethod
    def problem(
        cls, code: str, summary: str, detail: str = "", advice: str = "", *, sets_kubelet: bool = False
    ) -> Finding:
        return cls(Level.PROBLEM, code, summary, detail, advice, sets_kubelet=sets_kubelet)


def is_ok(findings: Iterable[Finding]) -> bool:
    """Return whether there is no problem; warnings and what is unknown are allowed."""
    return all(finding.level is not Level.PROBLEM for finding in findings)
