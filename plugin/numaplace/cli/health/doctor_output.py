"""Renders the findings of ``numaplace doctor`` as a JSON document and as text, without any I/O."""

import re
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby
from typing import Any

from numaplace.cli.output.table import BOLD, GREEN, YELLOW, filled, paint
from numaplace.config.settings import settings
from numaplace.core.model.text import counted
from numaplace.doctor.findings import Finding, Level, is_ok

WIDTH = 110
RED, CYAN = "\x1b[31m", "\x1b[36m"
STYLES = {Level.OK: GREEN, Level.UNKNOWN: CYAN, Level.WARNING: YELLOW, Level.PROBLEM: RED}
_MARGIN = max(map(len, Level)) + 2

# A word that advice may mean as a key. A dot or a capital shows that, as in nri.mode and followCPUs. A plain
# word needs its context: "set closeness", "raise deadline", "from resources", "steering: {".
_KEY = re.compile(r"\b(?:[a-z]+[.A-Z][\w.]*\w|(?:(?<=set )|(?<=raise )|(?<=from ))\w+|\w+(?=: [\[{]))")
_ALSO_THE_CHARTS = {"gate", "gate.marker"}


def as_document(findings: Sequence[Finding]) -> dict[str, Any]:
    """Return the document of ``-o json``; its keys and order are in ``docs/internals/json.md``."""
    return {
        "findings": [
            {
                "check": finding.check,
                "level": finding.level.value,
                "code": finding.code,
                "summary": finding.summary,
                "detail": finding.detail,
                "advice": finding.advice,
            }
            for finding in findings
        ],
        "ok": is_ok(findings),
    }


def as_text(findings: Sequence[Finding], *, colour: bool = False, verbose: bool = False) -> str:
    """Return the findings, grouped by check, and a last line with the number of findings of each level.

    Unless ``verbose`` is set, ``ok`` findings are left out. If that leaves a check with no findings, the
    check is only named in the line "passed".
    """
    shown = [one for one in findings if verbose or one.level is not Level.OK]
    parts = [
        "\n".join(
            (paint(check, BOLD, colour=colour), *(line for one in of for line in _lines(one, colour=colour)))
        )
        for check, of in groupby(shown, key=lambda one: one.check)
    ]
    if keys := _daemons_keys(shown):
        parts.append(
            filled(f"In Helm values, these keys belong under config: {', '.join(keys)}", width=WIDTH)
        )
    named = {one.check for one in shown}
    if passed := dict.fromkeys(one.check for one in findings if one.check not in named):
        listed = "\n".join(_wrapped(f"{', '.join(passed)} (details: --verbose)"))
        parts.append(f"{paint('passed', GREEN, colour=colour)}: {listed}")
    return "\n\n".join((*parts, _sum(findings)))


def _daemons_keys(findings: Sequence[Finding]) -> list[str]:
    """Return the keys of the daemon's configuration that the advice names."""
    known = {one.key.partition("[]")[0] for one in settings()}
    known |= {key.partition(".")[0] for key in known}
    # A key within braces or brackets is part of another key's value.
    texts = (re.sub(r"(?<=[\[{])[^`;]*[\]}]", "", one.advice) for one in findings)
    return sorted({*_KEY.findall(text) for text in texts} & (known - _ALSO_THE_CHARTS))


def _lines(finding: Finding, *, colour: bool) -> Iterator[str]:
    mark = paint(finding.level.value, STYLES[finding.level], colour=colour)
    # The manual names findings by their codes. Further lines of a summary may be commands to paste.
    headline, newline, rest = finding.summary.partition("\n")
    code = "" if finding.level is Level.OK else f" [{finding.code}]"
    first, *more = _wrapped(f"{headline}{code}{newline}{rest}")
    yield f"  {mark}{' ' * (_MARGIN - len(finding.level))}{first}"
    parts = [*more]
    if finding.level is not Level.OK and finding.detail:
        parts += _evidence(finding.detail)
    if finding.advice:
        parts += _wrapped(f"do: {finding.advice}")
    for part in parts:
        yield f"{' ' * (_MARGIN + 2)}{part}"


def _evidence(detail: str) -> list[str]:
    if "\n" not in detail:
        return _wrapped(f"seen: {detail}")
    items = (filled(f"- {item}", width=WIDTH - _MARGIN - 4, indent="  ") for item in detail.split("\n"))
    return ["seen:", *(f"  {line}" for item in items for line in item.split("\n"))]


def _wrapped(text: str) -> list[str]:
    """Wrap the text with a hanging indent. An indented line is a command to paste, and stays whole."""
    first, *others = text.split("\n")
    fill = partial(filled, width=WIDTH - _MARGIN - 2, indent="  ")
    rest = (f"  {line}" if line.startswith(" ") else fill(f"  {line}") for line in others)
    return "\n".join((fill(first), *rest)).split("\n")


def _sum(findings: Sequence[Finding]) -> str:
    counts = {level: sum(one.level is level for one in findings) for level in reversed(Level)}
    shown = ", ".join(_counted(count, level) for level, count in counts.items() if count)
    if not is_ok(findings):
        return f"{shown}: action needed"
    return f"{shown}: {'see the advice above' if counts[Level.WARNING] else 'no problem found'}"


def _counted(count: int, level: Level) -> str:
    return counted(count, level) if level in (Level.PROBLEM, Level.WARNING) else f"{count} {level}"
