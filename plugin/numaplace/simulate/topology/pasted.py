"""Splits a program's pasted output into lines of words, and removes terminal codes and Markdown markup."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from numaplace.util.errors import INVISIBLE

_STYLE = re.compile(r"(?:[\x1b\ufffd\u241b]|\^\[|ESC|\\(?:e|033|x1[bB]|u001[bB]))?\[[0-9;]{0,20}[mK]")
"""Matches terminal styles, such as nvidia-smi's underlined heading.

A style starts with the escape character. In pasted text, that character may be missing, replaced, or spelt
out, for example as ``ESC``.
"""
_MARKUP = re.compile(r"[|`*>#]")
"""Matches the characters that mark Markdown's tables, code, emphasis and quotes, and the comment sign."""
_DASH = re.compile(r"[\u2010-\u2015\u2212]")


@dataclass(frozen=True, slots=True)
class Line:
    """One line of the text. ``where`` is its source location."""

    where: str
    words: Sequence[str]

    @property
    def text(self) -> str:
        return " ".join(self.words)


def lines_of(text: str, *, source: str) -> list[Line]:
    """Return the lines that contain a letter or digit. Separator lines such as ``---`` are skipped."""
    text = _DASH.sub("-", INVISIBLE.sub(" ", _MARKUP.sub(" ", _STYLE.sub("", text))))
    return [
        Line(f"{source}:{number}", line.split())
        for number, line in enumerate(text.splitlines(), start=1)
        if any(map(str.isalnum, line))
    ]
