"""The shell commands that documents show.

In an ``sh`` block, every line is a command. In a ``console`` block, lines that start with ``$ `` are
commands, and the others are their output. A block without a language counts as ``sh`` if it begins with a
known program. Comments and continuation lines work as in a shell.

A ``text`` block after "You should see" is an excerpt of the previous command's output.
"""

import re
from collections.abc import Iterator
from pathlib import Path

FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
LANGUAGES = frozenset({"sh", "console", "text", "yaml", "json", "python", "promql"})

_BEGINS = re.compile(r"\s*(make|git|kubectl|helm|numaplace|docker)\s")
_ANNOUNCED = re.compile(r"You\s+should\s+see")
_COMMENT = re.compile(r"(^|\s+)#( .*)?$")


def blocks(document: Path) -> Iterator[tuple[str, str]]:
    """Language and text of each code block."""
    for indent, language, text in FENCE.findall(document.read_text()):
        yield language, "\n".join(line.removeprefix(indent) for line in text.splitlines())


def commands(document: Path) -> Iterator[str]:
    """The commands, each in one line."""
    for language, text in blocks(document):
        if language == "sh" or (not language and _BEGINS.match(text)):
            yield from _joined(text.splitlines())
        elif language == "console":
            yield from _joined([line[2:] for line in text.splitlines() if line.startswith("$ ")])


def excerpts(document: Path) -> Iterator[tuple[str, str]]:
    """Each command, with the output that the reader should see; that is empty if the page shows none."""
    page, end = document.read_text(), 0
    found: list[tuple[str, str]] = []
    for block in FENCE.finditer(page):
        _, language, text = block.groups()
        if language == "sh":
            found += [(command, "") for command in _joined(text.splitlines())]
        elif language == "text" and _ANNOUNCED.search(page, end, block.start()):
            found[-1] = (found[-1][0], text)
        end = block.end()
    yield from found


def shows(output: str, excerpt: str) -> bool:
    """Whether the output has the excerpt's lines, whole and in order.

    ``...`` stands for any text within a line. Indentation and the width of columns do not count.
    """
    lines = (" ".join(line.split()) for line in output.splitlines())
    wanted = (" ".join(line.split()) for line in excerpt.splitlines() if line.strip())
    patterns = (".*".join(map(re.escape, line.split("..."))) for line in wanted)
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


def _joined(lines: list[str]) -> Iterator[str]:
    pending = ""
    for line in lines:
        bare = _COMMENT.sub("", line).strip()
        if not bare:
            continue
        pending = f"{pending} {bare}".strip()
        if pending.endswith("\\"):
            pending = pending[:-1].strip()
        elif not pending.endswith(("|", "&&")):
            yield pending
            pending = ""
    assert not pending, f"a command that does not end: {pending}"
