"""The result of a check: a finding, with its severity."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

MOST_ITEMS = 5


class Level(StrEnum):
    """The severity. ``unknown`` means that doctor could not read something, which is no problem by itself."""

    OK = "ok"
    UNKNOWN = "unknown"
    WARNING = "warning"
    PROBLEM = "problem"


@dataclass(frozen=True, slots=True)
class Finding:
    """One finding, in sentences for people. ``check`` is filled in by ``checks.table.examine``.

    ``code`` identifies the condition within its check, for example ``socket-missing``. The same code can
    occur with different levels. Codes are stable across releases. ``detail`` is the evidence; several lines
    are a list. ``advice`` is the remedy, which an ``ok`` finding does not have. ``sets_kubelet`` is true if
    the advice changes a kubelet setting; ``examine`` then links the steps, and adds how to edit a setting on
    this node's distribution.
    """

    level: Level
    code: str
    summary: str
    detail: str = ""
    advice: str = ""
    check: str = ""
    sets_kubelet: bool = False

    @classmethod
    def ok(cls, code: str, summary: str, detail: str = "") -> Finding:
        return cls(Level.OK, code, summary, detail)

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


def itemized(items: Sequence[str], *, most: int = MOST_ITEMS) -> str:
    """Return a ``detail`` with a line for each item."""
    return "\n".join((*items[:most], *([f"and {len(items) - most} more"] if len(items) > most else ())))


def is_ok(findings: Iterable[Finding]) -> bool:
    """Return whether no finding is a ``problem``. Warnings and ``unknown`` findings are allowed."""
    return all(finding.level is not Level.PROBLEM for finding in findings)
