"""Condenses the reports of ``doctor`` from many nodes."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from enum import Enum
from typing import NamedTuple

from kubectl_numaplace.console import Result


class Verdict(Enum):
    """The outcome for a node, in the words of the last line."""

    OK = "ok"
    WARNING = "with warnings"
    PROBLEM = "with problems"
    UNCHECKED = "not checked"


class Group(NamedTuple):
    """Nodes with the same report."""

    nodes: list[str]
    report: str


def grouped(reports: Mapping[str, str]) -> list[Group]:
    """Return the largest group first, so that the exceptions stay on the screen.

    Reports that differ only in the name of their own node are equal, and show ``NODE`` in its place.
    """
    copies = Counter(reports.values())
    general = {
        node: text if copies[text] > 1 else _without_name(text, node) for node, text in reports.items()
    }
    nodes_by_words = defaultdict(list)
    for node, text in general.items():
        # A longer name moves the line breaks.
        nodes_by_words[" ".join(text.split())].append(node)
    return [
        Group(nodes, general[nodes[0]] if len(nodes) > 1 else reports[nodes[0]])
        for nodes in sorted(nodes_by_words.values(), key=len, reverse=True)
    ]


def count_by_verdict(results: Collection[Result]) -> str:
    counts = Counter(map(_verdict, results))
    parts = ", ".join(f"{counts[verdict]} {verdict.value}" for verdict in Verdict if counts[verdict])
    return f"{len(results)} {'node' if len(results) == 1 else 'nodes'}: {parts}"


def _verdict(result: Result) -> Verdict:
    if not result.out:
        return Verdict.UNCHECKED
    if result.code:
        return Verdict.PROBLEM
    # A report ends with a line such as "1 warning, 20 ok: see the advice above".
    return Verdict.WARNING if "warning" in result.out.rstrip().rpartition("\n")[2] else Verdict.OK


def _without_name(text: str, node: str) -> str:
    return re.sub(rf"(?<![\w./-]){re.escape(node)}(?![\w/-]|\.\w)", "NODE", text)
