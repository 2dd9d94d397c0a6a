"""Lint for `make check`: prose in Markdown files has at most 120 characters per line."""

import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MAX_CHARACTERS = 120

_FENCED = re.compile(r"^( *)```.*?^\1```$", re.MULTILINE | re.DOTALL)


def markdown_files() -> Iterator[Path]:
    for directory, children, files in os.walk(ROOT):
        children[:] = [name for name in children if name == ".github" or not name.startswith((".", "_"))]
        yield from (Path(directory, name) for name in files if name.endswith(".md"))


def long_lines(text: str) -> Iterator[int]:
    """Yield the numbers of long lines, except table rows, code blocks, images and lines without a space."""
    prose = _FENCED.sub(lambda block: "\n" * block[0].count("\n"), text)
    for number, line in enumerate(prose.splitlines(), start=1):
        if len(line) > MAX_CHARACTERS and " " in line.strip() and not line.startswith(("|", "![")):
            yield number


if __name__ == "__main__":
    problems = [
        f"{file.relative_to(ROOT)}:{number}: line is longer than {MAX_CHARACTERS} characters"
        for file in sorted(markdown_files())
        for number in long_lines(file.read_text())
    ]
    sys.exit("\n".join(problems) or 0)
